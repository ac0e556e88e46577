//! Keeps a script from reporting success while the fence refuses its writes (ADR 0084).
//!
//! A fenced server runs a script without flags, and `redis.pcall` lets that ignore each refusal. So the gate puts such a script
//! between two empty ones with flags, which a fenced server refuses. If either is refused, the outcome is unknown.

use super::Connection;
use super::held::{Held, Hold};
use crate::commands::{Kind, Verb};
use crate::defect::Defect;
use crate::reply::{Outcome, Refusal};
use crate::request::{Origin, Part, Request, words};
use crate::rights::Right;
use crate::scripts::{self, ScriptUse};
use primacy_resp::command;

/// It counts as a write, but a full memory does not refuse it.
const EMPTY_SCRIPT: &str = "#!lua flags=allow-oom\nreturn 1";

impl Connection {
    /// Whether the request needs the checks, and its user may run them. The gate does not keep the scripts of a transaction.
    pub(super) fn needs_fence_checks(&self, request: &Request) -> bool {
        let is_queued = self.session.outlook.transaction.is_some();
        let may_catch_errors = || match request.class.verb {
            Some(Verb::Exec) => is_queued,
            _ if is_queued => false,
            Some(Verb::Eval) => words(&request.bytes).nth(1).is_none_or(scripts::catches_errors),
            Some(Verb::EvalSha) => match ScriptUse::of(request) {
                Some(ScriptUse::Call(hash)) => self.shared.scripts.lock().may_catch_errors(&hash),
                Some(ScriptUse::Load { .. } | ScriptUse::Flush) | None => true,
            },
            // The gate has not kept the text of a script that passes in pieces.
            None => request.part == Part::Final,
            Some(_) => false,
        };
        request.class.kind == Kind::Script
            && may_catch_errors()
            && self.may_add(Right::FenceCheck)
            && !Defect::TrustsScriptAtFence.is_on()
    }

    /// The check behind one script of a pipeline is also the one before the next.
    pub(super) fn check_fence(&mut self) {
        if self.sent.back().is_none_or(|last| last.origin != Origin::FenceCheck) {
            let mut check = Request::own(command(&["EVAL", EMPTY_SCRIPT, "0"]), Origin::FenceCheck);
            // The search for direct clients compares the server's count of scripts with that of the gates.
            check.class.is_counted = true;
            self.send_own(check);
        }
    }

    pub(super) fn take_fence_check(&mut self) {
        let is_fenced = self.refusal() == Some(Refusal::Fenced);
        if let Some(open) = self.links.open_mut() {
            open.is_fenced = is_fenced;
        }
        let is_in_doubt = |held: &&mut Held| {
            held.hold == Hold::Probed
                && held.outcome != Outcome::Failed
                && held.request.as_ref().is_some_and(|request| request.may_hide_refusal)
        };
        let last = self.replies.held.iter_mut().rfind(|held| held.request.is_some());
        if let Some(script) = last.filter(|_| is_fenced).filter(is_in_doubt) {
            script.hold = Hold::Unknown;
        }
    }

    /// Whether this reply follows a refused check, and may hide a refusal.
    pub(super) fn has_met_fence(&mut self, request: &Request, outcome: Outcome) -> bool {
        let was_fenced = self.links.open_mut().is_some_and(|open| std::mem::take(&mut open.is_fenced));
        was_fenced && request.may_hide_refusal && outcome != Outcome::Failed
    }
}
