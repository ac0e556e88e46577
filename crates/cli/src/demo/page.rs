//! Tells how to open the web page of a demo.

use super::timeline::Timeline;
use anyhow::Result;
use primacy_testbed::Cluster;

/// Prints the addresses, and a token if the nodes need one. Returns that text.
pub(super) async fn announce(cluster: &Cluster, timeline: &Timeline) -> Result<String> {
    let scheme = if cluster.certificates().is_some() { "https" } else { "http" };
    let pages: Vec<_> = cluster.nodes().iter().map(|node| format!("{scheme}://{}/", node.http())).collect();
    let mut lines = vec![format!("the web page is at {}", pages.join(" and "))];
    if cluster.certificates().is_some() {
        let token = cluster.cli().run(["access", "token", "demo", "operator"]).await?.success()?.stdout;
        lines.push(format!("accept the demo's certificate, and log in with the token {}", token.trim()));
    }
    for line in &lines {
        timeline.say(line);
    }
    Ok(lines.join("\n"))
}

/// The nodes and servers of a demo that has ended. They run until this is dropped.
pub(crate) struct Remains {
    /// How to open the page.
    pub(super) page: String,
    _deployment: Box<dyn Send>,
}

impl Remains {
    pub(super) fn new(page: String, deployment: impl Send + 'static) -> Remains {
        Remains { page, _deployment: Box::new(deployment) }
    }
}
