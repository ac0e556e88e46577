//! Runs the files of `primacy init` on this machine.
//!
//! The problem: a demo with settings of its own drifts away from what users get. The idea: run `primacy init`, and
//! replace only the addresses and paths in its files. Its hosts have names that do not resolve, so the testbed refuses to
//! start a file with an address that was not replaced.

use crate::demo::page;
use anyhow::{Context, Result, ensure};
use primacy_client::Client;
use primacy_testbed::{
    Cli, Credentials, Process, ProcessSpec, RedisAddress, RedisGroup, RedisOptions, Workdir, ports,
};
use std::fmt::Write;
use std::path::Path;
use std::time::Duration;

/// The group that `primacy init` writes.
pub(super) const GROUP: &str = "features";
pub(super) const SITES: [&str; 3] = ["east", "north", "west"];
/// The ports of a host of `primacy init`: its server, its gate, and the API, the witness and the web page of its node.
const HOST_PORTS: [u16; 5] = [6379, 6400, 7101, 7102, 7103];
const ADMIN_FILES: [(&str, &str); 3] =
    [("--ca-file", "ca.crt"), ("--cert-file", "client-admin.crt"), ("--key-file", "client-admin.key")];

/// A node and a Redis server at each site. Dropping it stops them.
pub(super) struct Installation {
    pub(super) sites: Vec<Site>,
    pub(super) servers: RedisGroup,
    pub(super) cli: Cli,
    pub(super) client: Client,
    // Last, so that the processes end before their data is removed.
    dir: Workdir,
}

pub(super) struct Site {
    pub(super) name: &'static str,
    pub(super) node: Process,
    /// The gate, with the login of applications.
    pub(super) gate: RedisAddress,
    node_spec: ProcessSpec,
    page: String,
}

/// A host of `primacy init`, with the free ports that take the place of [`HOST_PORTS`].
struct Host {
    site: &'static str,
    ports: [u16; 5],
}

impl Installation {
    /// Returns before the group serves. `deadline` limits each request of the SDK.
    pub(super) async fn start(deadline: Duration) -> Result<Self> {
        let binary = std::env::current_exe().context("cannot find out where this program is")?;
        let dir = Workdir::create()?;
        let host = |site| Ok(Host { site, ports: ports::free_many()? });
        let hosts = SITES.into_iter().map(host).collect::<Result<Vec<_>>>()?;
        let endpoints = hosts.iter().map(|Host { ports: [_, _, api, ..], .. }| local(*api)).collect();
        let mut cli = Cli { binary, endpoints, login: Vec::new() };

        let named = SITES.map(|site| format!("{site}={site}.invalid")).join(",");
        let (root, store) = (dir.path().to_string_lossy(), dir.subdir("backup")?);
        let init = ["init", "--sites", &named, "--backup", &store.to_string_lossy(), "--dir", &root];
        cli.run(init).await?.success()?;
        // Only the copies of the sites get the addresses on loopback.
        std::fs::remove_file(dir.path().join("groups.toml"))?;

        let (mut servers, mut sites) = (Vec::new(), Vec::new());
        for host in &hosts {
            servers.push((host.site.to_owned(), host.server(&dir.path().join(host.site))?));
        }
        let servers = RedisGroup::start(GROUP, servers).await?;
        for host in &hosts {
            sites.push(host.start_node(&dir.path().join(host.site), &hosts, &cli.binary)?);
        }
        let admin = ADMIN_FILES.map(|(flag, file)| (flag, dir.path().join("admin").join(file)));
        cli.login = admin.iter().flat_map(|(flag, path)| [flag.into(), path.into()]).collect();
        let [ca, certificate, key] = admin.map(|(_, path)| read(&path));
        let client = Client::builder(cli.endpoints.clone()).authorities(ca?).certificate(certificate?, key?);
        Ok(Self { sites, servers, cli, client: client.deadline(deadline).build()?, dir })
    }

    pub(super) fn site(&self, name: &str) -> Result<&Site> {
        self.sites.iter().find(|site| site.name == name).with_context(|| format!("there is no site {name}"))
    }

    pub(super) fn restart_node(&mut self, name: &str) -> Result<()> {
        for site in self.sites.iter_mut().filter(|site| site.name == name) {
            site.node = Process::start(&site.node_spec)?;
        }
        Ok(())
    }

    /// Tells how to open the web page, and how to send commands.
    pub(super) async fn describe(&self) -> Result<String> {
        let token = self.cli.run(["access", "token", "demo", "operator"]).await?.success()?.stdout;
        let pages = self.sites.iter().map(|site| site.page.clone());
        let gate = self.sites.first().map(|site| &site.gate);
        let text = page::describe(&self.cli, self.dir.path(), pages, gate)?;
        Ok(format!(
            "{text}\nin the browser, accept the certificate, and log in with the token {}",
            token.trim()
        ))
    }
}

impl Host {
    /// The server gets the two files that `setup` adds to redis.conf, and a plain port at which the demo watches it.
    fn server(&self, dir: &Path) -> Result<RedisOptions> {
        let ([port, ..], [default_port, ..]) = (self.ports, HOST_PORTS);
        let common = replace(&read(&dir.join("redis.conf"))?, "bind * -::*", "")?;
        let common =
            replace(&common, &format!("port 0\ntls-port {default_port}"), &format!("tls-port {port}"))?;
        // The server starts in the directory of its certificate.
        std::fs::copy(dir.join("certs/ca.crt"), dir.join("server/ca.crt"))?;
        let common = replace(&common, "/etc/primacy/server/", "")?;
        let own = replace(
            &read(&dir.join("primacy.conf"))?,
            &format!("-ip {}.invalid\nreplica-announce-port {default_port}", self.site),
            &format!("-ip 127.0.0.1\nreplica-announce-port {port}"),
        )?;
        Ok(RedisOptions {
            config: common.lines().chain(own.lines()).map(str::to_owned).collect(),
            credentials: Some(login("primacy", &dir.join("redis.password"))?),
            ..RedisOptions::new(RedisGroup::member_name(self.site), dir.join("server"))
        })
    }

    fn start_node(&self, dir: &Path, hosts: &[Host], binary: &Path) -> Result<Site> {
        let localize = |text| {
            hosts.iter().fold(text, |text, host| host.localize(text, &format!("{}.invalid", host.site)))
        };
        let (node_file, groups_file) = (dir.join("node.toml"), dir.join("groups.toml"));
        let node = replace(&read(&node_file)?, "/var/lib/primacy", "data")?;
        let mut node = localize(self.localize(node, "0.0.0.0"));
        if let Ok(program) = std::env::var("PRIMACY_REDIS_SERVER") {
            writeln!(node, "\n[backup.scratch]\nprogram = {}", serde_json::Value::from(program))?;
        }
        std::fs::write(node_file, node)?;
        std::fs::write(&groups_file, localize(read(&groups_file)?))?;

        let node_spec = ProcessSpec::new("node", binary, ["serve", "-c", "node.toml"], dir);
        let ([_, gate, _, _, http], credentials) = (self.ports, login("default", &dir.join("app.password"))?);
        Ok(Site {
            name: self.site,
            node: Process::start(&node_spec)?,
            gate: RedisAddress { address: local(gate), credentials: Some(credentials) },
            node_spec,
            page: format!("https://{}/", local(http)),
        })
    }

    /// Moves each address of this host to loopback. `text` calls the host `name`.
    fn localize(&self, text: String, name: &str) -> String {
        let ports = HOST_PORTS.into_iter().zip(self.ports);
        ports.fold(text, |text, (port, free)| text.replace(&format!("{name}:{port}"), &local(free)))
    }
}

fn local(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

fn replace(text: &str, old: &str, new: &str) -> Result<String> {
    ensure!(text.contains(old), "the files of primacy init lack {old:?}, which the demo must replace");
    Ok(text.replace(old, new))
}

fn login(username: &str, password_file: &Path) -> Result<Credentials> {
    Ok(Credentials { username: username.to_owned(), password: read(password_file)?.trim().to_owned() })
}

fn read(path: &Path) -> Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}
