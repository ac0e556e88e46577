//! Hosts for `primacy init` and `setup`: each has its own network, processes, /etc and /var/lib.

use crate::harness::{BINARY, PATIENCE, eventually};
use anyhow::ensure;
use primacy_testbed::{CliOutput, Process, ProcessSpec, Workdir, on_path};
use primacy_wan::{Wan, WanOptions};
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::process::Command;

pub const HOSTS: [&str; 6] = ["east", "north", "west", "south", "spare", "extra"];
/// The operator's machine.
pub const OPERATOR: &str = "operator";

pub struct Hosts {
    running: BTreeMap<&'static str, Process>,
    wan: Wan,
    dir: Workdir,
}

impl Hosts {
    /// Runs a test when east, north and west are set up.
    pub fn run(flags_of_init: &str, test: impl AsyncFnOnce(Hosts) + Send) {
        Hosts::after_init(
            &format!("--sites east=$east,north=$north,west=$west {flags_of_init}"),
            async |mut hosts| {
                for site in &HOSTS[..3] {
                    hosts.set_up(site, site).await;
                }
                hosts.whole("east", 3).await;
                test(hosts).await;
            },
        );
    }

    /// Runs a test when `primacy init` has written its files, and no host runs yet.
    pub fn after_init(flags: &str, test: impl AsyncFnOnce(Hosts) + Send) {
        let options =
            WanOptions { sites: HOSTS.map(str::to_owned).to_vec(), ..WanOptions::with_rtt(Duration::ZERO) };
        Wan::run(&options, async |wan| {
            let hosts = Hosts { running: BTreeMap::new(), wan, dir: Workdir::create().unwrap() };
            let bin = hosts.dir.subdir("bin").unwrap();
            fs::write(bin.join("systemctl"), include_str!("systemctl.sh")).unwrap();
            fs::set_permissions(bin.join("systemctl"), fs::Permissions::from_mode(0o755)).unwrap();
            for (name, program) in
                [("primacy", BINARY), ("journalctl", "systemctl"), ("usermod", "/bin/true")]
            {
                symlink(program, bin.join(name)).unwrap();
            }
            hosts.ok(OPERATOR, &format!("primacy init {flags}")).await;
            test(hosts).await;
        })
        .unwrap();
    }

    pub fn address(&self, host: &str) -> String {
        self.wan.host(host).unwrap().address().to_string()
    }

    /// The directory of `primacy init`. All commands run there.
    pub fn init(&self) -> PathBuf {
        self.dir.subdir("init").unwrap()
    }

    pub async fn boot(&mut self, host: &'static str) {
        let dir = self.dir.subdir(host).unwrap();
        let args =
            ["--mount", "--pid", "--kill-child", "--mount-proc", "bash", "-c", include_str!("boot.sh")];
        let spec = ProcessSpec {
            name: format!("host {host}"),
            program: on_path("unshare").unwrap(),
            args: args.map(Into::into).to_vec(),
            env: vec![("PATH".to_owned(), self.path())],
            log: dir.join("boot.log"),
            dir: dir.clone(),
        };
        for other in self.running.keys() {
            self.wan.heal(host, other).unwrap();
        }
        self.running.insert(host, Process::start_at(self.wan.host(host).ok(), &spec).unwrap());
        eventually("the host to boot", async || Ok(fs::remove_file(dir.join("booted"))?)).await;
    }

    /// Boots a new host, and installs that directory of `primacy init` on it.
    pub async fn set_up(&mut self, host: &'static str, directory: &str) {
        self.boot(host).await;
        self.ok(host, &format!("{directory}/setup")).await;
    }

    pub fn cut_line(&self, one: &str, other: &str) {
        self.wan.cut(one, other).unwrap();
    }

    pub fn power_off(&mut self, host: &str) {
        self.wan.isolate(host).unwrap();
        self.running.remove(host);
    }

    /// Boots a host that is off with a new disk.
    pub async fn reinstall(&mut self, host: &'static str) {
        fs::rename(self.dir.path().join(host), self.dir.path().join(format!("{host}-lost"))).unwrap();
        self.boot(host).await;
    }

    /// Copies the disk of `host`, which may run.
    pub fn take_image(&self, host: &str, name: &str) -> PathBuf {
        let image = self.dir.path().join(name);
        // A file may vanish meanwhile.
        std::process::Command::new("cp")
            .arg("-a")
            .arg(self.dir.path().join(host))
            .arg(&image)
            .status()
            .unwrap();
        image
    }

    /// Boots a host that is off from an image.
    pub async fn boot_from(&mut self, host: &'static str, image: &Path) {
        let disk = self.dir.subdir(host).unwrap();
        fs::rename(&disk, disk.with_extension("lost")).and_then(|()| fs::rename(image, disk)).unwrap();
        self.boot(host).await;
    }

    /// Boots a host that is off without the data of its Redis server.
    pub async fn boot_empty(&mut self, host: &'static str) {
        let data = self.dir.path().join(host).join("lib/redis");
        fs::rename(&data, data.with_extension("lost")).and_then(|()| fs::create_dir(data)).unwrap();
        self.boot(host).await;
    }

    /// Runs a line of the shell, in which `$HOST` is the address of each host.
    pub async fn on(&self, host: &str, line: &str) -> CliOutput {
        let mut command = Command::new("env");
        if host != OPERATOR {
            let pid = self.running[host].pid();
            command.args(["PRIMACY_AS_NODE=/etc/primacy/node.toml", "nsenter", "--net", "--mount"]);
            command.args([format!("--target={pid}"), format!("--pid=/proc/{pid}/ns/pid_for_children")]);
        }
        command.args(["sh", "-ec", &format!("cd \"$0\"; {line}")]).arg(self.init()).kill_on_drop(true);
        command.env("PATH", self.path()).envs(HOSTS.map(|host| (host, self.address(host))));
        let output = tokio::time::timeout(2 * PATIENCE, command.output()).await.expect(line).unwrap();
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        CliOutput { command: format!("{host}: {line}"), status: output.status.code(), stdout, stderr }
    }

    pub async fn ok(&self, host: &str, line: &str) -> String {
        let stdout = self.on(host, line).await.success().unwrap().stdout;
        eprintln!("{host}$ {line}\n{stdout}");
        stdout
    }

    /// Waits until the line prints these words, and returns all that it prints.
    pub async fn says(&self, host: &str, line: &str, words: &str) -> String {
        eventually(&format!("`{line}` to say {words:?}"), async || {
            let CliOutput { stdout, stderr, .. } = self.on(host, line).await;
            let said = stdout + &stderr;
            ensure!(said.contains(words), "{said}");
            Ok(said)
        })
        .await
    }

    /// Waits until so many nodes answer, each group has a ready member at each, and each groups_file is in force.
    pub async fn whole(&self, host: &str, sites: usize) {
        eventually("a whole cluster", async || {
            let status = self.on(host, "primacy status --check").await.success()?.stdout;
            ensure!(
                status.contains(&format!("{sites}/{sites} nodes")) && !status.contains("groups_file"),
                "{status}"
            );
            let groups = self.on(host, "primacy groups -o json").await.success()?.stdout;
            let ready = format!("\"standbys_ready\":{}", sites - 1);
            ensure!(!groups.is_empty() && groups.lines().all(|group| group.contains(&ready)), "{status}");
            Ok(())
        })
        .await;
    }

    fn path(&self) -> String {
        format!("{}/bin:{}", self.dir.path().display(), std::env::var("PATH").unwrap())
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        for host in self.running.keys().filter(|_| std::thread::panicking()) {
            let log =
                fs::read_to_string(self.dir.path().join(host).join("lib/primacy.log")).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            eprintln!(
                "--- the log of the node on {host} ends with:\n{}",
                lines[lines.len().saturating_sub(30)..].join("\n")
            );
        }
    }
}
