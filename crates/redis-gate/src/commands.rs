//! What each command means to a gate.
//!
//! The server's own table says which commands only read, so modules and new versions work. This file adds what no
//! flag says. An unknown command is a write.

use crate::request::words;
use crate::timeouts;
use primacy_redis::CommandInfo;
use std::collections::HashMap;

/// The longest name with its subcommand.
const NAME_BYTES_MAX: usize = 64;

/// What a command can do. A transaction has the greatest kind of its commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// It changes at most its session, and its reply says nothing of the data.
    Session,
    /// The same, and any member can answer it.
    Ping,
    /// It reads data, and a standby can answer it.
    Read,
    /// It changes no data, and only the primary can answer it.
    Query,
    /// It sends a message. A fence delays it, and a replica accepts it.
    Publish,
    /// It may write. A fence delays it, and a replica runs it up to its first write.
    Script,
    /// It may write.
    Write,
    /// Requests and replies may not pair up after it.
    Raw,
}

impl Kind {
    /// Whether it does no harm to send it twice.
    pub(crate) fn is_repeatable(self) -> bool {
        self <= Kind::Query
    }

    /// Whether its reply may show a write.
    pub(crate) fn shows_data(self) -> bool {
        self >= Kind::Read
    }
}

/// A command that the gate follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verb {
    Auth,
    Hello,
    Set(Setting),
    SetInfo,
    Tracking,
    Caching,
    Subscribe(Channels),
    Unsubscribe(Channels),
    Watch,
    Unwatch,
    Multi,
    Exec,
    Discard,
    Reset,
    Quit,
    Wait,
    Monitor,
    Eval,
    EvalSha,
    ScriptLoad,
    ScriptFlush,
}

/// A setting of a session that its last command decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Setting {
    Database,
    Name,
    Library,
    LibraryVersion,
    NoEvict,
    NoTouch,
}

/// The three sorts of subscriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Channels {
    Names,
    Patterns,
    Shards,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Class {
    pub(crate) kind: Kind,
    pub(crate) verb: Option<Verb>,
    /// Whether the server may delay its reply until something happens.
    pub(crate) blocks: bool,
}

impl Class {
    pub(crate) const fn of(kind: Kind) -> Class {
        Class { kind, verb: None, blocks: false }
    }

    /// Whether the gate needs all of such a request to follow the session.
    pub(crate) fn is_followed(self) -> bool {
        let is_about_script = matches!(self.verb, Some(Verb::Eval | Verb::EvalSha | Verb::ScriptLoad));
        self.kind == Kind::Raw || (self.verb.is_some() && !is_about_script)
    }
}

const VERBS: [(&str, Kind, Verb); 31] = [
    ("auth", Kind::Session, Verb::Auth),
    ("hello", Kind::Session, Verb::Hello),
    ("select", Kind::Session, Verb::Set(Setting::Database)),
    ("client|setname", Kind::Session, Verb::Set(Setting::Name)),
    ("client|no-evict", Kind::Session, Verb::Set(Setting::NoEvict)),
    ("client|no-touch", Kind::Session, Verb::Set(Setting::NoTouch)),
    ("client|setinfo", Kind::Session, Verb::SetInfo),
    ("client|tracking", Kind::Session, Verb::Tracking),
    ("client|caching", Kind::Session, Verb::Caching),
    ("subscribe", Kind::Session, Verb::Subscribe(Channels::Names)),
    ("psubscribe", Kind::Session, Verb::Subscribe(Channels::Patterns)),
    ("ssubscribe", Kind::Session, Verb::Subscribe(Channels::Shards)),
    ("unsubscribe", Kind::Session, Verb::Unsubscribe(Channels::Names)),
    ("punsubscribe", Kind::Session, Verb::Unsubscribe(Channels::Patterns)),
    ("sunsubscribe", Kind::Session, Verb::Unsubscribe(Channels::Shards)),
    ("watch", Kind::Session, Verb::Watch),
    ("unwatch", Kind::Session, Verb::Unwatch),
    ("multi", Kind::Session, Verb::Multi),
    ("exec", Kind::Write, Verb::Exec),
    ("discard", Kind::Session, Verb::Discard),
    ("reset", Kind::Session, Verb::Reset),
    ("quit", Kind::Session, Verb::Quit),
    ("wait", Kind::Query, Verb::Wait),
    ("waitaof", Kind::Query, Verb::Wait),
    ("monitor", Kind::Raw, Verb::Monitor),
    ("eval", Kind::Script, Verb::Eval),
    ("eval_ro", Kind::Read, Verb::Eval),
    ("evalsha", Kind::Script, Verb::EvalSha),
    ("evalsha_ro", Kind::Read, Verb::EvalSha),
    ("script|load", Kind::Query, Verb::ScriptLoad),
    ("script|flush", Kind::Query, Verb::ScriptFlush),
];

const KINDS: [(Kind, &str); 6] = [
    // A server that is busy with a script answers the last three, and tells no offset.
    (Kind::Session, "client|capa client|getname client|id command script|kill function|kill function|stats"),
    (Kind::Ping, "ping echo"),
    // A cursor belongs to one server. The rest is about the primary's memory, or about the server itself.
    (
        Kind::Query,
        "scan sscan hscan zscan touch object memory|usage ft.aggregate ft.cursor info role time lastsave pubsub \
         config|get client|info client|list client|trackinginfo acl|whoami script|exists function|list module|list \
         slowlog|get slowlog|len cluster|slots cluster|shards cluster|info cluster|nodes",
    ),
    (Kind::Publish, "publish spublish"),
    (Kind::Script, "fcall"),
    (Kind::Raw, "sync psync replconf client|reply script|debug debug|protocol"),
];

/// The commands of a server.
pub(crate) struct Commands(HashMap<Box<[u8]>, Entry>);

#[derive(Clone, Copy)]
struct Entry {
    class: Class,
    has_subcommands: bool,
}

impl Commands {
    pub(crate) fn new(of_server: &[CommandInfo]) -> Commands {
        let mut table = Commands(HashMap::new());
        let own =
            || KINDS.iter().flat_map(|(kind, names)| names.split_whitespace().map(|name| (name, *kind)));
        for info in of_server {
            let container = info.name.split('|').next().unwrap_or_default();
            let is_harmless = |(name, kind): (&str, Kind)| name == container && kind.is_repeatable();
            if !own().any(is_harmless) {
                let kind = if info.is_read_only { Kind::Read } else { Kind::Write };
                table.insert(&info.name, Class { kind, verb: None, blocks: info.may_block });
            }
        }
        own().for_each(|(name, kind)| table.insert(name, Class::of(kind)));
        for (name, kind, verb) in VERBS {
            table.insert(name, Class { kind, verb: Some(verb), blocks: false });
        }
        for name in timeouts::COMMANDS.map(|(name, _)| name) {
            table.entry(name).class.blocks = true;
        }
        table
    }

    /// The class of a request, or of its beginning.
    pub(crate) fn classify(&self, request: &[u8]) -> Class {
        let (mut words, mut name) = (words(request), [0; NAME_BYTES_MAX]);
        let Some(command) = words.next() else { return Class::of(Kind::Raw) };
        let Some(mut entry) = self.find(&mut name, 0, command) else { return Class::of(Kind::Write) };
        if entry.has_subcommands {
            name[command.len()] = b'|';
            entry =
                words.next().and_then(|word| self.find(&mut name, command.len() + 1, word)).unwrap_or(entry);
        }
        let mut class = entry.class;
        class.blocks = class.blocks && !timeouts::lacks_block_option(request);
        if class.blocks && class.kind == Kind::Read {
            class.kind = Kind::Query;
        }
        class
    }

    /// Looks `name` up after it has appended `word` in lower case at `at`.
    fn find(&self, name: &mut [u8; NAME_BYTES_MAX], at: usize, word: &[u8]) -> Option<Entry> {
        let end = Some(at + word.len()).filter(|end| *end < NAME_BYTES_MAX && !word.contains(&b'|'))?;
        name[at..end].copy_from_slice(word);
        name[at..end].make_ascii_lowercase();
        self.0.get(&name[..end]).copied()
    }

    fn insert(&mut self, name: &str, class: Class) {
        self.entry(name).class = class;
        if let Some((container, _)) = name.split_once('|') {
            self.entry(container).has_subcommands = true;
        }
    }

    fn entry(&mut self, name: &str) -> &mut Entry {
        let unknown = Entry { class: Class::of(Kind::Write), has_subcommands: false };
        self.0.entry(name.as_bytes().into()).or_insert(unknown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_server_calls_read_only_may_go_to_a_standby() {
        let info =
            |name: &str, may_block| CommandInfo { name: name.to_owned(), is_read_only: true, may_block };
        let reads = ["get", "json.get", "xinfo|stream", "object|freq", "scan"].map(|name| info(name, false));
        let commands = Commands::new(&[&reads[..], &[info("xread", true)]].concat());
        for (request, kind, blocks) in [
            ("GeT a", Kind::Read, false),
            ("JSON.GET a", Kind::Read, false),
            ("XINFO STREAM a", Kind::Read, false),
            ("XINFO other a", Kind::Write, false),
            ("xinfo|stream a", Kind::Write, false),
            ("OBJECT FREQ a", Kind::Query, false),
            ("SCAN 0", Kind::Query, false),
            ("XREAD STREAMS block 0", Kind::Read, false),
            ("XREAD BLOCK 0 STREAMS a $", Kind::Query, true),
            ("BLPOP a 0", Kind::Write, true),
            ("UNKNOWN a", Kind::Write, false),
            ("CLIENT REPLY OFF", Kind::Raw, false),
            ("CLIENT KILL ID 1", Kind::Write, false),
        ] {
            let class = commands.classify(&primacy_resp::command(&request.split(' ').collect::<Vec<_>>()));
            assert_eq!((class.kind, class.blocks), (kind, blocks), "{request}");
        }
    }
}
