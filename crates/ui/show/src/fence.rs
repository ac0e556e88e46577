//! The fence quorum of a primary, as `status` shows it.

use crate::remark::Remark;
use crate::screen::units::{bytes, count, millis, plural};
use primacy_wire::v1;
use serde::Serialize;

/// The fence quorum, which keeps the primary open.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct FenceReport {
    /// The primary accepts writes only while this many of `replicas` and the witness are attached.
    pub min_replicas: u64,
    /// The `min-replicas-to-write` of the primary, as of its last answer.
    pub min_replicas_in_force: Option<u64>,
    pub replicas: Vec<String>,
    /// How many of `replicas` and the witness are attached, as of the primary's last answer.
    pub attached: Option<u64>,
    /// Attached replicas that do not belong to the fence quorum.
    pub unmanaged_replicas: u64,
    /// The value of `unmanaged_replicas`, under its earlier name.
    pub strangers: u64,
    pub witness_node: Option<u64>,
    /// None if the answering node does not know.
    pub witness: Option<WitnessStatusReport>,
    /// The time until the last lease ends. None if the answering node has granted none.
    pub lease_left_ms: Option<u64>,
    /// The node that keeps the remote copy.
    pub copy_node: Option<u64>,
    /// The value of `copy_node`, under its earlier name.
    pub holder_node: Option<u64>,
    /// Whether gates stay open without a remote copy.
    pub degraded: bool,
    /// The Kafka cluster that gates wait for.
    pub sync_standby: Option<String>,
    /// Whether `sync_standby` is proven to have the records from before too.
    pub sync_complete: bool,
    /// Whether the gates are the fence now, so that a silent primary is not waited out.
    pub by_gates: bool,
}

/// What a witness reports about its connection.
pub type WitnessStatusReport = v1::WitnessStatus;

impl FenceReport {
    /// `2.4 s`, `over`, or `-` if it is not known.
    pub fn lease_words(&self) -> String {
        match self.lease_left_ms {
            None => "-".to_owned(),
            Some(0) => "over".to_owned(),
            Some(left) => millis(left as f64),
        }
    }

    /// The fence quorum, the connection of the witness, and the remote copy.
    pub fn lines(&self) -> Vec<Remark> {
        let witness = self.witness_node.map(|node| format!("witness n{node}"));
        let all: Vec<String> = self.replicas.iter().cloned().chain(witness).collect();
        let mut lines = Vec::new();
        if !all.is_empty() {
            let attached = self.attached.map_or_else(|| "?".to_owned(), |n| n.to_string());
            let lease = match self.lease_left_ms {
                None => String::new(),
                Some(_) => format!("; lease {}", self.lease_words()),
            };
            lines.push(Remark::new(
                "fence",
                format!(
                    "{attached} of {} attached ({}), {} must be{lease}",
                    all.len(),
                    all.join(", "),
                    self.min_replicas
                ),
            ));
        }
        lines.extend(
            self.witness_node.zip(self.witness.as_ref()).map(|(node, witness)| witness_line(witness, node)),
        );
        let copy_node = if self.degraded {
            "is to keep a copy of the writes at another site"
        } else {
            "has a copy of the writes at another site"
        };
        lines.extend(self.copy_node.map(|node| Remark::new("remote copy", format!("n{node} {copy_node}"))));
        lines.extend(self.by_gates.then(|| {
            Remark::new("entrance", "gates only, with short leases: a silent primary is not waited out")
        }));
        lines
    }
}

fn witness_line(witness: &WitnessStatusReport, node: u64) -> Remark {
    let attached = if witness.attached { "attached" } else { "not attached" };
    let copies = match witness.copies {
        0 => String::new(),
        n => format!(", {} thrown away", plural(n, "full sync")),
    };
    Remark::new(
        "witness",
        format!(
            "n{node} {attached}, at offset {}, keeps the last {}{copies}",
            count(witness.end_bytes),
            bytes(witness.tail_bytes)
        ),
    )
}

impl From<v1::FenceStatus> for FenceReport {
    fn from(fence: v1::FenceStatus) -> Self {
        FenceReport {
            min_replicas: fence.min_replicas,
            min_replicas_in_force: fence.min_replicas_in_force,
            replicas: fence.replicas,
            attached: fence.attached,
            unmanaged_replicas: fence.strangers,
            strangers: fence.strangers,
            witness_node: fence.witness_node,
            witness: fence.witness,
            lease_left_ms: fence.lease_left_ms,
            copy_node: fence.holder_node,
            holder_node: fence.holder_node,
            degraded: fence.degraded,
            by_gates: fence.by_gates,
            sync_complete: fence
                .sync_standby
                .as_ref()
                .is_some_and(|standby| standby.stage() == v1::SyncStage::Complete),
            sync_standby: fence.sync_standby.map(|standby| standby.member),
        }
    }
}
