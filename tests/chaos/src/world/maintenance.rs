//! Changes the program and the files of a node, as an operator does for an upgrade or a reload.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use primacy_testbed::{Node, Signal, wait_for};

use super::World;
use crate::check::converges::BOUND;
use crate::history::Level;
use crate::schedule::Setting;

/// Ends each line of node.toml that the next reload removes.
const RELOAD_MARK: &str = " # until the next reload";
/// Far more than the clients need. A reload sets a limit above it only to have a gate replaced.
const CONNECTIONS_MAX: usize = 1_000;

/// The lines of each gate in node.toml.
pub(super) fn gate_lines(setting: Setting) -> Vec<String> {
    let sharing = if setting.shares { "\nshare_connections = \"always\"" } else { "" };
    Level::ALL.map(|level| format!("reads = \"{level}\"\non_missed_messages = \"close\"{sharing}")).into()
}

impl World {
    /// Upgrades the command line, and then the node at a site.
    pub(super) async fn begin_upgrade(&mut self, site: usize) -> Result<()> {
        self.d.cluster.set_binary(&self.binary);
        let process = self.node(site)?.process();
        process.signal(Signal::SIGTERM)?;
        wait_for("the old node to end", BOUND, async || {
            ensure!(!process.is_running(), "it runs");
            Ok(())
        })
        .await?;
        self.install_upgrade(site)?;
        self.respawn_node(site)?;
        self.node(site)?.wait_ready(BOUND).await
    }

    /// Has the node at a site start next with the program under test. Returns false if it has that already.
    pub(crate) fn install_upgrade(&mut self, site: usize) -> Result<bool> {
        let node = self.d.cluster.node_mut(self.node_ids[site])?;
        if node.binary() == self.binary {
            return Ok(false);
        }
        node.set_binary(&self.binary);
        Ok(true)
    }

    /// Renews the certificate of the node at a site, and has it reload with changed gates and another hook.
    /// Returns false if neither is possible.
    pub(crate) fn reload(&mut self, site: usize) -> Result<bool> {
        let node = self.d.cluster.node(self.node_ids[site])?;
        if let Some(certificates) = self.d.cluster.certificates() {
            certificates.create_node(node.dir())?;
        }
        if !catches_sighup(node) {
            return Ok(self.setting.tls);
        }
        let number = *self.reloads.entry(node.id()).and_modify(|count| *count += 1).or_insert(1);
        let gate = node.gates().nth((site + number) % Level::ALL.len()).unwrap_or_default();
        let limit = format!("connections_max = {}{RELOAD_MARK}", CONNECTIONS_MAX + number);
        let command = format!("command = [\"/usr/bin/touch\", \"{}\"]", hook_file(node, number).display());
        let hook = ["[[hook]]".to_owned(), format!("name = \"reload-{number}\""), command];
        edit(node, |text| {
            let kept = text.lines().filter(|line| !line.ends_with(RELOAD_MARK)).map(str::to_owned);
            let lines: Vec<String> = kept.chain(hook.map(|line| line + RELOAD_MARK)).collect();
            add_to_gate(&lines.join("\n"), gate, &limit)
        })?;
        // A node that has just ended reads the file at its next start.
        let process = node.process();
        process
            .signal(Signal::SIGHUP)
            .or_else(|error| if process.is_running() { Err(error) } else { Ok(()) })?;
        Ok(true)
    }

    /// The file that the hook of a node's last reload creates.
    pub(crate) fn last_hook_file(&self, node: &Node) -> Option<PathBuf> {
        self.reloads.get(&node.id()).map(|number| hook_file(node, *number))
    }
}

fn hook_file(node: &Node, number: usize) -> PathBuf {
    node.dir().join(format!("reload-{number}"))
}

/// SIGHUP would end a node that has only just started.
fn catches_sighup(node: &Node) -> bool {
    let status =
        std::fs::read_to_string(format!("/proc/{}/status", node.process().pid())).unwrap_or_default();
    let caught =
        status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigCgt:\t")?, 16).ok());
    node.process().is_running() && caught.is_some_and(|signals| signals & 1 == 1)
}

fn add_to_gate(text: &str, gate: &str, line: &str) -> String {
    let listen = format!("listen = {gate:?}");
    text.replace(&listen, &format!("{listen}\n{line}"))
}

/// Replaces node.toml in one step, because the node may be reading it.
fn edit(node: &Node, change: impl FnOnce(String) -> String) -> Result<()> {
    let (path, next) = (node.dir().join("node.toml"), node.dir().join("node.toml.next"));
    std::fs::write(&next, change(std::fs::read_to_string(&path)?))?;
    Ok(std::fs::rename(next, path)?)
}
