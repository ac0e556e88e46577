//! Sends pipelines of writes, transactions and scripts to one gate. After a timeout it goes on with a new connection.

use std::time::Duration;

use anyhow::Result;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::time::{Instant, timeout_at};

use super::{Application, failure, integer};
use crate::calls::{JOURNAL, Outcome, QUEUE, Request, WriteKind};
use crate::history::encode;

/// The first ends several times in a failover. The last outlasts a switchover.
const TIMEOUTS_MS: [u64; 4] = [500, 500, 500, 2_000];
/// The share of the pipelines after which the client closes at once.
const UNAWAITED_SHARE: f64 = 0.05;
const PIPELINE_MAX: usize = 5;
const PAUSE_MS_MAX: u64 = 120;
/// Errors of an application that look like the refusals of a server.
const OWN_ERRORS: [&str; 3] = [
    "REDIRECT h:1",
    "NOREPLICAS Not enough good replicas to write.",
    "READONLY You can't write against a read only replica.",
];

const ENTRY: &str =
    "local entry = ARGV[1] .. '@' .. redis.call('INFO', 'replication'):match('master_replid:(%x+)')";
const CALL: &str = "return redis.call('RPUSH', KEYS[1], entry)";
const PCALL: &str = "local length = redis.pcall('RPUSH', KEYS[1], entry) \
    if type(length) == 'table' then return {'pcall', length.err} end \
    return ARGV[2] == '' and length or redis.error_reply(ARGV[2])";

pub(super) async fn run(client: &mut Application) -> Result<()> {
    let mut session = client.connect(client.site).await?;
    loop {
        let (mut text, mut calls) = (String::new(), Vec::new());
        for kind in pipeline(&mut client.rng) {
            let call = client.begin(&mut session, Request::Write(kind));
            let commands = commands(kind, &call.to_string());
            text += &commands.concat();
            calls.push((call, kind, commands.len()));
        }
        session.connection.send(&text).await?;
        if client.rng.random_bool(UNAWAITED_SHARE) {
            return Ok(());
        }
        let timeout_ms = TIMEOUTS_MS[client.rng.random_range(0..TIMEOUTS_MS.len())];
        let deadline = Instant::now() + Duration::from_millis(timeout_ms);
        for (call, kind, replies) in calls {
            let mut last = Vec::new();
            for _ in 0..replies {
                let Ok(reply) = timeout_at(deadline, session.connection.receive()).await else {
                    return Ok(());
                };
                last = reply?;
            }
            client.end(call, success(kind, &last).unwrap_or_else(|| failure(&last)));
        }
        client.pause(PAUSE_MS_MAX).await;
    }
}

fn pipeline(rng: &mut SmallRng) -> Vec<WriteKind> {
    let length = if rng.random_bool(0.3) { rng.random_range(2..=PIPELINE_MAX) } else { 1 };
    let kind = |_| match rng.random_range(0..100) {
        0..30 => WriteKind::Plain,
        30..45 => WriteKind::Transaction,
        45..53 => WriteKind::Enqueue,
        53..70 => WriteKind::Script,
        70..97 => WriteKind::PcallScript,
        _ => WriteKind::FailingScript(OWN_ERRORS[rng.random_range(0..OWN_ERRORS.len())]),
    };
    (0..length).map(kind).collect()
}

fn commands(kind: WriteKind, number: &str) -> Vec<String> {
    let push = |key| encode(&["RPUSH", key, number]);
    let transaction = |key| vec![encode(&["MULTI"]), push(key), push(JOURNAL), encode(&["EXEC"])];
    let script =
        |body, error| vec![encode(&["EVAL", &format!("{ENTRY} {body}"), "1", JOURNAL, number, error])];
    match kind {
        WriteKind::Plain => vec![push(JOURNAL)],
        WriteKind::Transaction => transaction(JOURNAL),
        WriteKind::Enqueue => transaction(QUEUE),
        WriteKind::Script => script(CALL, ""),
        WriteKind::PcallScript => script(PCALL, ""),
        WriteKind::FailingScript(error) => script(PCALL, error),
    }
}

fn success(kind: WriteKind, words: &[String]) -> Option<Outcome> {
    match (kind, words) {
        (WriteKind::Plain | WriteKind::Script | WriteKind::PcallScript, [length])
        | (WriteKind::Transaction | WriteKind::Enqueue, [_, length]) => {
            Some(Outcome::Written(Some(integer(length)?)))
        }
        (WriteKind::PcallScript | WriteKind::FailingScript(_), [tag, error]) if tag == "pcall" => {
            Some(Outcome::PcallFailed(error.clone()))
        }
        (WriteKind::FailingScript(own), [error]) => {
            (error.strip_prefix('-')? == own).then_some(Outcome::Written(None))
        }
        _ => None,
    }
}
