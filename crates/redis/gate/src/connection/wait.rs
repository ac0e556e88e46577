//! Makes `WAIT` count the writes of a client that took a shared link, or a former one.
//!
//! It counts from the last command of its connection; from Redis 7.2 on, from the last one that was replicated. So the gate
//! sends a message first. A cluster replicates no messages, and gets an empty write. So does a user who may not publish.
//! If the user may send neither, the client goes on, and only a request that names `WAIT` closes its connection. A primary
//! that stays fenced refuses the empty write, which closes the connection too.

use super::held::Hold;
use super::links::Writes;
use super::{Connection, LOOK_EVERY, Life, share};
use crate::commands::{Class, Kind, Verb};
use crate::defect::Defect;
use crate::reply::Outcome;
use crate::request::{Origin, Request};
use crate::rights::Right;
use primacy_redis::EMPTY_WRITE;
use primacy_resp::command;

impl Connection {
    pub(super) fn right_to_replicate(&self) -> Right {
        if self.shared.replicates_messages() { Right::Publish } else { Right::EmptyWrite }
    }

    /// Returns whether the next waiting request, which has this class, may be sent.
    pub(super) fn prepare_wait(&mut self, class: Class) -> bool {
        let can_add = self.session.outlook.allows_probe() && !self.links.is_inside_request();
        // The next user may lack the right that let the writes of this one share.
        if class.is_login() && self.writes() == Writes::Shared && can_add {
            return self.count_writes();
        }
        // The gate can add nothing behind these.
        let opens = matches!(class.verb, Some(Verb::Multi | Verb::Prefix));
        if !(opens || may_wait(class)) || (self.writes() == Writes::Counted && class.verb != Some(Verb::Wait))
        {
            return true;
        }
        let mut waiting = self.client.waiting.iter().map(|next| next.class);
        if !self.awaits_empty_write()
            && !waiting.find(|it| may_wait(*it) || it.verb == Some(Verb::Exec)).is_none_or(may_wait)
        {
            return true;
        }
        self.sharer.writes_resume_at = self.turn.now.after(share::PAUSE);
        if can_add && !self.count_writes() {
            return false;
        }
        let misses = self.writes() == Writes::Shared
            && self.client.waiting.front().is_some_and(|next| may_hold_wait(&next.bytes));
        if misses && !self.awaits_message() {
            self.cut(Life::Closing);
        }
        !misses
    }

    /// Sends what makes `WAIT` count the earlier writes. Returns whether a request may follow before the reply.
    pub(super) fn count_writes(&mut self) -> bool {
        let writes = self.writes();
        if writes == Writes::Counted || self.awaits_empty_write() {
            return writes == Writes::Counted;
        }
        let (has_messages, is_shared) = (self.shared.replicates_messages(), writes == Writes::Shared);
        if !is_shared {
            self.send_own(Request::own(command(&["PING"]), Origin::Silent));
        }
        if has_messages && self.may_add(Right::Publish) {
            if !self.awaits_message() {
                self.send_own(Request::own(command(&["SPUBLISH", "primacy:wait", ""]), Origin::Message));
            }
        } else if (is_shared || !has_messages) && self.may_add(Right::EmptyWrite) {
            self.send_own(Request::own(command(&EMPTY_WRITE), Origin::EmptyWrite));
            return false;
        }
        if !is_shared {
            self.note_counted();
        }
        true
    }

    /// Takes the reply that was just read, to the message or the empty write that needs `right`.
    pub(super) fn take_count(&mut self, request: Request, right: Right) {
        let (refusal, reply) = (self.refusal(), self.replies.collected());
        if let Some(refusal) = refusal.filter(|refusal| self.hides(*refusal, &request)) {
            self.replies.replace_collected(&[]);
            self.replies.hold(Some(request), Outcome::Failed, Hold::Refused(refusal), self.turn.now);
        } else if refusal.is_some() {
            self.cut(Life::Closing);
        } else if self.writes() == Writes::Shared && reply.starts_with(b"-BUSY ") {
            // The script of another client keeps the server busy, so the gate tries again.
            if let Some(open) = self.links.open_mut() {
                open.resumes_at = self.turn.now.after(LOOK_EVERY);
            }
        } else if self.writes() == Writes::Shared && reply.starts_with(b"-") {
            // The user has lost the right, or the memory of the server is full.
            self.identity.rights.withdraw(right);
        } else {
            self.note_counted();
        }
    }

    /// Only a probe may follow it.
    fn awaits_empty_write(&self) -> bool {
        self.sent.iter().rev().take(2).any(|request| request.origin == Origin::EmptyWrite)
    }

    fn awaits_message(&self) -> bool {
        self.sent.iter().any(|request| request.origin == Origin::Message)
    }

    fn writes(&self) -> Writes {
        self.links.open().map_or(Writes::Counted, |open| open.writes)
    }

    fn note_counted(&mut self) {
        if let Some(open) = self.links.open_mut() {
            open.writes = Writes::Counted;
        }
    }
}

/// In Valkey the `WAIT` of a script counts the writes of its caller.
fn may_wait(class: Class) -> bool {
    class.verb == Some(Verb::Wait)
        || class.kind == Kind::Raw
        || (class.is_opaque && !Defect::ScriptMissesSharedWrites.is_on())
}

/// Whether these bytes have the name of `WAIT`, or end with its beginning.
fn may_hold_wait(bytes: &[u8]) -> bool {
    (0..bytes.len()).any(|at| bytes[at..].iter().zip(b"wait").all(|(byte, of)| byte.eq_ignore_ascii_case(of)))
}
