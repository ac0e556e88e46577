//! Three pods with a node and a server each. A pod has its own network and hosts file.
//!
//! The hosts files stand for a name service that works. Without their lines, the pods ask one that does not.

use crate::harness::{BINARY, GROUP, eventually};
use crate::tls::Certificates;
use anyhow::{Context, Result, ensure};
use primacy_testbed::{Cli, Host, Process, ProcessSpec, RedisAddress, Workdir, on_path};
use primacy_wan::{Wan, WanOptions};
use redis::{FromRedisValue, InfoDict};
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;
use tokio::net::UdpSocket;

pub const SITES: [&str; 3] = ["east", "north", "west"];
/// Hosts without a pod.
pub const SPARES: [&str; 2] = ["east/spare", "north/spare"];

#[derive(Clone, Copy, PartialEq)]
pub enum Layout {
    /// A pod's own name leads to its address.
    OneCluster,
    /// A pod's own name leads to 127.0.0.1, and the servers speak TLS to each other.
    ClusterPerSite,
}

#[derive(Clone, Copy, Debug)]
pub enum Outage {
    Silent,
    Refuses,
    NoSuchName,
}

pub struct Pod {
    pub host: Host,
    pub node: Option<Process>,
    pub server: Option<Process>,
    pub dir: PathBuf,
}

pub struct Pods {
    pub all: [Pod; 3],
    pub wan: Wan,
    layout: Layout,
    certificates: Certificates,
    outage: tokio::sync::watch::Sender<Option<Outage>>,
    dir: Workdir,
}

impl Pods {
    /// Runs a test when the group serves.
    pub fn run(layout: Layout, test: impl AsyncFnOnce(Pods) + Send) {
        let options =
            WanOptions { hosts: SPARES.map(str::to_owned).to_vec(), ..WanOptions::with_rtt(Duration::ZERO) };
        Wan::run(&options, async |wan| {
            let (dir, (outage, of_service)) = (Workdir::create().unwrap(), tokio::sync::watch::channel(None));
            tokio::spawn(name_service(UdpSocket::bind((wan.lab().address(), 53)).await.unwrap(), of_service));
            let pod = |site| Pod {
                host: wan.host(site).unwrap().clone(),
                node: None,
                server: None,
                dir: dir.subdir(site).unwrap(),
            };
            let certificates = Certificates::for_hosts(dir.path(), [0, 1, 2].map(name).to_vec());
            let mut pods = Pods { all: SITES.map(pod), wan, layout, certificates, outage, dir };
            pods.set_outage(None);
            for n in 0..3 {
                fs::write(pods.all[n].dir.join("redis.password"), "secret").unwrap();
                fs::write(pods.all[n].dir.join("node.toml"), pods.node_toml(n)).unwrap();
                pods.configure_server(n, GROUP).await;
                pods.start_server(n);
                pods.start_node(n);
            }
            pods.ok(&format!("apply -f {}/groups.toml", pods.dir.path().display())).await;
            pods.ok("switchover features --dry-run").await;
            test(pods).await;
        })
        .unwrap();
    }

    /// Writes the hosts files. In an outage each pod knows only its own name.
    pub fn set_outage(&self, outage: Option<Outage>) {
        self.outage.send_replace(outage);
        for (own, pod) in self.all.iter().enumerate() {
            let line = |n| {
                let ip = if n == own && self.layout == Layout::ClusterPerSite {
                    "127.0.0.1".to_owned()
                } else {
                    self.ip(n)
                };
                if n == own || outage.is_none() { format!("{ip} {}\n", name(n)) } else { String::new() }
            };
            fs::write(pod.dir.join("hosts"), [0, 1, 2].map(line).concat()).unwrap();
            let service = format!("nameserver {}\noptions timeout:5 attempts:1\n", self.wan.lab().address());
            fs::write(pod.dir.join("resolv.conf"), service).unwrap();
        }
    }

    pub fn ip(&self, n: usize) -> String {
        self.all[n].host.address().to_string()
    }

    /// Writes the redis.conf of a pod as a member of that group.
    pub async fn configure_server(&self, n: usize, group: &str) {
        let (scheme, port, tls) = match self.layout {
            Layout::OneCluster => ("redis", 6379, String::new()),
            Layout::ClusterPerSite => ("rediss", 6380, self.certificates.redis_conf(6380)),
        };
        let member = |n: usize| {
            let (site, priority) = (SITES[n], 100 - n);
            format!(
                "[[redis.member]]\nname = {site:?}\nsite = {site:?}\naddress = \"{scheme}://{site}.{group}.test:{port}\"\npriority = {priority}\n"
            )
        };
        let (file, dir) = (self.dir.path().join("groups.toml"), &self.all[n].dir);
        fs::write(
            &file,
            format!("[[redis]]\nname = {group:?}\ndurability = \"site\"\n{}", [0, 1, 2].map(member).concat()),
        )
        .unwrap();
        let words = format!(
            "redis-conf --group {group} --member {} -f {} -c {}/node.toml",
            SITES[n],
            file.display(),
            dir.display()
        );
        fs::write(
            dir.join("redis.conf"),
            format!("protected-mode no\nsave \"\"\n{tls}\n{}", self.ok(&words).await),
        )
        .unwrap();
    }

    pub fn start_server(&mut self, n: usize) {
        self.all[n].server = Some(self.start(n, "server", &["redis-server", "redis.conf"]));
    }

    /// Kills the node first, if it runs.
    pub fn start_node(&mut self, n: usize) {
        self.all[n].node = None;
        self.all[n].node = Some(self.start(n, "node", &[BINARY, "serve", "-c", "node.toml"]));
    }

    pub async fn cli(&self, words: &str) -> Result<String> {
        let endpoints = (0..3).map(|n| format!("{}:7101", self.ip(n))).collect();
        Ok(Cli { binary: BINARY.into(), endpoints, login: vec![] }
            .run(words.split(' '))
            .await?
            .success()?
            .stdout)
    }

    /// Repeats a command until it succeeds.
    pub async fn ok(&self, words: &str) -> String {
        eventually(words, async || self.cli(words).await).await
    }

    pub fn server(&self, n: usize) -> RedisAddress {
        RedisAddress::new(format!("{}:6379", self.ip(n)))
    }

    pub async fn ask<T: FromRedisValue>(&self, n: usize, words: &str) -> Result<T> {
        self.server(n).query_once(words).await
    }

    /// Waits until a running server is the primary, and the others are ready and follow its IP address. Returns it.
    pub async fn settled(&self) -> usize {
        eventually("the standbys to follow", async || {
            let status: Value = serde_json::from_str(&self.cli("status -o json").await?)?;
            let (group, running) =
                (&status["groups"][0], || (0..3).filter(|n| self.all[*n].server.is_some()));
            let primary = running()
                .find(|n| group["primary"]["site"] == SITES[*n])
                .with_context(|| group.to_string())?;
            ensure!(
                group["state"] == "serving" && group["standbys_ready"] == running().count() - 1,
                "{group}"
            );
            let heard =
                status["nodes"].as_array().into_iter().flatten().filter(|node| node["reachable"] == true);
            ensure!(heard.count() == self.all.iter().filter(|pod| pod.node.is_some()).count(), "{status}");
            for standby in running().filter(|n| *n != primary) {
                let info: InfoDict = self.ask(standby, "INFO replication").await?;
                let found = ["master_host", "master_link_status"].map(|field| info.get::<String>(field));
                ensure!(
                    found == [Some(self.ip(primary)), Some("up".to_owned())],
                    "{}: {found:?}",
                    SITES[standby]
                );
            }
            Ok(primary)
        })
        .await
    }

    /// Makes that server the primary.
    pub async fn switch_to(&self, n: usize) {
        eventually("the switchover", async || {
            let primary: Value = serde_json::from_str(&self.cli("primary features -o json").await?)?;
            if primary["site"] != SITES[n] {
                self.cli(&format!("switchover features --to {}", SITES[n])).await?;
            }
            Ok(())
        })
        .await;
    }

    fn node_toml(&self, n: usize) -> String {
        let peer = |n: usize| {
            format!(
                "[[cluster.peer]]\nid = {}\nsite = {:?}\naddress = \"{}:7101\"\n",
                n + 1,
                SITES[n],
                name(n)
            )
        };
        format!(
            "[node]\nid = {}\nsite = {:?}\ndata_dir = \"data\"\nlisten = \"0.0.0.0:7101\"\nadvertise = \"{}:7101\"\n\
             witness = \"0.0.0.0:7102\"\nopen = true\n[cluster]\nname = \"pods\"\n{}\
             [[gate]]\ngroup = {GROUP:?}\nlisten = \"0.0.0.0:6400\"\nplain_clients = true\n{}",
            n + 1,
            SITES[n],
            name(n),
            [0, 1, 2].map(peer).concat(),
            self.certificates.node_toml("redis.password")
        )
    }

    fn start(&self, n: usize, what: &str, command: &[&str]) -> Process {
        let Pod { host, dir, .. } = &self.all[n];
        let args = super::WITH_OWN_NAMES.iter().chain(&["hosts", "resolv.conf"]).chain(command);
        let mut spec = ProcessSpec::new(what, on_path("unshare").unwrap(), args, dir);
        spec.name = format!("{what} {}", SITES[n]);
        Process::start_at(Some(host), &spec).unwrap()
    }
}

pub fn name(n: usize) -> String {
    format!("{}.{GROUP}.test", SITES[n])
}

/// Returns each question with the code of an error, or not at all.
async fn name_service(socket: UdpSocket, outage: tokio::sync::watch::Receiver<Option<Outage>>) {
    let mut message = [0; 512];
    while let Ok((length, from)) = socket.recv_from(&mut message).await {
        let code = match *outage.borrow() {
            Some(Outage::Silent) => continue,
            Some(Outage::Refuses) => 5,
            Some(Outage::NoSuchName) | None => 3,
        };
        message[2..4].copy_from_slice(&[0x81, 0x80 | code]);
        socket.send_to(&message[..length], from).await.unwrap();
    }
}
