//! Rewind: a member that has diverged gets the primary's data and history without a full copy (ADR 0124).
//!
//! The problem: Redis cannot take back a byte of its stream. The idea: the member becomes the replica of this node, under an
//! id that no other server has. Its own backlog names the keys that it has changed after the fork. It reads the primary's
//! stream without the commands that touch these keys, and then their values. Once data, offset and backlog are those of a real
//! standby, it gets the real id. So a rewind that stops anywhere ends in a full copy.
//!
//! `machine.rs` decides, and this file carries its requests out.

mod batch;
mod commands;
mod facts;
mod forger;
mod machine;

use super::settings::Commands;
use super::{ActionExecutor, Attempt, Fault, MemberReach, read_tail, upstream};
use crate::link::{Link, Resync, Session, log_in};
use crate::{Access, Tail, TailAccess, TailOffer, TailServer};
use bytes::Bytes;
use futures::StreamExt;
use futures::future::{BoxFuture, join, ready};
use futures::stream::BoxStream;
use machine::{CHANNEL, Request, Rewinder};
use primacy_core::{Action, Address, Position, REWIND_USER, Rewind, RewindEnd, RewindOrder};
use primacy_runtime::{now, random_u64, sleep, timeout, yield_now};
use redis::{Pipeline, Value};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

/// How long a server may take for a reply, and the member for progress.
const PATIENCE: Duration = Duration::from_secs(5);
/// How long the next part of the stream may take. It may come from a store.
const STREAM_WITHIN: Duration = Duration::from_secs(30);
const POLL_PAUSE: Duration = Duration::from_millis(2);
/// The member may be this far behind the output.
const AHEAD_BYTES_MAX: u64 = 8 << 20;
const FAILOVER: &str = "a change of the primary began meanwhile";
/// The rights of the rewind's user. It can change no key.
const RIGHTS: &str = "reset on %R~* +auth +ping +client|setname +info +select +multi +exec +dump +pexpiretime \
                      +memory|usage +function|list +spublish +config|get +config|set";

/// What a node brings to a rewind.
pub struct RewindFeed<'a> {
    /// The server from which the member reads.
    pub tails: &'a TailServer,
    /// Where the member reaches that server.
    pub address: Address,
    /// The login of the member.
    pub access: TailAccess,
}

type Chunks<'a> = BoxStream<'a, Result<Bytes, String>>;

/// One rewind that runs.
struct Run<'a> {
    executor: &'a ActionExecutor,
    action: &'a Action,
    order: &'a RewindOrder,
    feed: RewindFeed<'a>,
    id: &'a str,
    /// What the member reads, once it is attached.
    offered: Option<(Tail, TailOffer)>,
    /// How far the member has read that.
    read_bytes: u64,
}

impl ActionExecutor {
    /// Rewinds the member of the action, which must be a replica without a link. Afterwards it still points at this node.
    /// `stream` is that of the primary after the fork. Its first chunk may be empty, and shows that the stream is there.
    ///
    /// # Errors
    /// A server cannot be reached or refuses a login, or the stream is not there. The member is unchanged then, so the caller may try again.
    pub fn rewind<'a>(
        &'a self,
        action: &'a Action,
        order: &'a RewindOrder,
        feed: RewindFeed<'a>,
        mut stream: Chunks<'a>,
    ) -> BoxFuture<'a, Result<RewindEnd, String>> {
        Box::pin(async move {
            let member = self.links.link(&action.group, &action.member, &action.address);
            let primary = self.links.link(&action.group, &order.primary, &order.primary_address);
            let id = format!("{}{:016x}{:08x}", Rewind::ID_PREFIX, random_u64(), random_u64() as u32);
            let mut run = Run { executor: self, action, order, feed, id: &id, offered: None, read_bytes: 0 };
            let end = async {
                run.close_other_connections().await?;
                let (sessions, first) =
                    join(join(log_in_anew(&member), log_in_anew(&primary)), next_chunk(&mut stream)).await;
                let sessions = (sessions.0?, sessions.1?);
                // A witness that has lost its primary goes on sending empty chunks.
                let rest = stream.filter(|chunk| ready(!chunk.as_ref().is_ok_and(Bytes::is_empty))).boxed();
                Ok(run.run(&member, sessions, &first?, rest).await.unwrap_or_else(RewindEnd::GivenUp))
            }
            .await;
            // A user that stays is switched off.
            let delete = ["ACL", "DELUSER", REWIND_USER];
            let _ = join(control(&member, &delete), control(&primary, &delete)).await;
            end
        })
    }
}

impl Run<'_> {
    async fn run(
        &mut self,
        member_link: &Link,
        (member, primary): (Session, Session),
        first: &[u8],
        mut stream: Chunks<'_>,
    ) -> Result<RewindEnd, String> {
        let (mut rewinder, mut dropped) = (Rewinder::new(self.order, self.id), None);
        rewinder.read(first)?;
        loop {
            self.attempt().permitted().map_err(|_| FAILOVER)?;
            self.send(&rewinder.take_output()).await?;
            let request = rewinder.request();
            // The reader holds on to the member's backlog.
            dropped.take_if(|_| !matches!(request, Request::Dropped));
            match request {
                Request::Member(pipeline) => {
                    if let Some((tail, _)) = &self.offered {
                        self.until(self.id, |at| at.applied_bytes >= tail.end()).await?;
                    }
                    rewinder.answer(&ask(&member, &pipeline, "the member").await?)?;
                }
                Request::Primary(pipeline) => {
                    rewinder.answer(&ask(&primary, &pipeline, "the primary").await?)?;
                }
                Request::Attach(offset_bytes) => {
                    self.attach(offset_bytes).await?;
                    let from = Position { replid: self.order.diverged.clone(), ..self.order.fork };
                    dropped = Some(Resync::continuing(member_link, &from, PATIENCE).await?);
                    rewinder.answer(&[])?;
                }
                Request::Dropped => {
                    let chunk = dropped.as_mut().ok_or("its backlog is not open")?.chunk();
                    let chunk = timeout(PATIENCE, chunk).await.ok().flatten();
                    rewinder.read_dropped(&chunk.ok_or("it did not send the writes that must be undone")?)?;
                }
                Request::Stream => rewinder.read(&next_chunk(&mut stream).await?)?,
                Request::Finish(end) => return self.continue_as(&self.order.replid).await.map(|()| end),
            }
        }
    }

    fn attempt(&self) -> Attempt<'_> {
        self.executor.attempt(self.action, PATIENCE)
    }

    /// An order that a node has sent into a cut can arrive seconds after it, and would point the member elsewhere. So the
    /// member closes all other connections of the nodes.
    async fn close_other_connections(&self) -> Result<(), String> {
        let (attempt, mut close) = (self.attempt(), Commands::default());
        attempt.close_others(close.ping());
        attempt.exchange(&close).await.map(drop).map_err(|fault| failed_request("the member", &fault.what))
    }

    /// A replica serves its backlog only while it has a link. This one brings no byte, and only a member at this very position gets it.
    async fn attach(&mut self, offset_bytes: u64) -> Result<(), String> {
        let RewindFeed { tails, address, access } = &self.feed;
        let data = Position { replid: self.order.diverged.clone(), offset_bytes };
        // This node may have been frozen, and the member may be a standby again.
        if self.reach().await?.position.replid != data.replid {
            return Err("it has read another stream meanwhile".to_owned());
        }
        let tail = Tail::new(data.replid.clone(), offset_bytes, 1);
        let offer = tails.offer_to_standby(&self.action.group, tail.clone(), access.clone(), data);
        self.offered = Some((tail, offer.ok_or("its node serves another stream of the group")?));
        let (attempt, mut point) = (self.executor.attempt(self.action, PATIENCE), Commands::default());
        // A standby that still follows the member would take the forged bytes. A promotion admits it again.
        for other in self.order.members.iter().filter(|other| **other != self.action.member) {
            point.add(&["ACL", "SETUSER", &attempt.link.replication_user(other), "off"]);
        }
        upstream::read_tail(&attempt, address, &mut point);
        let answers = point.answers(read_tail::redirect(&attempt, point.pipeline()).await.map_err(reason)?);
        answers.all_accepted("ACL").and(answers.all_accepted("REPLICAOF")).map_err(reason)?;
        self.read_bytes =
            self.until(&self.order.diverged, |at| at.upstream_port == Some(address.port)).await?;
        Ok(())
    }

    async fn send(&mut self, output: &[u8]) -> Result<(), String> {
        if !output.is_empty() {
            self.continue_as(self.id).await?;
        }
        let Some((tail, _)) = &self.offered else { return Ok(()) };
        for part in output.chunks(AHEAD_BYTES_MAX as usize / 4) {
            let needed = (tail.end() + part.len() as u64).saturating_sub(AHEAD_BYTES_MAX);
            if self.read_bytes < needed {
                self.read_bytes = self.until(self.id, |at| at.position.offset_bytes >= needed).await?;
            }
            tail.append(tail.end(), part).map_err(|gap| gap.to_string())?;
        }
        Ok(())
    }

    /// Gives the member this replication id, at the end of what it was sent. It connects again at once when its offer is replaced.
    async fn continue_as(&mut self, replid: &str) -> Result<(), String> {
        let Some((tail, offer)) = self.offered.as_mut().filter(|(tail, _)| tail.replid() != replid) else {
            return Ok(());
        };
        let end = Position { replid: tail.replid(), offset_bytes: tail.end() };
        *tail = Tail::new(replid.to_owned(), end.offset_bytes, 2 * AHEAD_BYTES_MAX);
        offer.replace(tail.clone(), end);
        self.until(replid, |_| true).await.map(drop)
    }

    async fn reach(&self) -> Result<MemberReach, String> {
        self.executor.reach(self.action, PATIENCE).await.map_err(|error| failed_request("the member", &error))
    }

    /// Waits until the member has this replication id and has come far enough, as long as it makes progress. Returns how far
    /// it has read.
    async fn until(&self, replid: &str, is_enough: impl Fn(&MemberReach) -> bool) -> Result<u64, String> {
        let (mut read_bytes, mut advanced_at) = (0, now());
        loop {
            let at = self.reach().await?;
            if at.position.offset_bytes > read_bytes {
                (read_bytes, advanced_at) = (at.position.offset_bytes, now());
            }
            if at.position.replid == replid && is_enough(&at) {
                return Ok(read_bytes);
            }
            if self.offered.as_ref().is_some_and(|(_, offer)| !offer.stands()) {
                return Err(FAILOVER.to_owned());
            }
            if now().since(advanced_at) > PATIENCE {
                return Err(format!("it does not read from its node at {}", self.feed.address));
            }
            sleep(POLL_PAUSE).await;
        }
    }
}

async fn next_chunk(stream: &mut Chunks<'_>) -> Result<Bytes, String> {
    // The thread may also serve a gate.
    yield_now().await;
    timeout(STREAM_WITHIN, stream.next())
        .await
        .ok()
        .flatten()
        .ok_or("the stream of the primary did not arrive")?
}

/// A connection that may read keys, which the user of the nodes may not.
async fn log_in_anew(link: &Link) -> Result<Session, String> {
    let own = link.access();
    own.own_user().ok_or("the servers lack the users that `primacy redis-conf` prints")?;
    let password = format!("{:016x}{:016x}", random_u64(), random_u64());
    let rules = format!("ACL SETUSER {REWIND_USER} {RIGHTS} &{CHANNEL} >{password}");
    // A refusal may quote the password.
    let created = control(link, &rules.split(' ').collect::<Vec<_>>()).await?;
    facts::all_accepted(&created).map_err(|_| {
        format!("{} has refused the user {REWIND_USER}, as a server before Redis 7.0 does", link.member())
    })?;
    let access = Access {
        username: Some(REWIND_USER.to_owned()),
        password: Some(password.into()),
        tls: own.tls.clone(),
    };
    let session = log_in(link.address(), &access, REWIND_USER, PATIENCE)
        .await
        .map_err(|error| format!("{}: {error}", link.member()))?;
    // This connection goes on. If the node dies, the user stays until the next rewind, but no one can log in.
    facts::all_accepted(&control(link, &["ACL", "SETUSER", REWIND_USER, "off"]).await?)?;
    Ok(session)
}

async fn control(link: &Link, words: &[&str]) -> Result<Vec<Value>, String> {
    let (mut commands, deadline) = (Commands::default(), now().after(PATIENCE));
    let pipeline = commands.add(words).pipeline();
    let send = |session: Arc<Session>| async move { Ok(session.ask_until(pipeline, deadline).await?) };
    link.repeat_if_closed(deadline, send)
        .await
        .map_err(|fault: Fault| failed_request(link.member(), &fault.what))
}

async fn ask(session: &Session, pipeline: &Pipeline, server: &str) -> Result<Vec<Value>, String> {
    session.ask_until(pipeline, now().after(PATIENCE)).await.map_err(|error| failed_request(server, &error))
}

fn failed_request(server: impl Display, why: &impl Display) -> String {
    format!("a request to {server} has failed: {why}")
}

fn reason(fault: Fault) -> String {
    fault.what
}
