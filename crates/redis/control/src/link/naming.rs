//! Members whose addresses are names: see [`primacy_core::servers::address_book`].
//!
//! The problem: the last IP address of a name may belong to another server by now, which accepts the same login. The idea:
//! each server announces its own name. A node asks for it before it probes the server, acts on it or passes its address on.

use super::{DialError, Link, Session};
use crate::link::reply;
use parking_lot::Mutex;
use primacy_core::servers::address_book::AddressBook;
use primacy_core::view::MemberRole;
use primacy_core::{Address, GroupName, MemberName};
use primacy_runtime::{names, now};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The place of a link in the address book.
#[derive(Debug)]
pub(super) struct Naming {
    pub(super) book: Arc<Mutex<AddressBook>>,
    pub(super) group: GroupName,
    pub(super) member: MemberName,
    /// Whether a server on this link has announced the member's name. One that an operator has set up may never do so.
    pub(super) was_announced: AtomicBool,
}

impl Link {
    /// What this member is told for `source`. Only the password of its group keeps a standby from copying another server
    /// that takes an IP address over. So without Primacy's users it is told the name.
    pub(crate) fn source_for(&self, source: &Address) -> Address {
        let Naming { book, group, member, .. } = &self.naming;
        let ip = self.access().own_user().and_then(|_| book.lock().ip_for(group, member, source));
        Address { host: ip.map_or_else(|| source.host.clone(), |ip| ip.to_string()), ..*source }
    }

    /// Whether the role that this member reports has a name where it would be told an IP address.
    pub(crate) fn follows_name(&self, reported: &MemberRole) -> bool {
        let MemberRole::Replica { host, port, .. } = reported else { return false };
        let source = Address { host: host.clone(), port: *port, tls: false };
        source.ip().is_none() && self.source_for(&source) != source
    }

    /// Replaces the IP address in the role that this member reports by the host in groups.toml.
    pub(crate) fn name_source(&self, role: &mut MemberRole) {
        let Naming { book, group, member, .. } = &self.naming;
        let in_shard = self.shards.lock().source_of(group, member, role).map(|source| source.address.clone());
        let source = in_shard.or_else(|| book.lock().source_of(group, member, role).cloned());
        if let (Some(source), MemberRole::Replica { host, port, .. }) = (source, role) {
            (*host, *port) = (source.host, source.port);
        }
    }

    /// Refuses a new session that leads to another server, or notes the member's IP address.
    pub(super) async fn identify(&self, session: &Session, within: Duration) -> Result<(), DialError> {
        let (Address { host, port, .. }, mut question) = (&self.address, redis::pipe());
        let Some(ip) = names::reached(host, *port) else { return Ok(()) };
        question.cmd("CONFIG").arg("GET").arg("replica-announce-ip");
        let answers = session.ask_until(&question, now().after(within)).await;
        let answers = answers.map_err(|error| DialError::Unreachable(error.to_string()))?;
        let announced = answers.first().and_then(reply::setting).unwrap_or_default();
        let mut book = self.naming.book.lock();
        let is_stranger = || self.naming.was_announced.load(Ordering::Relaxed) && !names::is_current(host);
        let is_other_member = || book.members().any(|other| other.host == announced && other.port == *port);
        if announced == host {
            self.naming.was_announced.store(true, Ordering::Relaxed);
        } else if !announced.is_empty() && (is_other_member() || is_stranger()) {
            names::forget(host, ip);
            book.own.ips.remove(&self.address.authority());
            return Err(DialError::Unreachable(format!(
                "the server at {ip} is {announced}, by its replica-announce-ip"
            )));
        }
        book.note_reached(&self.address, ip);
        Ok(())
    }
}
