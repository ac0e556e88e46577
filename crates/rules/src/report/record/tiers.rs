//! What a group is technically capable of. The standards also ask for people and premises, which no program sees.

use primacy_core::{FailoverMode, GroupSpec};

const HALF_AN_HOUR_MS: u64 = 30 * 60_000;

/// The tier of a group by one standard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tier {
    /// `SHARE 78` or `GB/T 20988-2007`.
    pub standard: &'static str,
    /// The tier or level. 0: none.
    pub tier: u32,
    /// Why not the next higher one. None for the highest.
    pub why_not_higher: Option<&'static str>,
    /// What the tier needs besides, and Primacy does not see.
    pub provided: Option<&'static str>,
}

/// Whether the backup of a group counts for its tiers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vault {
    /// The group has no backup.
    None,
    /// The backup is behind or damaged, or no restore test has passed.
    Unproven,
    /// The backup keeps up, and a restore test has passed.
    Proven,
}

/// `behind_ms` is how far the best standby at another site is behind; none if none follows.
pub fn tiers(spec: &GroupSpec, behind_ms: Option<u64>, vault: Vault) -> [Tier; 2] {
    let is_lossless = !spec.has_data() || (spec.holds_every_write() && !spec.may_degrade());
    let manual = (spec.failover == FailoverMode::Manual).then_some("a failover waits for an operator");
    let (share, national) = match behind_ms {
        None if vault == Vault::Proven => [(3, Some("no standby at another site follows")); 2].into(),
        None => [(0, Some("no standby at another site follows, and no backup is proven")); 2].into(),
        Some(HALF_AN_HOUR_MS..) => [(4, Some("the standby is more than 30 minutes behind")); 2].into(),
        Some(ms) => {
            let share = if ms > 5_000 {
                (5, Some("the standby is more than 5 seconds behind"))
            } else {
                (7 - u32::from(manual.is_some()), manual)
            };
            let lossy =
                (!is_lossless).then_some("a write can be acknowledged before another site has it").or(manual);
            (share, (6 - u32::from(lossy.is_some()), lossy))
        }
    };
    let of_backup = match vault {
        _ if !spec.has_data() => None,
        Vault::None => Some("another program keeps a full backup off site"),
        Vault::Unproven => Some("the backup can be restored, which no test shows at present"),
        Vault::Proven => Some("the store of the backup is off site"),
    };
    let tier = |standard, (tier, why_not_higher), needs_backup: bool| Tier {
        standard,
        tier,
        why_not_higher,
        provided: of_backup.filter(|_| needs_backup && tier > 0),
    };
    // The national standard asks for a full backup at every level.
    [tier("SHARE 78", share, behind_ms.is_none()), tier("GB/T 20988-2007", national, true)]
}
