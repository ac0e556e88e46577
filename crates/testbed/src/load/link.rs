//! A client's connections to the members, and what a failed write proves about a member.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use redis::aio::MultiplexedConnection;
use redis::{Cmd, RedisError};

use super::{RunId, Target};
use crate::redis_address::{Credentials, RedisAddress};
use crate::redis_server::info_fields;

/// Why a write was not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// The member answered with an error, refused the connection or closed it.
    Refused,
    /// There was no answer: the member may be frozen, cut off or slow, and may still execute the write.
    Silent,
}

/// When a write was sent and acknowledged, and the run id of the process that acknowledged it.
pub(super) struct WriteReceipt<'a> {
    pub(super) sent: Instant,
    pub(super) at: Instant,
    pub(super) run_id: &'a str,
}

struct OpenConnection {
    connection: MultiplexedConnection,
    run_id: String,
}

/// The open connections of one client.
pub(super) struct Links {
    open: BTreeMap<String, OpenConnection>,
    credentials: Option<Credentials>,
    connect_timeout: Duration,
    response_timeout: Duration,
    through_gate: Option<RunId>,
}

impl Links {
    pub(super) fn new(
        credentials: Option<Credentials>,
        connect_timeout: Duration,
        response_timeout: Duration,
    ) -> Self {
        Self { open: BTreeMap::new(), credentials, connect_timeout, response_timeout, through_gate: None }
    }

    /// See [`super::LoadOptions::through_gate`].
    pub(super) fn through_gate(self, through_gate: Option<RunId>) -> Self {
        Self { through_gate, ..self }
    }

    /// Sends one command and waits for the answer.
    pub(super) async fn write(
        &mut self,
        target: &Target,
        command: &Cmd,
    ) -> Result<WriteReceipt<'_>, (Failure, String)> {
        match self.try_write(target, command).await {
            Ok((sent, at)) => {
                let run_id = self.open.get(&target.address).map_or("", |open| &open.run_id);
                Ok(WriteReceipt { sent, at, run_id })
            }
            Err(error) => {
                // After an error reply the connection still works.
                if error.code().is_none() {
                    self.open.remove(&target.address);
                }
                Err((failure_of(&error), format!("{}: {error}", target.member)))
            }
        }
    }

    async fn try_write(&mut self, target: &Target, command: &Cmd) -> Result<(Instant, Instant), RedisError> {
        if !self.open.contains_key(&target.address) {
            let open = self.open(&target.address).await?;
            self.open.insert(target.address.clone(), open);
        }
        let Some(open) = self.open.get_mut(&target.address) else {
            return Err(std::io::Error::from(std::io::ErrorKind::NotConnected).into());
        };
        let sent = Instant::now();
        if let Some(run_id) = self.through_gate {
            let (section, field) = match run_id {
                RunId::Process => ("server", "run_id"),
                RunId::Lineage => ("replication", "master_replid"),
            };
            // One process executes all of a transaction.
            let mut both = redis::pipe();
            both.atomic().add_command(command.clone()).ignore().cmd("INFO").arg(section);
            let (info,): (String,) = both.query_async(&mut open.connection).await?;
            open.run_id = info_fields(&info).remove(field).unwrap_or_default();
        } else {
            command.query_async::<()>(&mut open.connection).await?;
        }
        Ok((sent, Instant::now()))
    }

    async fn open(&self, address: &str) -> Result<OpenConnection, RedisError> {
        let address = RedisAddress { address: address.to_owned(), credentials: self.credentials.clone() };
        let mut connection = address.connect_within(self.connect_timeout, self.response_timeout).await?;
        if self.through_gate.is_some() {
            // Each record asks for the run id.
            return Ok(OpenConnection { connection, run_id: String::new() });
        }
        let info = redis::cmd("INFO").arg("server").query_async::<String>(&mut connection).await;
        let run_id = match info {
            Ok(info) => info_fields(&info).remove("run_id").unwrap_or_default(),
            // A user without the right to run INFO may still write.
            Err(error) if error.code().is_some() => String::new(),
            Err(error) => return Err(error),
        };
        Ok(OpenConnection { connection, run_id })
    }
}

fn failure_of(error: &RedisError) -> Failure {
    // This must come first: a connection that timed out is also reported as an I/O error.
    if error.is_timeout() {
        Failure::Silent
    } else if error.code().is_some() || error.is_connection_refusal() || error.is_connection_dropped() {
        Failure::Refused
    } else {
        Failure::Silent
    }
}
