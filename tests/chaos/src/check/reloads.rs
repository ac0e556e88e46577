//! Checks that each node works with its newest files. A node that ignored them would pass all other checks.

use std::time::Duration;

use anyhow::{Result, ensure};
use primacy_testbed::wait_for;
use primacy_tls::{Certificate, pem};

use super::Violation;
use crate::world::World;

const WITHIN: Duration = Duration::from_secs(30);

/// At rest, waits until each node has run the hook of its last reload, and shows the certificate in its file.
pub(crate) async fn check(world: &World) -> Option<Violation> {
    let waited = wait_for("the nodes to take up their files", WITHIN, || look(world)).await;
    waited.err().map(|error| Violation::new("reloads", format!("{error:#}")))
}

async fn look(world: &World) -> Result<()> {
    for node in world.d.cluster.nodes() {
        let id = node.id();
        ensure!(
            world.last_hook_file(node).is_none_or(|file| file.exists()),
            "n{id} has not run its new hook"
        );
        if let Some(certificates) = world.d.cluster.certificates() {
            let [_, text, _] = certificates.pems(&format!("node-{id}"))?;
            let chain = pem::certificates("cert_file", text.as_bytes())?;
            let stored = chain.first().and_then(|der| Certificate::read(der));
            let shown = world.dialer.certificate(node.address()).await?;
            ensure!(stored.as_ref() == Some(&shown), "n{id} shows {shown:?}, and its file has {stored:?}");
        }
    }
    Ok(())
}
