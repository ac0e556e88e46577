//! What an application does: it sends pipelines, waits or gives up, and goes on over a new connection.

use super::client::{Client, Expected};
use super::executor::{below, ms, now, one_in, pick, sleep, timeout, until, up_to};
use super::group::{Group, Scenario, Setup};
use super::history::{Action, Answer, Login, Operation};
use super::node::Node;
use futures::future::select;
use primacy_resp::Value;
use std::pin::pin;
use std::rc::Rc;

/// What may also stand in a transaction.
const QUEUEABLE: [Action; 12] = {
    use Action::{Append, Call, FeignRefusal, Get, ModuleWrite, ProtectedCall, Publish, Push, Set};
    [Get, Get, Get, Set, Push, Append, Publish, Publish, Call, ProtectedCall, FeignRefusal, ModuleWrite]
};

struct Workload {
    group: Rc<Group>,
    client: Client,
    /// A connection keeps to a few of [`QUEUEABLE`]. With all of them, most faults would just close it.
    actions: Vec<Action>,
    /// Long requests can make the gate relay bytes. It then translates no cursor and no id.
    has_long_requests: bool,
    /// Whether the workload mostly sends what can share a link, and at a higher rate.
    is_plain: bool,
    login: Login,
    is_subscribed: bool,
    watch: Option<usize>,
    queued: Option<Vec<usize>>,
}

pub(super) async fn run(id: usize, group: Rc<Group>, nodes: Rc<[Rc<Node>]>) {
    let mut node = pick(&nodes);
    while group.ended_at.get().is_none() {
        let mut workload = Workload {
            group: group.clone(),
            client: Client::connect(id, &node),
            actions: (0..=below(4)).map(|_| pick(&QUEUEABLE)).collect(),
            has_long_requests: group.scenario == Scenario::FullMemory && one_in(2),
            is_plain: group.setup != Setup::Unshared && !one_in(4),
            login: Login::default(),
            is_subscribed: false,
            watch: None,
            queued: None,
        };
        workload.converse().await;
        workload.client.finish();
        drop(workload);
        sleep(up_to(ms(20))).await;
        if one_in(5) {
            node = pick(&nodes);
        }
    }
}

impl Workload {
    async fn converse(&mut self) {
        let (is_patient, subscribes) = (!one_in(3), one_in(4) && !self.is_plain);
        if one_in(if self.is_plain { 6 } else { 2 }) {
            self.login.is_resp3 = true;
            self.client.ask(&["HELLO", "3"], Expected::Hello);
        }
        while !self.client.is_closed && self.group.ended_at.get().is_none() {
            let plain =
                (self.is_plain && self.queued.is_none() && self.watch.is_none() && !one_in(8)).then(|| {
                    if one_in(30) { Action::Wait } else { pick(&[Action::Get, Action::Set, Action::Push]) }
                });
            for _ in 0..pick(&[1, 1, 1, 2, 3, 6]) {
                if let Some(action) = plain {
                    self.add(action);
                    if one_in(2) {
                        break;
                    }
                } else if subscribes && !self.is_subscribed && self.queued.is_none() && one_in(2) {
                    self.is_subscribed = true;
                    let name = if self.group.setup == Setup::Shard { "SSUBSCRIBE" } else { "SUBSCRIBE" };
                    self.client.ask(&[name, "news"], Expected::Subscribed);
                } else {
                    self.add_request();
                }
            }
            if is_patient {
                self.client.await_replies().await;
            } else if one_in(4) {
                return self.leave().await;
            } else if timeout(ms(30) + up_to(ms(1_000)), self.client.await_replies()).await.is_none() {
                return;
            }
            self.pause().await;
        }
        if self.is_subscribed {
            self.client.await_last_message().await;
        }
    }

    /// Closes at any byte, or closes its sending side and reads on.
    async fn leave(&mut self) {
        if one_in(3) {
            self.client.unsent.truncate(below(self.client.unsent.len()));
        } else if one_in(2) {
            self.client.finish();
            self.client.await_replies().await;
        }
    }

    async fn pause(&mut self) {
        let pause = async {
            if one_in(3) == self.is_plain {
                timeout(ms(below(1_500) as u64), self.group.imminent.next()).await;
            }
            sleep(up_to(ms(15))).await;
        };
        let listen = until(|| {
            self.client.exchange();
            self.client.is_closed
        });
        select(pin!(pause), pin!(listen)).await;
    }

    fn add_request(&mut self) {
        let ok = Expected::Exactly(Value::ok());
        if self.is_subscribed && !self.login.is_resp3 {
            return self.client.ask(&["PING"], Expected::Exactly(Value::texts(["pong", ""])));
        }
        if let Some(queued) = self.queued.take_if(|queued| !queued.is_empty() && one_in(2)) {
            return self.client.ask(&["EXEC"], Expected::Receipts(queued));
        }
        match below(28) {
            0..=2 if !self.has_long_requests => {
                let scan = self.group.history.borrow_mut().scans.pop();
                self.add(Action::Scan(scan.unwrap_or_default()));
            }
            _ if self.queued.is_some() => self.add(pick(&self.actions)),
            choice if choice == 3 || (self.watch.is_some() && one_in(2)) => {
                self.queued = Some(Vec::new());
                self.client.ask(&["MULTI"], ok);
            }
            4 => self.add(Action::Watch),
            5 => self.add(Action::Pop),
            6 => self.add(Action::ReadStream),
            7 => {
                self.login.database = below(3);
                self.client.ask(&["SELECT", &self.login.database.to_string()], ok);
            }
            8 => {
                self.login.user = 1 + below(2);
                self.client.ask(&["AUTH", &self.login.user.to_string(), "secret"], ok);
            }
            9 if !self.has_long_requests => self.client.ask(&["CLIENT", "ID"], Expected::Id),
            10 => self.client.ask(&["PING"], Expected::Exactly(Value::Status(b"PONG".into()))),
            11 => {
                let known = self
                    .group
                    .history
                    .borrow()
                    .dialogues
                    .iter()
                    .rposition(|it| it.shown_id.is_some() && one_in(2));
                self.add(known.map_or(Action::Get, |dialogue| Action::Unblock { dialogue }));
            }
            12 if self.group.setup == Setup::Shard => {
                self.client.ask(&["GET", "moving"], Expected::Exactly(Value::error("MOVED 2 gate:12")));
            }
            13 if self.group.setup == Setup::Shard => {
                self.client.ask(&["ASKING"], ok);
                self.client.ask(&["GET", "moving"], Expected::Exactly(Value::ok()));
            }
            _ => self.add(pick(&self.actions)),
        }
    }

    fn add(&mut self, action: Action) {
        let mut history = self.group.history.borrow_mut();
        let id = history.operations.len();
        let text = match action {
            Action::Get => format!("GET #{id}"),
            Action::Set => format!("SET key #{id}"),
            Action::Push => format!("RPUSH list #{id}"),
            Action::Pop => format!("BLPOP list #{id} {}", pick(&["0.02", "0.2", "0.8"])),
            Action::Append => format!("XADD stream * #{id}"),
            Action::ReadStream => {
                format!("XREAD COUNT #{id} BLOCK {} STREAMS stream $", pick(&[20, 200, 800]))
            }
            Action::Publish => format!("PUBLISH news #{id}"),
            Action::Call | Action::FeignRefusal => format!("EVAL {action:?} 0 #{id}"),
            Action::ProtectedCall => format!("EVAL pcall 0 #{id}"),
            Action::ModuleWrite => format!("MODULE.ADD #{id}"),
            Action::Watch => format!("WATCH list #{id}"),
            Action::Wait => format!("WAIT #{id} 0"),
            Action::Scan(scan) => format!("SCAN {} MATCH #{id}", scan.cursor),
            Action::Unblock { dialogue } => {
                format!("CLIENT UNBLOCK {} #{id}", history.dialogues[dialogue].shown_id.unwrap())
            }
        };
        let is_long = self.has_long_requests && QUEUEABLE.contains(&action) && one_in(6);
        let padding = is_long.then(|| ".".repeat(below(80_000)));
        let is_queued = self.queued.as_mut().map(|queued| queued.push(id)).is_some();
        history.operations.push(Operation {
            dialogue: self.client.dialogue,
            action,
            login: self.login,
            is_queued,
            watch: self.watch.take_if(|_| is_queued),
            asked_at: now(),
            answer: Answer::Unknown,
        });
        self.watch = self.watch.or((action == Action::Watch).then_some(id));

        let words: Vec<_> = text.split(' ').chain(padding.as_deref()).collect();
        self.client.ask(&words, if is_queued { Expected::Queued } else { Expected::Receipt(id) });
    }
}
