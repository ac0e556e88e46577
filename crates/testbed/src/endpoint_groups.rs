//! Groups of endpoints whose members are listeners of this process.

use crate::{Cluster, ports};
use anyhow::Result;
use std::ffi::OsStr;
use std::fmt::Write;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

/// Dropping it closes the listeners.
#[derive(Debug)]
pub struct EndpointGroups {
    _listeners: JoinSet<()>,
}

impl EndpointGroups {
    /// Applies a group for each name, with a member at each of two sites.
    pub async fn apply(cluster: &Cluster, names: &[String]) -> Result<EndpointGroups> {
        let (mut listeners, mut text) = (JoinSet::new(), String::new());
        for (n, name) in names.iter().enumerate() {
            writeln!(text, "[[endpoint]]\nname = {name:?}")?;
            for (node, priority) in cluster.nodes().iter().cycle().skip(n).zip([100, 50]) {
                let listener = TcpListener::bind(("127.0.0.1", ports::free()?)).await?;
                let (site, address) = (node.site(), listener.local_addr()?);
                writeln!(text, "[[endpoint.member]]\nname = \"{site}-{name:.50}\"\nsite = {site:?}")?;
                writeln!(text, "address = \"{address}\"\npriority = {priority}")?;
                listeners.spawn(async move { while listener.accept().await.is_ok() {} });
            }
        }
        let file = cluster.dir().join("endpoints.toml");
        std::fs::write(&file, text)?;
        cluster.cli().run([OsStr::new("apply"), "-f".as_ref(), file.as_ref()]).await?.success()?;
        Ok(EndpointGroups { _listeners: listeners })
    }
}
