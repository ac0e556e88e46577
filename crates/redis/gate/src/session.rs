//! The record of a session: what a client has set at its server, and how to set that at another one.

use crate::commands::{Channels, Class, Kind, Setting, Verb};
use crate::handles::Handle;
use crate::reply::Outcome;
use crate::request::{Origin, Part, Request, words};
use crate::settings::Settings;
use bytes::Bytes;
use primacy_resp::command;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// A longer transaction cannot move.
const TRANSACTION_BYTES_MAX: usize = 8 << 20;
/// A session with more calls of `CLIENT TRACKING ON` cannot move.
const TRACKING_MAX: usize = 64;
/// A subscriber of this channel gets the invalidations of other connections, which name it by its id at one server.
const INVALIDATIONS: &[u8] = b"__redis__:invalidate";
const SUBSCRIBE: [(Channels, &str); 3] =
    [(Channels::Names, "SUBSCRIBE"), (Channels::Patterns, "PSUBSCRIBE"), (Channels::Shards, "SSUBSCRIBE")];

#[derive(Clone, Default)]
pub(crate) struct Session {
    /// Another allocation after each change, while a connection to a member has the former one.
    pub(crate) settings: Arc<Settings>,
    pub(crate) is_resp3: bool,
    pub(crate) has_quit: bool,
    /// The greatest kind of its requests that have succeeded or may have written.
    pub(crate) greatest: Option<Kind>,
    tracking: Vec<Bytes>,
    subscriptions: [BTreeSet<Vec<u8>>; 3],
    watch: Watch,
    /// `CLIENT CACHING` or `ASKING`, while it applies to the next command.
    prefix: Option<Bytes>,
    transaction: Option<Transaction>,
    /// Whether the record lacks something.
    is_incomplete: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Watch {
    #[default]
    None,
    Open,
    /// `WATCH` was sent on a connection that has ended.
    Lost,
}

#[derive(Clone)]
struct Transaction {
    requests: Vec<Request>,
    bytes: usize,
    kind: Kind,
    /// How many commands the server has queued, and the places of those with a cursor or an id.
    queued: usize,
    handles: Vec<(usize, Handle)>,
}

/// The state of a session if the requests that were sent succeed.
#[derive(Clone, Copy, Default)]
pub(crate) struct Outlook {
    /// The greatest kind in the open transaction.
    pub(crate) transaction: Option<Kind>,
    pub(crate) watch: Watch,
    pub(crate) is_subscribed: bool,
    pub(crate) is_tracking: bool,
    /// Whether the session may have `NOLOOP`. The server then withholds the invalidations that follow a probe.
    pub(crate) skips_own_changes: bool,
    pub(crate) has_prefix: bool,
    /// Whether a login is under way, so that the user is unknown.
    pub(crate) is_logging_in: bool,
    is_resp3: bool,
    is_incomplete: bool,
}

impl Outlook {
    pub(crate) fn note(&mut self, class: Class) {
        self.has_prefix = class.verb == Some(Verb::Prefix);
        self.is_logging_in |= class.is_login();
        self.is_resp3 &= !matches!(class.verb, Some(Verb::Hello | Verb::Reset));
        match (class.verb, &mut self.transaction) {
            (Some(Verb::Reset), _) | (Some(Verb::Exec | Verb::Discard), Some(_)) => {
                (self.transaction, self.watch) = (None, Watch::None);
            }
            (_, Some(kind)) => *kind = class.kind.max(*kind),
            (Some(Verb::Multi), None) => self.transaction = Some(Kind::Query),
            (Some(Verb::Watch), None) if self.watch == Watch::None => self.watch = Watch::Open,
            (Some(Verb::Unwatch), None) => self.watch = Watch::None,
            (Some(Verb::Subscribe(_)), None) => self.is_subscribed = true,
            (Some(Verb::Tracking), None) => (self.is_tracking, self.skips_own_changes) = (true, true),
            (_, None) => {}
        }
    }

    /// Whether a command of the gate would change nothing here.
    pub(crate) fn allows_probe(self) -> bool {
        self.transaction.is_none() && !self.may_refuse_commands() && !self.has_prefix
    }

    /// Whether the session may be that of a subscriber with RESP2. That is assumed until `HELLO` has its reply.
    pub(crate) fn may_refuse_commands(self) -> bool {
        self.is_subscribed && !self.is_resp3
    }

    /// Whether the session has state that only the primary knows.
    pub(crate) fn needs_primary(self) -> bool {
        !self.allows_probe()
            || self.is_subscribed
            || self.is_tracking
            || self.is_incomplete
            || self.watch != Watch::None
    }

    /// Whether the gate can still pair requests and replies after this one.
    pub(crate) fn can_follow(self, class: Class) -> bool {
        let changes_replies =
            matches!(class.verb, Some(Verb::Auth | Verb::Hello | Verb::Subscribe(_) | Verb::Unsubscribe(_)));
        class.kind != Kind::Raw && !(self.transaction.is_some() && changes_replies)
    }
}

impl Session {
    /// Takes in how a request of the client has ended.
    pub(crate) fn apply(&mut self, request: &Request, outcome: Outcome) {
        let verb = request.class.verb;
        if outcome != Outcome::Failed || request.class.is_opaque {
            self.greatest = self.greatest.max(Some(request.class.kind));
        }
        match (verb, outcome, &mut self.transaction) {
            (_, Outcome::Queued, Some(open))
            | (Some(Verb::Multi | Verb::Watch), Outcome::Failed, Some(open)) => {
                self.is_incomplete |= !open.push(request) && request.class.is_followed();
                open.handles.extend(request.class.handle.map(|handle| (open.queued, handle)));
                open.queued += usize::from(outcome == Outcome::Queued);
            }
            (Some(Verb::Exec), _, Some(_)) | (Some(Verb::Discard), Outcome::Done, Some(_)) => {
                let ran =
                    self.transaction.take().filter(|_| verb == Some(Verb::Exec) && outcome == Outcome::Done);
                let changes = ran.iter().flat_map(|ran| &ran.requests);
                changes
                    .filter(|queued| queued.class.verb != Some(Verb::Multi))
                    .for_each(|queued| self.change(queued));
                (self.watch, self.prefix) = (Watch::None, None);
            }
            // The error may not come again at the next server, and `EXEC` must fail there too.
            (_, Outcome::Failed, Some(open)) => {
                open.push(&Request::own(command(&["GET"]), Origin::Silent));
                // `EXEC` reports a failed command rather than a conflict.
                self.watch = Watch::None;
            }
            (_, Outcome::Failed, None) => self.prefix = None,
            (_, Outcome::Done | Outcome::Nil | Outcome::Queued, _) => self.change(request),
        }
    }

    fn change(&mut self, request: &Request) {
        if request.class.verb != Some(Verb::Multi) {
            self.prefix = None;
        }
        let Some(verb) = request.class.verb else { return };
        let word_is =
            |at, text: &[u8]| words(&request.bytes).nth(at).is_some_and(|w| w.eq_ignore_ascii_case(text));
        match verb {
            Verb::Auth => self.set(Setting::Login, request.bytes.to_vec()),
            Verb::Hello => self.hello(&request.bytes),
            Verb::Set(setting) => self.set(setting, request.bytes.to_vec()),
            Verb::SetInfo if word_is(2, b"lib-name") => self.set(Setting::Library, request.bytes.to_vec()),
            Verb::SetInfo => self.set(Setting::LibraryVersion, request.bytes.to_vec()),
            Verb::Tracking if word_is(2, b"off") => self.tracking.clear(),
            Verb::Tracking if self.tracking.contains(&request.bytes) => {}
            Verb::Tracking if self.tracking.len() == TRACKING_MAX => self.is_incomplete = true,
            Verb::Tracking => self.tracking.push(Bytes::copy_from_slice(&request.bytes)),
            Verb::Prefix => self.prefix = Some(request.bytes.clone()),
            Verb::Subscribe(sort) => {
                self.subscriptions[sort as usize].extend(words(&request.bytes).skip(1).map(<[u8]>::to_vec));
            }
            Verb::Unsubscribe(sort) if words(&request.bytes).nth(1).is_none() => {
                self.subscriptions[sort as usize].clear();
            }
            Verb::Unsubscribe(sort) => {
                for name in words(&request.bytes).skip(1) {
                    self.subscriptions[sort as usize].remove(name);
                }
            }
            Verb::Watch if self.watch == Watch::None => self.watch = Watch::Open,
            Verb::Unwatch => self.watch = Watch::None,
            Verb::Multi => {
                let (requests, handles) = (Vec::new(), Vec::new());
                self.transaction =
                    Some(Transaction { requests, bytes: 0, kind: Kind::Query, queued: 0, handles });
            }
            Verb::Reset => *self = Session { greatest: self.greatest, ..Session::default() },
            Verb::Quit => self.has_quit = true,
            Verb::Watch
            | Verb::Exec
            | Verb::Discard
            | Verb::ClientId
            | Verb::Wait
            | Verb::Monitor
            | Verb::Eval
            | Verb::EvalSha
            | Verb::ScriptLoad
            | Verb::ScriptFlush => {}
        }
    }

    fn hello(&mut self, request: &[u8]) {
        let mut words = words(request).skip(1);
        let Some(protocol) = words.next() else { return };
        self.is_resp3 = protocol == b"3";
        self.set(Setting::Protocol, command(&[b"HELLO", protocol]));
        while let Some((option, first)) = words.next().zip(words.next()) {
            if option.eq_ignore_ascii_case(b"auth") {
                self.set(Setting::Login, command(&[b"AUTH", first, words.next().unwrap_or_default()]));
            } else {
                self.set(Setting::Name, command(&[b"CLIENT", &b"SETNAME"[..], first]));
            }
        }
    }

    fn set(&mut self, setting: Setting, command: Vec<u8>) {
        if setting == Setting::Login || !self.settings.has(setting, &command) {
            Arc::make_mut(&mut self.settings).set(setting, command);
        }
    }

    /// The number of frames that confirm a request.
    pub(crate) fn confirmations(&self, request: &Request) -> usize {
        match (request.class.verb, words(&request.bytes).skip(1).count()) {
            (Some(Verb::Unsubscribe(sort)), 0) => self.subscriptions[sort as usize].len().max(1),
            (_, names) => names.max(1),
        }
    }

    pub(crate) fn outlook(&self) -> Outlook {
        Outlook {
            transaction: self.transaction.as_ref().map(|open| open.kind),
            watch: self.watch,
            is_subscribed: self.is_subscribed(),
            is_tracking: !self.tracking.is_empty(),
            skips_own_changes: self.tracks_with(b"noloop"),
            has_prefix: self.prefix.is_some(),
            is_logging_in: false,
            is_resp3: self.is_resp3,
            is_incomplete: self.is_incomplete,
        }
    }

    pub(crate) fn is_subscribed(&self) -> bool {
        self.subscriptions.iter().any(|names| !names.is_empty())
    }

    /// Whether the session has other subscriptions than sharded ones and keyspace notifications.
    pub(crate) fn has_global_channels(&self) -> bool {
        let mut names = self.subscriptions[..Channels::Shards as usize].iter().flatten();
        names.any(|name| !name.starts_with(b"__key"))
    }

    pub(crate) fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// The places of the cursors and ids in the reply to the next `EXEC`.
    pub(crate) fn queued_handles(&self) -> &[(usize, Handle)] {
        self.transaction.as_ref().map_or(&[], |open| &open.handles)
    }

    /// The memory of the open transaction.
    pub(crate) fn weight_bytes(&self) -> usize {
        self.transaction.as_ref().map_or(0, |open| open.bytes.min(TRANSACTION_BYTES_MAX))
    }

    /// Whether the session can be restored on another connection.
    pub(crate) fn can_move(&self) -> bool {
        !self.is_incomplete
            && self.transaction.as_ref().is_none_or(|open| open.bytes <= TRANSACTION_BYTES_MAX)
            && !self.tracks_with(b"redirect")
            && !self.subscriptions[Channels::Names as usize].contains(INVALIDATIONS)
    }

    fn tracks_with(&self, option: &[u8]) -> bool {
        self.tracking.iter().flat_map(|on| words(on)).any(|word| word.eq_ignore_ascii_case(option))
    }

    /// Notes that its connection to the primary has ended. Returns the push that empties the client's cache.
    pub(crate) fn leave(&mut self) -> &'static [u8] {
        if self.watch == Watch::Open {
            self.watch = Watch::Lost;
        }
        if self.is_resp3 && !self.tracking.is_empty() { b">2\r\n$10\r\ninvalidate\r\n_\r\n" } else { b"" }
    }

    /// The requests that follow the settings at the primary. A standby would pass on the wrong messages, and refuse the
    /// writes of a transaction.
    pub(crate) fn restoration(&self) -> VecDeque<Request> {
        let restore = |bytes: Bytes, verb| {
            Request::new(
                bytes,
                Class { verb: Some(verb), ..Class::of(Kind::Session) },
                Part::Whole,
                Origin::Restore,
            )
        };
        let mut requests: VecDeque<_> =
            self.tracking.iter().map(|on| restore(on.clone(), Verb::Tracking)).collect();
        for (sort, name) in SUBSCRIBE {
            let names: Vec<&[u8]> = self.subscriptions[sort as usize].iter().map(Vec::as_slice).collect();
            // A cluster refuses one command for channels of different slots.
            for names in names.chunks(if sort == Channels::Shards { 1 } else { usize::MAX }) {
                let words = [&[name.as_bytes()][..], names].concat();
                requests.push_back(restore(command(&words).into(), Verb::Subscribe(sort)));
            }
        }
        requests.extend(self.prefix.clone().map(|prefix| restore(prefix, Verb::Prefix)));
        if let Some(open) = &self.transaction {
            requests.push_back(restore(command(&["MULTI"]).into(), Verb::Multi));
            requests.extend(open.requests.iter().map(|queued| {
                let class = Class {
                    handle: queued.class.handle,
                    is_counted: queued.class.is_counted,
                    ..Class::of(Kind::Session)
                };
                Request::new(queued.bytes.clone(), class, Part::Whole, Origin::Silent)
            }));
        }
        requests
    }
}

impl Transaction {
    /// Returns whether it had room to keep the request.
    fn push(&mut self, request: &Request) -> bool {
        self.kind = self.kind.max(request.class.kind);
        let bytes =
            if request.part == Part::Whole { request.bytes.len() + size_of::<Request>() } else { usize::MAX };
        self.bytes = self.bytes.saturating_add(bytes);
        let has_room = self.bytes <= TRANSACTION_BYTES_MAX;
        self.requests.extend(has_room.then(|| request.clone()));
        has_room
    }
}
