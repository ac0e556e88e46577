//! Four servers and a store. The test takes the part of the nodes.

use anyhow::ensure;
use futures::TryStreamExt;
use primacy_backup_recorder::{Connection, Options, Recorder, Source, Standby, Status};
use primacy_backup_store::{Backup, Keys, Location, Pieces, Plan, Store, Versions};
use primacy_base::{Epoch, GroupName, Lineage, MemberName, Position, WallTime};
use primacy_testbed::{RedisOptions, RedisServer, Workdir, on_loopback, wait_for};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

pub(crate) const PATIENCE: Duration = Duration::from_mins(1);
const CONFIG: &str = "enable-debug-command local
repl-ping-replica-period 1
repl-diskless-sync no
repl-backlog-size 48mb
user control on >secret -@all +auth +info +psync +replconf +config|get +client|setname";

pub(crate) struct Group {
    pub(crate) servers: Vec<RedisServer>,
    pub(crate) backup: Backup,
    primary: usize,
    replid: String,
    lineages: Vec<Lineage>,
    program: Option<PathBuf>,
    dir: Workdir,
}

impl Group {
    /// Server 0 is the primary. Server 3 follows server 2, so that it never has more than that one.
    pub(crate) async fn start(program: Option<PathBuf>) -> Group {
        let dir = Workdir::create().unwrap();
        let store =
            Store::open(&Location::Directory(dir.subdir("store").unwrap()), None, Versions::Current).unwrap();
        let backup =
            Backup::new(store, GroupName::new("features").unwrap(), Keys::parse(&"a".repeat(64)).unwrap());
        let mut group = Group {
            servers: vec![],
            backup,
            primary: 0,
            replid: String::new(),
            lineages: vec![],
            program,
            dir,
        };
        for number in 0..4 {
            group.servers.push(group.server(&format!("m{number}"), "").await);
        }
        for (standby, upstream) in [(1, 0), (2, 0), (3, 2)] {
            group.attach(standby, upstream).await;
        }
        group.replid = group.primary().replication().await.unwrap().replid;
        group
    }

    pub(crate) fn primary(&self) -> &RedisServer {
        &self.servers[self.primary]
    }

    pub(crate) fn store(&self) -> PathBuf {
        self.dir.path().join("store")
    }

    /// Returns when every linked standby of the primary has the writes.
    pub(crate) async fn write(&self, commands: &str) {
        run(self.primary(), commands).await;
        let end = self.primary().replication().await.unwrap().offset_bytes;
        let standbys =
            self.servers.iter().enumerate().filter(|(number, _)| *number != 3 || self.primary != 0);
        for (_, server) in standbys {
            let has_them = async || {
                let info = server.info().await?;
                ensure!(
                    info.get("master_link_status").is_none_or(|link| link != "up")
                        || info["master_repl_offset"].parse::<u64>()? >= end
                );
                Ok(())
            };
            wait_for("the standbys", PATIENCE, has_them).await.unwrap();
        }
    }

    /// Blocks the only thread, and so the recorder of m1. Returns when the standbys had the writes, and an offset in the last.
    pub(crate) fn write_in_a_stall(&self, count: usize, value: &str) -> (WallTime, u64) {
        let [mut client, mut source] = [self.primary(), &self.servers[1]].map(|server| {
            let client = redis::Client::open(on_loopback(format!("redis://{}", server.address())));
            client.unwrap().get_connection().unwrap()
        });
        let mut pipeline = redis::pipe();
        for _ in 1..count {
            pipeline.set("stalled", value).ignore();
        }
        pipeline.cmd("ROLE").set("stalled", value).ignore().cmd("WAIT").arg(2).arg(60_000);
        let ((_, before, _), standbys): ((String, u64, redis::Value), u8) =
            pipeline.query(&mut client).unwrap();
        assert_eq!(standbys, 2);
        // A standby may acknowledge a write before it passes that on. It answers the next command only afterwards.
        assert_eq!(redis::cmd("PING").query::<String>(&mut source).unwrap(), "PONG");
        let written = primacy_runtime::wall();
        std::thread::sleep(Duration::from_millis(30));
        (written, before + value.len() as u64)
    }

    /// A server frees only a part of its backlog with each write.
    pub(crate) async fn trim_backlog(&self, number: usize) {
        let is_trimmed = async || {
            self.write(&format!("SET filler {}", "f".repeat(20_000))).await;
            ensure!(self.servers[number].info_field("repl_backlog_histlen").await?.parse::<u64>()? < 2 << 20);
            Ok(())
        };
        wait_for("a short backlog", PATIENCE, is_trimmed).await.unwrap();
    }

    pub(crate) async fn detach(&self, number: usize) {
        let nowhere = primacy_testbed::ports::free().unwrap();
        run(&self.servers[number], &format!("REPLICAOF 127.0.0.1 {nowhere}")).await;
    }

    pub(crate) async fn promote(&mut self, number: usize, standbys: &[usize]) {
        // A ping of the old primary behind the fork would cost it a full copy.
        self.write("CONFIG SET repl-ping-replica-period 3600").await;
        self.primary = number;
        run(self.primary(), "REPLICAOF NO ONE; CONFIG SET repl-ping-replica-period 1").await;
        let info = self.primary().info().await.unwrap();
        let offset_bytes = info["second_repl_offset"].parse::<u64>().unwrap() - 1;
        let previous = Some(std::mem::replace(&mut self.replid, info["master_replid"].clone()));
        let start = Position { replid: self.replid.clone(), offset_bytes };
        self.lineages.push(Lineage { run_id: info["run_id"].clone(), start, previous });
        for standby in standbys {
            self.attach(*standby, number).await;
        }
    }

    pub(crate) fn source(&self, standbys: &[usize]) -> Source {
        let standby = |number: &usize| {
            let server = &self.servers[*number];
            let Standby { name, dial } =
                Standby::plain(MemberName::new(server.name()).unwrap(), server.address());
            let log_in = move || -> futures::future::BoxFuture<'static, _> {
                let dialled = dial();
                Box::pin(async {
                    Ok(Connection { login: vec!["control".into(), "secret".into()], ..dialled.await? })
                })
            };
            Standby { name, dial: Arc::new(log_in) }
        };
        let (epoch, standbys) = (Epoch(self.lineages.len() as u64), standbys.iter().map(standby).collect());
        Source {
            epoch,
            replid: self.replid.clone(),
            lineages: self.lineages.clone(),
            primary: None,
            standbys,
        }
    }

    pub(crate) async fn record(&self, standbys: &[usize]) -> Recorder {
        let began = primacy_runtime::wall();
        let recorder = Recorder::start(self.backup.clone(), Options::default(), self.source(standbys));
        until(&recorder, "a current backup", |status| {
            status.reading.is_some() && status.complete_until > Some(began)
        })
        .await;
        recorder
    }

    /// Waits until all writes are stored. Returns the end of the backup, and the digest of the primary.
    pub(crate) async fn moment(&self, recorder: &Recorder) -> (WallTime, String) {
        let end = self.primary().replication().await.unwrap().offset_bytes;
        let has_all = |stored: &Position| stored.replid == self.replid && stored.offset_bytes >= end;
        let status =
            until(recorder, "the writes", |status| status.stored.as_ref().is_some_and(has_all)).await;
        (status.windows.last().unwrap().until, digest(self.primary()).await)
    }

    pub(crate) async fn digest_at(&self, time: WallTime) -> String {
        let catalogue = self.backup.catalogue().await.unwrap();
        self.digest_of(&catalogue.plan(&self.backup.at(&catalogue, time, None).await.unwrap()).unwrap()).await
    }

    /// Loads a plan as an append-only file, which must end between transactions.
    pub(crate) async fn digest_of(&self, plan: &Plan) -> String {
        let all = async |pieces: Pieces| pieces.try_collect::<Vec<_>>().await.unwrap().concat();
        let database = self.backup.base_info(&plan.base).await.unwrap().database.to_string();
        let (base, stream) =
            (all(self.backup.read_base(&plan.base)).await, all(self.backup.read_stream(plan)).await);
        let name = format!("restored-{}", primacy_runtime::random_u64());
        let file = [base, primacy_resp::command(&["SELECT", &database]), stream].concat();
        std::fs::write(self.dir.subdir(&name).unwrap().join("appendonly.aof"), file).unwrap();
        digest(&self.server(&name, "appendonly yes\naof-load-truncated no").await).await
    }

    async fn server(&self, name: &str, lines: &str) -> RedisServer {
        let options = RedisOptions::new(name, self.dir.path().join(name));
        let config = vec![CONFIG.to_owned(), lines.to_owned()];
        RedisServer::start(RedisOptions { config, program: self.program.clone(), ..options }).await.unwrap()
    }

    async fn attach(&self, standby: usize, upstream: usize) {
        let (standby, upstream) = (&self.servers[standby], &self.servers[upstream]);
        run(standby, &format!("REPLICAOF 127.0.0.1 {}", upstream.port())).await;
        let follows = async || {
            let info = standby.info().await?;
            ensure!(
                info["master_link_status"] == "up"
                    && info["master_replid"] == upstream.replication().await?.replid
            );
            Ok(())
        };
        wait_for("a standby to follow", PATIENCE, follows).await.unwrap();
    }
}

/// Runs commands with semicolons between them, on one new connection.
pub(crate) async fn run(server: &RedisServer, commands: &str) {
    let mut connection = wait_for("a connection", PATIENCE, || server.connection()).await.unwrap();
    connection.set_response_timeout(PATIENCE);
    for words in commands.split("; ") {
        redis::Cmd::new()
            .arg(words.split(' ').collect::<Vec<_>>())
            .exec_async(&mut connection)
            .await
            .unwrap();
    }
}

pub(crate) async fn until(recorder: &Recorder, what: &str, is: impl Fn(&Status) -> bool) -> Status {
    let reached = async || {
        let status = recorder.status();
        ensure!(is(&status), "{status:?}");
        Ok(status)
    };
    wait_for(what, PATIENCE, reached).await.unwrap()
}

async fn digest(server: &RedisServer) -> String {
    let asked = async || {
        // DEBUG is also answered while the server loads; DBSIZE is not.
        let mut connection = server.connection().await?;
        redis::cmd("DBSIZE").exec_async(&mut connection).await?;
        Ok(redis::cmd("DEBUG").arg("DIGEST").query_async(&mut connection).await?)
    };
    wait_for("a digest", PATIENCE, asked).await.unwrap()
}
