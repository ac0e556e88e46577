//! What an operator can do about a topic that the mirror does not copy.
//!
//! The mirror examines such a topic again when the topic has another id or another leader on one of the
//! clusters, and when the mirror is started with other settings. So each remedy ends with one of these.
//! `tests/remedies.rs` follows each of them on real brokers.

use std::fmt;

/// What an operator can do, so that the mirror copies a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// Delete the copy.
    CopyAnew,
    /// Another producer wrote to the standby: stop it, and delete the copy.
    RevokeWrite,
    /// The standby has records that the source lost: save them, and delete the copy.
    SaveRecords,
    /// The topic has gaps: choose another value than `refuse`.
    AllowGaps,
    /// The copy has other offsets than the source: allow that, or fill the gaps of a new copy.
    AllowOtherOffsets,
    /// The standby cannot delete fillers: change the policy of the topic.
    AllowDeletion,
    /// The records have an old format: write them again.
    WriteAnew,
    /// A log of the source is damaged: repair it.
    RepairSource,
    /// The topic has batches that are too large: wait until they are gone.
    LeaveOut,
    /// The standby refuses a batch for a reason that its log names.
    ReadStandbyLog,
    /// A gap is too wide to be filled: translate offsets.
    Translate,
    /// Nothing: the mirror deletes the copy by itself.
    Wait,
}

const COPY_ANEW: &str = "delete the topic on the standby, and the mirror copies it anew";

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Remedy::CopyAnew => f.write_str(COPY_ANEW),
            Remedy::RevokeWrite => write!(
                f,
                "find the producer and revoke its right; save the records that you need, then {COPY_ANEW}"
            ),
            Remedy::SaveRecords => {
                write!(f, "save the records that only the standby has, if you need them; then {COPY_ANEW}")
            }
            Remedy::AllowGaps => f.write_str(
                "write gaps = \"translate\", or accept empty records in their place with gaps = \"fill\"",
            ),
            Remedy::AllowOtherOffsets => f.write_str(
                "write gaps = \"translate\"; or write gaps = \"fill\", and delete the topic on the standby",
            ),
            Remedy::AllowDeletion => f.write_str(
                "at the source set its retention.ms and retention.bytes to -1, and add delete to its \
                 cleanup.policy until it is copied; then delete the topic on the standby; or leave it out of \
                 `topics`",
            ),
            Remedy::WriteAnew => f.write_str(
                "write the topic anew with clients of Kafka 0.11 or later, or leave it out of `topics`",
            ),
            Remedy::RepairSource => f.write_str("look into the source broker's disk and log"),
            Remedy::LeaveOut => f.write_str(
                "find the producer of such batches, and leave the topic out of `topics` until it holds none",
            ),
            Remedy::Translate => {
                f.write_str("write gaps = \"translate\", or leave the topic out of `topics`")
            }
            Remedy::Wait => f.write_str("the mirror copies the topic anew"),
            Remedy::ReadStandbyLog => {
                write!(f, "look into the standby's log, and remove the cause; then {COPY_ANEW}")
            }
        }
    }
}
