//! The client's end of a connection: it writes requests, pairs the replies with them, and records what it was told.

use super::driver;
use super::executor::{has_come, ms, now, one_in, spawn, trace, until, up_to};
use super::group::{Group, Scenario};
use super::history::{Action, Answer, Dialogue, History, Scan, number};
use super::invariants::ensure;
use super::network::{NEAR, Path, Socket, WINDOW_BYTES};
use super::node::Node;
use crate::reply::find;
use primacy_core::Moment;
use primacy_resp::{Decoder, Limits, Protocol, Value, command};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

const LIMITS: Limits = Limits { protocol: Protocol::Resp3, ..Limits::REPLIES };
/// Longer than a blocking command, and shorter than the timers that would hide a lost wake-up.
const ANSWERS_WITHIN: Duration = ms(2_000);

/// The reply that a request must get.
#[derive(Debug)]
pub(super) enum Expected {
    Exactly(Value),
    Hello,
    Id,
    Subscribed,
    Queued,
    Receipt(usize),
    Receipts(Vec<usize>),
}

pub(super) struct Client {
    pub(super) dialogue: usize,
    pub(super) unsent: Vec<u8>,
    pub(super) is_closed: bool,

    group: Rc<Group>,
    socket: Socket,
    decoder: Decoder,
    expected: VecDeque<Expected>,
    /// When a slow reader reads on.
    reads_at: Option<Moment>,
    active_at: Moment,
    /// The request of its last reply.
    answered: Option<Expected>,
}

impl Client {
    pub(super) fn connect(client: usize, node: &Rc<Node>) -> Client {
        let (group, is_slow) = (node.group.clone(), one_in(6));
        let dialogue = group.history.borrow().dialogues.len();
        trace!("d{dialogue} is of client {client} at node {}", node.site);
        group.history.borrow_mut().dialogues.push(Dialogue {
            client,
            site: node.site,
            options: node.shared.options.clone(),
            shown_id: None,
            left_at: None,
            end_read_at: None,
            subscribed_at: None,
            messages: Vec::new(),
            has_stayed: false,
        });
        let is_narrow = is_slow && group.scenario != Scenario::FullMemory;
        let (socket, far) = Path::new(NEAR).connect(if is_narrow { 50 } else { WINDOW_BYTES });
        spawn(driver::serve(node.clone(), dialogue, far));
        Client {
            dialogue,
            unsent: Vec::new(),
            is_closed: false,

            group,
            socket,
            decoder: Decoder::new(&LIMITS),
            expected: VecDeque::new(),
            reads_at: is_slow.then(now),
            active_at: now(),
            answered: None,
        }
    }

    pub(super) fn ask(&mut self, words: &[&str], expected: Expected) {
        self.unsent.extend(command(words));
        self.expected.push_back(expected);
        self.active_at = now();
    }

    /// Closes its sending side behind what the socket takes now.
    pub(super) fn finish(&mut self) {
        self.socket.write(&std::mem::take(&mut self.unsent));
        self.group.history.borrow_mut().dialogues[self.dialogue].left_at = Some(self.socket.finish());
    }

    pub(super) async fn await_replies(&mut self) {
        until(|| {
            self.exchange();
            if self.is_closed || self.expected.is_empty() {
                return true;
            }
            let since = self.group.healthy_since.get().unwrap_or(now()).max(self.active_at);
            let is_late = has_come(since.after(ANSWERS_WITHIN));
            ensure!(NothingHangs, !is_late, "d{} waits for {:?}", self.dialogue, self.expected[0]);
            false
        })
        .await;
    }

    /// Reads until no more messages come.
    pub(super) async fn await_last_message(&mut self) {
        self.active_at = now();
        until(|| {
            self.exchange();
            self.is_closed || has_come(self.active_at.after(ANSWERS_WITHIN))
        })
        .await;
        self.group.history.borrow_mut().dialogues[self.dialogue].has_stayed = !self.is_closed;
    }

    /// Writes and reads what is possible now.
    pub(super) fn exchange(&mut self) {
        self.unsent.drain(..self.socket.write(&self.unsent));
        while !self.is_closed
            && self.reads_at.is_none_or(has_come)
            && let Some(segment) = self.socket.read()
        {
            (self.is_closed, self.active_at) = (segment.bytes.is_empty(), now());
            self.reads_at = self
                .reads_at
                .filter(|_| self.group.ended_at.get().is_none())
                .map(|_| now().after(up_to(ms(200))));
            let (group, mut rest) = (self.group.clone(), &segment.bytes[..]);
            let history = &mut group.history.borrow_mut();
            if self.is_closed && !self.expects_end(history) {
                self.note_trouble("the end of its connection");
            }
            while !rest.is_empty() && !self.is_closed {
                let value = self.decoder.value(&mut rest);
                ensure!(RepliesBelong, value.is_ok(), "d{} gets {value:?}", self.dialogue);
                let Some(value) = value.unwrap() else { break };
                self.take(&value, history);
            }
        }
    }

    /// A server too ends a blocked client that has closed its side. A blocked subscriber cannot move.
    fn expects_end(&self, history: &History) -> bool {
        let dialogue = &history.dialogues[self.dialogue];
        let blocks =
            |it: &Expected| matches!(it, Expected::Receipt(id) if history.operations[*id].action.blocks());
        if dialogue.left_at.is_some() {
            self.expected.is_empty() || self.expected.iter().any(blocks)
        } else {
            let subscribes = dialogue.subscribed_at.is_some()
                || self.expected.iter().any(|it| matches!(it, Expected::Subscribed));
            subscribes && self.answered.iter().chain(&self.expected).any(blocks)
        }
    }

    fn take(&mut self, value: &Value, history: &mut History) {
        let dialogue = &mut history.dialogues[self.dialogue];
        if let Value::Array(items) | Value::Push(items) = value
            && let [Value::Bulk(sort), _, Value::Bulk(run)] = &items[..]
            && sort == b"message"
        {
            ensure!(
                RepliesBelong,
                dialogue.subscribed_at.is_some(),
                "d{} gets an early message",
                self.dialogue
            );
            return dialogue.messages.extend(number(run));
        }
        if matches!(value, Value::Array(items) | Value::Push(items) if items.first() == Some(&Value::text("sunsubscribe")))
        {
            self.is_closed = true;
            return self.note_trouble("the end of its subscription");
        }
        let names_server = matches!(value, Value::Error(error) if find(error, b"127.0.0.1").is_some());
        ensure!(ServersStayHidden, !names_server, "d{} is sent to a server", self.dialogue);
        let expected = self.expected.pop_front();
        let belongs = match (&expected, value) {
            (Some(Expected::Exactly(reply)), _) => reply == value,
            (Some(Expected::Hello), Value::Map(_)) => true,
            (Some(Expected::Id), Value::Number(id)) => {
                ensure!(
                    IdsNameOneClient,
                    dialogue.shown_id.get_or_insert(*id) == id,
                    "d{} has two ids",
                    self.dialogue
                );
                true
            }
            (Some(Expected::Subscribed), Value::Array(items) | Value::Push(items)) => {
                dialogue.subscribed_at.get_or_insert(now());
                items.first() == Some(&Value::text("subscribe"))
            }
            (Some(Expected::Queued), Value::Status(status)) => status == b"QUEUED",
            (Some(Expected::Queued), Value::Error(error)) => self.take_refusal(error),
            (Some(Expected::Receipt(id)), _) => self.take_answer(*id, value, history),
            (Some(Expected::Receipts(ids)), Value::Array(items)) => {
                ids.len() == items.len()
                    && ids.iter().zip(items).all(|(id, it)| self.take_answer(*id, it, history))
            }
            (Some(Expected::Receipts(ids)), Value::Error(_) | Value::Nil | Value::NilArray) => {
                for id in ids {
                    history.operations[*id].answer = Answer::NotRun;
                }
                self.take_answer(ids[0], value, history)
            }
            (_, _) => false,
        };
        ensure!(
            RepliesBelong,
            belongs,
            "d{} expects {expected:?}, and gets {:.200}",
            self.dialogue,
            format!("{value:?}")
        );
        self.answered = expected;
    }

    /// Returns whether the reply is one to this operation.
    fn take_answer(&self, id: usize, value: &Value, history: &mut History) -> bool {
        let operation = &mut history.operations[id];
        operation.answer = Answer::NotRun;
        let receipt = match (operation.action, value) {
            (action, Value::Nil | Value::NilArray) => {
                return action.blocks() || operation.watch.is_some();
            }
            (_, Value::Error(error)) if error.starts_with(b"MOVED") => return self.take_refusal(error),
            // A blocked subscriber cannot move.
            (Action::ReadStream, Value::Error(error))
                if history.dialogues[self.dialogue].subscribed_at.is_some() =>
            {
                return error.starts_with(b"UNBLOCKED");
            }
            (Action::Unblock { .. }, Value::Error(error)) => return error.starts_with(b"ERR"),
            (_, Value::Error(error)) => match error.rsplit(|byte| *byte == b':').next().and_then(number) {
                None => return self.take_refusal(error),
                receipt => receipt,
            },
            (Action::Scan(scan), Value::Array(items)) => continue_scan(id, scan, items, &mut history.scans),
            (_, Value::Bulk(receipt)) => number(receipt),
            (_, _) => None,
        };
        let Some(run) = receipt.filter(|run| history.runs[*run].operation == id) else { return false };
        operation.answer = Answer::Receipt { run, at: now() };
        true
    }

    fn take_refusal(&self, error: &[u8]) -> bool {
        let error = String::from_utf8_lossy(error);
        self.note_trouble(&error);
        ["NOREPLICAS", "READONLY", "EXECABORT", "UNBLOCKED", "MOVED 1 gate:11"]
            .iter()
            .any(|code| error.starts_with(code))
    }

    fn note_trouble(&self, what: &str) {
        ensure!(
            SwitchoverIsUnseen,
            self.group.scenario != Scenario::Switchovers,
            "d{} sees {what}",
            self.dialogue
        );
    }
}

/// Returns the receipt in the reply to `SCAN`.
fn continue_scan(id: usize, scan: Scan, reply: &[Value], scans: &mut Vec<Scan>) -> Option<usize> {
    let [Value::Bulk(cursor), Value::Array(keys)] = reply else { return None };
    let [Value::Bulk(key), Value::Bulk(receipt)] = &keys[..] else { return None };
    let scan = Scan { cursor: number(cursor)?, found: scan.found | 1 << number(key)? };
    ensure!(
        ScansAreComplete,
        scan.cursor > 0 || scan.found == u8::MAX,
        "#{id} ends with the keys {:08b}",
        scan.found
    );
    scans.extend((scan.cursor > 0).then_some(scan));
    number(receipt)
}
