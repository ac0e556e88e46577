//! One coordinator node: a `primacy serve` process with its directory.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, anyhow, bail};

use super::node_toml::{self, Peer};
use crate::host::Host;
use crate::http;
use crate::process::{Process, ProcessSpec};
use crate::wait::wait_for;

const ANSWER_DEADLINE: Duration = Duration::from_secs(1);

/// A node that this process started. Dropping it kills it.
#[derive(Debug)]
pub struct Node {
    peer: Peer,
    ports: Ports,
    spec: ProcessSpec,
    host: Option<Host>,
    process: Process,
}

/// The addresses on which a node listens, except gRPC.
#[derive(Debug)]
pub(super) struct Ports {
    pub(super) http: String,
    pub(super) tails: String,
    pub(super) sentinel: Option<String>,
    /// (group, `host:port`) of each gate.
    pub(super) gates: Vec<(String, String)>,
}

impl Node {
    pub(super) fn spec(binary: &Path, id: u64, dir: PathBuf, env: Vec<(String, String)>) -> ProcessSpec {
        ProcessSpec {
            name: format!("node {id}"),
            program: binary.to_owned(),
            args: ["serve", "-c", "node.toml"].map(Into::into).to_vec(),
            env,
            log: dir.join("node.log"),
            dir,
        }
    }

    pub(super) fn spawn(peer: Peer, ports: Ports, spec: ProcessSpec, host: Option<Host>) -> Result<Self> {
        let process = Self::start(host.as_ref(), &spec)?;
        Ok(Self { peer, ports, spec, host, process })
    }

    fn start(host: Option<&Host>, spec: &ProcessSpec) -> Result<Process> {
        if host.is_some() {
            node_toml::declare_open(&spec.dir, &spec.program)?;
        }
        Process::start_at(host, spec)
    }

    /// The id of the node.
    pub fn id(&self) -> u64 {
        self.peer.id
    }

    /// The site of the node.
    pub fn site(&self) -> &str {
        &self.peer.site
    }

    /// `host:port` of gRPC.
    pub fn address(&self) -> &str {
        &self.peer.address
    }

    /// `host:port` of HTTP.
    pub fn http(&self) -> &str {
        &self.ports.http
    }

    /// `host:port` from which candidates read the tail of a lost primary.
    pub fn tails(&self) -> &str {
        &self.ports.tails
    }

    /// `host:port` of its listener for clients of Sentinel.
    pub fn sentinel(&self) -> Option<&str> {
        self.ports.sentinel.as_deref()
    }

    /// `host:port` of its gate of a group.
    pub fn gate(&self, group: &str) -> Option<&str> {
        self.ports.gates.iter().find(|(of, _)| of == group).map(|(_, listen)| listen.as_str())
    }

    /// `host:port` of all its gates, in the order of node.toml.
    pub fn gates(&self) -> impl Iterator<Item = &str> {
        self.ports.gates.iter().map(|(_, listen)| listen.as_str())
    }

    /// The node's directory: node.toml, node.log, data.
    pub fn dir(&self) -> &Path {
        &self.spec.dir
    }

    /// The process, for its id, its log and signals of all kinds.
    pub fn process(&self) -> &Process {
        &self.process
    }

    /// SIGKILL; returns when the process has ended.
    pub fn kill(&self) -> Result<()> {
        self.process.kill()
    }

    /// SIGSTOP.
    pub fn freeze(&self) -> Result<()> {
        self.process.stop()
    }

    /// SIGCONT: continues after [`Node::freeze`].
    pub fn thaw(&self) -> Result<()> {
        self.process.cont()
    }

    /// Sets the environment variables of the next start: the name of a fault point, for instance.
    pub fn set_env(&mut self, env: Vec<(String, String)>) {
        self.spec.env = env;
    }

    /// The program of the next start.
    pub fn binary(&self) -> &Path {
        &self.spec.program
    }

    /// Sets the program of the next start, as an upgrade does.
    pub fn set_binary(&mut self, binary: &Path) {
        binary.clone_into(&mut self.spec.program);
    }

    /// Starts the node again with the same files. Kills it first if it still runs. Returns before it is
    /// ready.
    pub fn respawn(&mut self) -> Result<()> {
        self.process.kill()?;
        self.process = Self::start(self.host.as_ref(), &self.spec)?;
        Ok(())
    }

    /// Starts it again like [`Node::respawn`] and waits until it is ready.
    pub async fn restart(&mut self, deadline: Duration) -> Result<()> {
        self.respawn()?;
        self.wait_ready(deadline).await
    }

    /// Waits until `/readyz` answers 200.
    ///
    /// # Errors
    /// When the process ends or the deadline passes; the message has the end of its log.
    pub async fn wait_ready(&self, deadline: Duration) -> Result<()> {
        let what = format!("node {} at {} to be ready", self.id(), self.site());
        let ready = wait_for(&what, deadline, async || match self.process.exit_status()? {
            Some(status) => Ok(Err(anyhow!("node {} ended before it was ready ({status})", self.id()))),
            None => self.ready().await.map(Ok),
        })
        .await;
        match ready {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) | Err(error) => {
                bail!("{error:#}; its log ends with:\n{}", self.process.log_tail(30))
            }
        }
    }

    /// Whether `/readyz` answers 200 now; the error has the answer.
    pub async fn ready(&self) -> Result<()> {
        let response = http::get(&self.ports.http, "/readyz", ANSWER_DEADLINE).await?;
        if response.status == 200 {
            Ok(())
        } else {
            bail!("/readyz answers {}: {}", response.status, response.body)
        }
    }
}
