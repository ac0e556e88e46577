//! The file `copy` in the data directory of a process that is a copy of a node.
//!
//! The node.toml of a copy names the address of the original. So a command with `--as-node` would act on the original
//! cluster, as the switchover does that a pod asks for when it stops.

use crate::exit::{Exit, Failure};
use primacy_core::view::AddressProof;
use primacy_node::Consensus;
use std::path::{Path, PathBuf};

/// Writes the file while the process is known to be a copy, and returns once it is known to be none.
pub(super) async fn keep_until_reached(data_dir: &Path, consensus: &Consensus) {
    let mut proofs = consensus.address_proof();
    loop {
        let proof = *proofs.borrow_and_update();
        let outcome = match proof {
            AddressProof::Given if file(data_dir).exists() => std::fs::remove_file(file(data_dir)),
            AddressProof::Given | AddressProof::Missing => Ok(()),
            AddressProof::Refuted => std::fs::write(file(data_dir), consensus.waiting().unwrap_or_default()),
        };
        if let Err(error) = outcome {
            tracing::warn!(%error, "{} cannot be changed", file(data_dir).display());
        }
        if proof == AddressProof::Given {
            return;
        }
        if proofs.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

/// Fails on the host of a copy.
pub(in crate::command) fn refuse_copy(data_dir: &Path) -> Result<(), Failure> {
    let Ok(why) = std::fs::read_to_string(file(data_dir)) else { return Ok(()) };
    Err(Failure::refused("node_copied", format!("the command would act on the original cluster: {why}")))
}

/// Fails on a host whose node is stopped. A node that answers at its address is then the original of this copy.
pub(in crate::command) fn refuse_stopped_node(data_dir: &Path) -> Result<(), Failure> {
    if primacy_node::is_unused(data_dir) {
        let message = "the node on this host does not run, so the host may be a copy; nothing is moved";
        return Err(Failure::new(Exit::NoLeader, message)
            .remedy("start the node, or run the command on another host"));
    }
    Ok(())
}

fn file(data_dir: &Path) -> PathBuf {
    data_dir.join("copy")
}
