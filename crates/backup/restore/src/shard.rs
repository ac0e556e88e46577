//! A restore of keys into a shard of a Redis Cluster.
//!
//! A shard takes only the keys of its own slots, and only one slot in a transaction. So each mark ends with a hash tag
//! that puts it into the slot where it is needed.

use crate::commands::Command;
use crate::connection::{Connection, cmd, text};
use crate::copy::{Census, Selection};
use crate::error::{Check, Error, Result};
use crate::{Recipe, later_writes, marks};
use futures::future::BoxFuture;
use primacy_base::Slots;
use primacy_resp::slot;
use std::sync::LazyLock;

const REPEAT: &str = "repeat the command when the resharding has ended";

/// For each slot, a number that hashes to it.
static TAGS: LazyLock<Vec<u32>> = LazyLock::new(|| {
    let mut tags = vec![0; Slots::COUNT.into()];
    for tag in (0..110_000_u32).rev() {
        tags[usize::from(slot(tag.to_string().as_bytes()))] = tag;
    }
    tags
});

/// The slots of a primary.
#[derive(PartialEq, Eq)]
pub(crate) struct OwnSlots {
    slots: Slots,
    has_move: bool,
}

impl OwnSlots {
    pub(crate) async fn read(primary: &mut Connection) -> Result<OwnSlots> {
        let nodes = text(&primary.call(cmd!["CLUSTER", "NODES"]).await?);
        let own = nodes.lines().find(|line| line.contains(" myself,master"));
        let own =
            own.ok_or_else(|| Error::Interrupted(format!("{} is no longer the primary", primary.name)))?;
        let (moving, owned): (Vec<_>, Vec<_>) =
            own.split(' ').skip(8).partition(|word| word.starts_with('['));
        let unreadable = |_| Error::Failed(format!("{} lists its slots in an unknown form", primary.name));
        Ok(OwnSlots { slots: owned.join(",").parse().map_err(unreadable)?, has_move: !moving.is_empty() })
    }

    pub(crate) fn mark(&self, mark: &str) -> String {
        tagged(mark, self.slots.ranges().next().map_or(0, |range| *range.start()))
    }

    /// Refuses unless the shard can take every chosen key of `source`.
    pub(crate) async fn check(
        &self,
        source: &mut Connection,
        census: &Census,
        selection: &Selection,
    ) -> Result<()> {
        if self.has_move {
            return Err(Check::Slots.refusal(format!("a slot of this shard is moving; {REPEAT}")));
        }
        if let Some(chosen) = &selection.slots {
            let left = chosen.without(&self.slots);
            let refusal =
                || Check::Slots.refusal(format!("this shard no longer serves {}; {REPEAT}", left.words()));
            return left.is_empty().then_some(()).ok_or_else(refusal);
        }
        let mut foreign = 0;
        for database in &census.databases {
            source.select(*database).await?;
            let mut scan = selection.scan();
            while let Some(keys) = scan.next(source).await? {
                foreign += keys.iter().filter(|key| !self.slots.contains(slot(key))).count();
            }
        }
        if foreign > 0 {
            return Err(Check::Slots.refusal(format!(
                "{foreign} of these keys are in slots that another shard serves now; {REPEAT}, with primacy \
                 0.6.0 or later and a role for all shards, or restore them --into a plain server"
            )));
        }
        if self.slots.is_empty() {
            return Err(Check::Slots
                .refusal("this shard serves no slot, and had none of these keys; restore the others"));
        }
        Ok(())
    }

    pub(crate) async fn check_unchanged(&self, primary: &mut Connection) -> Result<()> {
        let is_same = OwnSlots::read(primary).await? == *self;
        is_same.then_some(()).ok_or_else(|| Error::Interrupted("slots have moved during the copy".to_owned()))
    }

    /// The commands in transactions of one slot. Each begins with a mark, as every transaction of a restore does.
    pub(crate) fn transactions(&self, commands: &[Vec<u8>]) -> Result<Vec<Vec<u8>>> {
        let slot_of =
            |command: &[u8]| slot(Command(command).word(1 + usize::from(Command(command).is("XGROUP"))));
        let mut all = Vec::new();
        for run in commands.chunk_by(|a, b| slot_of(a) == slot_of(b)) {
            let slot = slot_of(&run[0]);
            if !self.slots.contains(slot) {
                return Err(Error::Interrupted(format!("slot {slot} has moved during the copy")));
            }
            let mark = tagged(marks::PREFIX, slot);
            all.extend([cmd!["MULTI"], cmd!["SET", mark, ""], cmd!["DEL", mark]]);
            all.extend(run.iter().cloned().chain([cmd!["EXEC"]]));
        }
        Ok(all)
    }
}

/// Whether keys have come from another shard after that moment. Fails if the backup has a gap since.
pub fn has_later_imports(recipe: &Recipe) -> BoxFuture<'_, Result<bool>> {
    Box::pin(async move { Ok(later_writes(recipe, &Selection::ALL).await?.has_imports) })
}

/// The backup of a shard lacks the keys that another shard had then, so they would pass for newer ones.
pub(crate) async fn prunable(recipe: &Recipe, selection: &Selection) -> Result<Selection> {
    if let Some(then) = recipe.slots().await? {
        let slots = then.settled.common(selection.slots.as_ref().unwrap_or(&Slots::all()));
        return Ok(Selection { slots: Some(slots), ..selection.clone() });
    }
    let doubt = match has_later_imports(recipe).await {
        Ok(false) => return Ok(selection.clone()),
        Ok(true) => "slots have moved to this shard since".to_owned(),
        Err(error) if error.may_pass() => return Err(error),
        Err(error) => format!("slots may have moved to this shard since ({error})"),
    };
    Err(Check::Slots.refusal(format!(
        "the backup does not tell the slots of that moment, and {doubt}, so their keys could be deleted; \
         restore by --at and --keys, without --prune"
    )))
}

/// The mark in the slot of that key.
pub(crate) fn beside(mark: &str, key: &[u8]) -> String {
    tagged(mark, slot(key))
}

fn tagged(mark: &str, slot: u16) -> String {
    format!("{mark}{{{}}}", TAGS[usize::from(slot)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_can_be_put_into_every_slot() {
        assert_eq!(["a", "x{a}{b}", "big"].map(|key| slot(key.as_bytes())), [15_495, 15_495, 6_392]);
        assert_ne!(slot(b"{}{a}"), slot(b"a"));
        assert!((0..Slots::COUNT).all(|wanted| slot(tagged(marks::PART, wanted).as_bytes()) == wanted));
    }
}
