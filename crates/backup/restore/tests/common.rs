//! A primary with a standby, whose stream is recorded into a directory.

use anyhow::ensure;
use primacy_backup_recorder::{Options, Recorder, Source, Standby};
use primacy_backup_restore::{
    Check, Endpoint, Error, IntoOptions, Moment, Progress, Recipe, Scratch, into_files, into_server,
};
use primacy_backup_store::{Backup, Keys, Location, Store, Versions};
use primacy_base::Epoch;
use primacy_resp::{Decoder, Limits, Value};
use primacy_testbed::{RedisOptions, RedisServer, Tool, Workdir, on_loopback, wait_for};
use std::path::PathBuf;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub const PATIENCE: Duration = Duration::from_mins(1);
const LINES: [&str; 3] = [
    "enable-debug-command local",
    "repl-ping-replica-period 1",
    // What the user of the nodes may do of all that a restore needs.
    "user primacy on >secret -@all +info +config|get +client|setname +client|list +client|kill +acl|setuser +acl|deluser",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Redis7,
    Redis8,
    Valkey9,
}

pub struct Server {
    pub inner: RedisServer,
    _directory: Workdir,
}

pub struct Recorded {
    pub recorder: Recorder,
    pub backup: Backup,
    pub kind: Kind,
    pub primary: Server,
    pub standby: Server,
    pub directory: Workdir,
}

/// Runs a test on each of these kinds of server, all at once. If `PRIMACY_TEST_SERVER` names one of them, only on that.
pub async fn on_each(kinds: &[Kind], test: impl AsyncFn(Recorded)) {
    let named = std::env::var("PRIMACY_TEST_SERVER").ok();
    let chosen = kinds.iter().find(|kind| named.as_deref() == Some(kind.name_in_tests()));
    let tests = chosen
        .map_or(kinds, std::slice::from_ref)
        .iter()
        .map(async |kind| test(Recorded::start(*kind).await).await);
    futures::future::join_all(tests).await;
}

#[track_caller]
pub fn refusal<T: std::fmt::Debug>(result: Result<T, Error>, wanted: Check) -> String {
    match result {
        Err(Error::Refused { check, message }) if check == wanted => message,
        other => panic!("{other:?} is no refusal by {wanted:?}"),
    }
}

/// The command that loads a library whose one function returns `value`.
pub fn library(name: &str, value: u32) -> String {
    format!(
        "FUNCTION LOAD REPLACE #!lua~name={name}\nredis.register_function{{function_name='{name}',callback=function()return({value})end}}"
    )
}

impl Kind {
    pub const ALL: [Kind; 3] = [Kind::Redis7, Kind::Redis8, Kind::Valkey9];

    /// The last part of the name of a test that runs on this server alone.
    fn name_in_tests(self) -> &'static str {
        match self {
            Kind::Redis7 => "installed",
            Kind::Redis8 => "redis_8",
            Kind::Valkey9 => "valkey",
        }
    }

    fn program(self) -> Option<PathBuf> {
        match self {
            Kind::Redis7 => std::env::var_os("PRIMACY_REDIS_SERVER").map(PathBuf::from),
            Kind::Redis8 => Some(Tool::Redis8.require()),
            Kind::Valkey9 => Some(Tool::Valkey.require()),
        }
    }

    pub async fn server(self, lines: &[&str]) -> Server {
        self.server_in(Workdir::create().unwrap(), lines).await.unwrap()
    }

    pub async fn server_of_files(self, recipe: &Recipe, line: &str) -> anyhow::Result<Server> {
        let directory = Workdir::create()?;
        let scratch = Scratch::Program {
            program: self.program(),
            arguments: vec![],
            directory: directory.path().into(),
        };
        into_files(
            recipe,
            directory.path(),
            &IntoOptions { scratch, ..IntoOptions::default() },
            &Progress::default(),
        )
        .await
        .unwrap();
        self.server_in(directory, &["appendonly yes", "aof-load-truncated no", line]).await
    }

    pub async fn server_in(self, directory: Workdir, lines: &[&str]) -> anyhow::Result<Server> {
        let config = LINES.iter().chain(lines).map(ToString::to_string).collect();
        let options = RedisOptions::new(format!("{self:?}"), directory.path());
        let inner = RedisServer::start(RedisOptions { config, program: self.program(), ..options }).await?;
        let loaded = wait_for("the data to be loaded", PATIENCE, async || {
            ensure!(inner.process().exit_status()?.is_some() || inner.info_field("loading").await? == "0");
            Ok(())
        });
        loaded.await?;
        ensure!(inner.process().exit_status()?.is_none(), "it has ended");
        Ok(Server { inner, _directory: directory })
    }
}

impl Server {
    pub fn endpoint(&self) -> Endpoint {
        Endpoint::plain(on_loopback(self.inner.address()).parse().unwrap())
    }

    /// Runs commands that `; ` separates, and joins their replies by spaces. A `~` is a space inside a word.
    pub async fn ask(&self, script: &str) -> String {
        let mut socket = TcpStream::connect(on_loopback(self.inner.address())).await.unwrap();
        let words = |line: &str| line.split(' ').map(|word| word.replace('~', " ")).collect::<Vec<_>>();
        let commands: Vec<_> = script.split("; ").map(|line| primacy_resp::command(&words(line))).collect();
        socket.write_all(&commands.concat()).await.unwrap();
        let (mut decoder, mut replies) = (Decoder::new(&Limits::REPLIES), Vec::new());
        while replies.len() < commands.len() {
            let mut bytes = Vec::with_capacity(4_096);
            assert!(socket.read_buf(&mut bytes).await.unwrap() > 0);
            let mut input = &bytes[..];
            replies.extend(std::iter::from_fn(|| decoder.value(&mut input).unwrap()));
        }
        shown(&Value::Array(replies))
    }

    /// Runs a script like `ask`, and panics if a command fails.
    pub async fn run(&self, script: &str) {
        let replies = self.ask(script).await;
        assert!(!replies.contains("error:"), "{}: {script}: {replies}", self.inner.name());
    }

    pub async fn expect(&self, script: &str, wanted: &str) {
        assert_eq!(self.ask(script).await, wanted, "{}: {script}", self.inner.name());
    }

    pub async fn until(&self, script: &str, part: &str) {
        let found = wait_for(part, PATIENCE, async || {
            let replies = self.ask(script).await;
            ensure!(replies.contains(part), "{replies}");
            Ok(())
        });
        found.await.unwrap();
    }

    pub async fn follow(&self, primary: &Server) {
        self.run(&format!("REPLICAOF 127.0.0.1 {}", primary.inner.port())).await;
        self.until("INFO replication", "master_link_status:up").await;
    }

    pub async fn restore(&self, recipe: &Recipe, options: &IntoOptions) -> Result<u64, Error> {
        let (endpoint, progress) = (self.endpoint(), Progress::default());
        into_server(recipe, &endpoint, options, &progress).await
    }
}

impl Recorded {
    pub async fn start(kind: Kind) -> Recorded {
        Recorded::start_with(kind, "", "").await
    }

    /// With a line of redis.conf for each server.
    pub async fn start_with(kind: Kind, primary: &str, standby: &str) -> Recorded {
        Recorded::start_over(None, kind, primary, standby).await
    }

    pub async fn start_over(store: Option<Store>, kind: Kind, primary: &str, standby: &str) -> Recorded {
        let backlog = "repl-backlog-size 16mb";
        let (primary, standby) =
            (kind.server(&[backlog, primary]).await, kind.server(&[backlog, standby]).await);
        standby.follow(&primary).await;
        let directory = Workdir::create().unwrap();
        let location = Location::Directory(directory.subdir("store").unwrap());
        let store = store.unwrap_or_else(|| Store::open(&location, None, Versions::Current).unwrap());
        let keys = Keys::parse(&Keys::new_line().unwrap()).unwrap();
        let backup = Backup::new(store, "features".parse().unwrap(), keys);
        let source = Recorded::source(&primary, &standby).await;
        let recorder = Recorder::start(backup.clone(), Options::default(), source);
        let recorded = Recorded { recorder, backup, kind, primary, standby, directory };
        recorded.base_after(0).await;
        recorded.latest().await;
        recorded
    }

    pub async fn source(primary: &Server, standby: &Server) -> Source {
        Source {
            epoch: Epoch(1),
            replid: primary.inner.replication().await.unwrap().replid,
            lineages: vec![],
            primary: Some(Standby::plain("east-a".parse().unwrap(), primary.inner.address())),
            standbys: vec![Standby::plain("north-a".parse().unwrap(), standby.inner.address())],
        }
    }

    /// Takes a base with all that was written.
    pub async fn base(&self) {
        self.primary.run("SET barrier 1; DEL barrier; WAIT 1 0").await;
        let count = self.backup.catalogue().await.unwrap().bases().len();
        self.recorder.take_base();
        self.base_after(count).await;
    }

    /// Waits until the store has all that was written.
    pub async fn latest(&self) -> Recipe {
        let offset = self.primary.inner.replication().await.unwrap().offset_bytes;
        self.primary.run("MULTI; SET primacy:restore:barrier 1; DEL primacy:restore:barrier; EXEC").await;
        let stored = wait_for("the backup", PATIENCE, async || {
            let recipe = Recipe::find(&self.backup, &Moment::Latest).await?;
            ensure!(recipe.plan.point.position.offset_bytes > offset, "{:?}", self.recorder.status());
            Ok(recipe)
        });
        stored.await.unwrap()
    }

    pub async fn before(&self, command: &str) -> Recipe {
        self.latest().await;
        Recipe::find(&self.backup, &Moment::Before(command.to_owned(), None, None)).await.unwrap()
    }

    pub fn scratch(&self) -> Scratch {
        // The path is too long for a socket.
        let directory = self.directory.path().join("scratch".repeat(20));
        Scratch::Program { program: self.kind.program(), arguments: vec![], directory }
    }

    pub fn copying(&self) -> IntoOptions {
        IntoOptions { always_copies: true, scratch: self.scratch(), ..IntoOptions::default() }
    }

    /// A server that was fed, one that got copies, and one that loaded files.
    pub async fn in_all_ways(&self, recipe: &Recipe) -> [Server; 3] {
        let (fed, copied) = (self.kind.server(&[]).await, self.kind.server(&[]).await);
        fed.restore(recipe, &IntoOptions::default()).await.unwrap();
        copied.restore(recipe, &self.copying()).await.unwrap();
        [fed, copied, self.kind.server_of_files(recipe, "").await.unwrap()]
    }

    async fn base_after(&self, count: usize) {
        let taken = wait_for("a base", PATIENCE, async || {
            ensure!(self.backup.catalogue().await?.bases().len() > count, "{:?}", self.recorder.status());
            Ok(())
        });
        taken.await.unwrap();
    }
}

fn shown(value: &Value) -> String {
    match value {
        Value::Status(bytes) | Value::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Value::Error(bytes) => format!("error:{}", String::from_utf8_lossy(bytes)),
        Value::Number(number) => number.to_string(),
        Value::Array(items) => items.iter().map(shown).collect::<Vec<_>>().join(" "),
        _ => "nil".to_owned(),
    }
}
