//! What each command means to a gate.
//!
//! The server's own table says which of its commands only read, so new versions work. This file adds what no flag says.
//! The flags of a module prove nothing. So its commands count as scripts, as do unknown ones, unless they are known reads.

use crate::blocking;
use crate::cluster::Question;
use crate::defect::Defect;
use crate::handles::Handle;
use crate::request::words;
use crate::sharing::plain;
use crate::standby_commands::STANDBY_COMMANDS;
use fnv::FnvHashMap;
use primacy_redis::CommandInfo;
use std::collections::HashSet;

/// The longest name with its subcommand.
const NAME_BYTES_MAX: usize = 64;

/// What a command can do. A transaction has the greatest kind of its commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// The command changes at most its session, and its reply says nothing of the data.
    Session,
    /// The command changes at most its session, and a standby answers it while there is no primary.
    Ping,
    /// The command reads data, and a standby can answer it.
    Read,
    /// The command changes no data, and only the primary can answer it.
    Query,
    /// The command may write, and all its effect is in the replication stream. A replica refuses it, and so does a fenced
    /// primary.
    Write,
    /// The command may act outside the replication stream, as `MIGRATE` and `CONFIG SET` do.
    External,
    /// The command publishes a message. A replica accepts it.
    Publish,
    /// The command may do anything, and may report success at a replica.
    Script,
    /// Requests and replies may not pair up after it.
    Raw,
}

impl Kind {
    /// Whether the command must not run twice.
    pub(crate) fn has_effect(self) -> bool {
        self >= Kind::Write
    }

    /// Whether the command's reply leaves open if a primary has run it.
    pub(crate) fn runs_at_replica(self) -> bool {
        self >= Kind::Publish
    }

    /// Whether the command's reply may show a write.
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
    ClientId,
    Tracking,
    /// `ASKING` or `CLIENT CACHING`, which applies to the next command alone.
    Prefix,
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
    Login,
    Protocol,
    Database,
    /// A server of another version may refuse this one and the rest.
    Name,
    Library,
    LibraryVersion,
    NoEvict,
    NoTouch,
    ImportSource,
    /// Only a shared link has it.
    ReadOnly,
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
    /// Whether the application chooses the words of its reply. The gate never interprets them.
    pub(crate) is_opaque: bool,
    /// Whether the request may share a link with the requests of other clients.
    pub(crate) is_plain: bool,
    /// Whether [`crate::Traffic`] counts it.
    pub(crate) is_counted: bool,
    pub(crate) handle: Option<Handle>,
}

impl Class {
    pub(crate) const fn of(kind: Kind) -> Class {
        Class {
            kind,
            verb: None,
            blocks: false,
            is_opaque: matches!(kind, Kind::Script),
            is_plain: false,
            is_counted: matches!(kind, Kind::Write | Kind::External | Kind::Script | Kind::Raw),
            handle: None,
        }
    }

    /// Whether the request may change the user of its connection.
    pub(crate) fn is_login(self) -> bool {
        matches!(self.verb, Some(Verb::Auth | Verb::Hello | Verb::Reset))
    }

    /// Whether other pushes may follow its reply than came before it.
    pub(crate) fn changes_pushes(self) -> bool {
        matches!(self.verb, Some(Verb::Subscribe(_) | Verb::Unsubscribe(_) | Verb::Hello | Verb::Reset))
    }

    /// Whether the gate needs all of such a request to follow the session.
    pub(crate) fn is_followed(self) -> bool {
        let is_about_script = matches!(self.verb, Some(Verb::Eval | Verb::EvalSha | Verb::ScriptLoad));
        self.kind == Kind::Raw || (self.verb.is_some() && !is_about_script)
    }
}

const VERBS: [(&str, Kind, Verb); 34] = [
    ("auth", Kind::Session, Verb::Auth),
    ("hello", Kind::Session, Verb::Hello),
    ("select", Kind::Session, Verb::Set(Setting::Database)),
    ("client|setname", Kind::Session, Verb::Set(Setting::Name)),
    ("client|no-evict", Kind::Session, Verb::Set(Setting::NoEvict)),
    ("client|no-touch", Kind::Session, Verb::Set(Setting::NoTouch)),
    ("client|import-source", Kind::Session, Verb::Set(Setting::ImportSource)),
    ("client|setinfo", Kind::Session, Verb::SetInfo),
    ("client|id", Kind::Session, Verb::ClientId),
    ("client|tracking", Kind::Session, Verb::Tracking),
    ("client|caching", Kind::Session, Verb::Prefix),
    ("asking", Kind::Session, Verb::Prefix),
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
    ("eval_ro", Kind::Query, Verb::Eval),
    ("evalsha", Kind::Script, Verb::EvalSha),
    ("evalsha_ro", Kind::Query, Verb::EvalSha),
    ("script|load", Kind::Query, Verb::ScriptLoad),
    ("script|flush", Kind::Query, Verb::ScriptFlush),
];

const KINDS: [(Kind, &str); 7] = [
    // A server that is busy with a script answers the last three, and tells no offset.
    (
        Kind::Session,
        "client|capa client|getname client|getredir command readonly readwrite script|kill function|kill function|stats",
    ),
    (Kind::Ping, "ping echo"),
    (
        Kind::Query,
        "scan sscan hscan zscan touch object memory|usage fcall_ro info role time lastsave pubsub \
         config|get client|info client|list client|trackinginfo client|unpause acl|whoami script|exists function|list module|list \
         slowlog|get slowlog|len cluster|slots cluster|shards cluster|info cluster|nodes cluster|myid \
         cluster|myshardid cluster|replicas cluster|keyslot cluster|countkeysinslot cluster|getkeysinslot \
         pubsub|numsub pubsub|shardnumsub pubsub|numpat",
    ),
    (Kind::External, "migrate"),
    (Kind::Publish, "publish spublish"),
    (Kind::Script, "fcall"),
    (Kind::Raw, "sync psync replconf client|reply script|debug debug|protocol"),
];

const READ_ONLY_SCRIPTS: [&str; 3] = ["eval_ro", "evalsha_ro", "fcall_ro"];
/// The commands that leave a cursor at their server when they have `WITHCURSOR`.
const SEARCHES: [&str; 2] = ["ft.aggregate", "ft.hybrid"];

const HANDLES: [(Handle, &str); 14] = [
    (Handle::Cursor(1), "scan"),
    (Handle::Cursor(2), "sscan hscan zscan"),
    (Handle::IdArguments, "client|kill client|unblock client|tracking"),
    (Handle::IdList, "client|list client|info"),
    (Handle::IdReply, "client|id client|getredir client|trackinginfo"),
    (Handle::IdField, "hello"),
    (Handle::Cluster(Question::Slots), "cluster|slots"),
    (Handle::Cluster(Question::Shards), "cluster|shards"),
    (Handle::Cluster(Question::Nodes), "cluster|nodes"),
    (Handle::Cluster(Question::Id), "cluster|myid"),
    (Handle::Cluster(Question::ShardId), "cluster|myshardid"),
    (Handle::Cluster(Question::Subscribers), "pubsub|numsub pubsub|shardnumsub pubsub|numpat"),
    (Handle::Cluster(Question::Info), "cluster|info"),
    (Handle::Cluster(Question::Replicas), "cluster|replicas"),
];

/// The commands of a server. No client adds a name, so a simple hash is safe.
pub(crate) struct Commands(FnvHashMap<Box<[u8]>, Entry>);

#[derive(Clone, Copy)]
struct Entry {
    class: Class,
    has_subcommands: bool,
    is_search: bool,
}

impl Commands {
    /// `added` are further commands that a standby may answer, if the server calls them read-only.
    pub(crate) fn new(of_server: &[CommandInfo], added: &[String]) -> Commands {
        let mut table = Commands(FnvHashMap::default());
        let own =
            || KINDS.iter().flat_map(|(kind, names)| names.split_whitespace().map(|name| (name, *kind)));
        let harmless: HashSet<&str> =
            own().filter(|(_, kind)| !kind.has_effect()).map(|(name, _)| name).collect();
        for info in of_server {
            let container = info.name.split('|').next().unwrap_or_default();
            if !harmless.contains(container) {
                let kind = match (info.is_of_module, info.is_read_only) {
                    (_, true) if Defect::TrustsReadOnlyFlag.is_on() => Kind::Read,
                    (true, _) => Kind::Script,
                    (false, true) => Kind::Query,
                    (false, false) if info.is_write => Kind::Write,
                    (false, false) => Kind::External,
                };
                table.insert(&info.name, Class { blocks: info.may_block, ..Class::of(kind) });
            }
        }
        own().for_each(|(name, kind)| table.insert(name, Class::of(kind)));
        for (name, kind, verb) in VERBS {
            table.insert(name, Class { verb: Some(verb), ..Class::of(kind) });
        }
        for name in blocking::COMMANDS.map(|(name, _)| name) {
            table.entry(name).class.blocks = true;
        }
        for name in READ_ONLY_SCRIPTS {
            table.entry(name).class.is_opaque = true;
        }
        for name in SEARCHES {
            table.entry(name).is_search = true;
        }
        for (handle, names) in HANDLES {
            names.split(' ').for_each(|name| table.entry(name).class.handle = Some(handle));
        }
        let reads: HashSet<&str> =
            STANDBY_COMMANDS.split(' ').chain(added.iter().map(String::as_str)).collect();
        for info in of_server.iter().filter(|info| info.is_read_only && reads.contains(&*info.name)) {
            let class = &mut table.entry(&info.name).class;
            if class.handle.is_none() {
                let kind = Kind::Read;
                *class = if info.is_of_module { Class::of(kind) } else { Class { kind, ..*class } };
            }
        }
        for info in of_server {
            if let Some(entry) = table.0.get_mut(info.name.as_bytes()) {
                entry.class.is_counted = info.is_counted();
            }
        }
        let plain: HashSet<&str> = plain::names().collect();
        for info in of_server.iter().filter(|info| !info.is_of_module && plain.contains(&*info.name)) {
            let class = &mut table.entry(&info.name).class;
            class.is_plain = !class.blocks && matches!(class.kind, Kind::Read | Kind::Write);
        }
        table
    }

    /// Only the table of a server does.
    pub(crate) fn knows_reads(&self) -> bool {
        self.0.values().any(|entry| entry.class.kind == Kind::Read)
    }

    /// Whether a standby may answer the command of this name.
    pub(crate) fn is_read(&self, name: &str) -> bool {
        self.0.get(name.as_bytes()).is_some_and(|entry| entry.class.kind == Kind::Read)
    }

    /// The class of a request, or of its beginning.
    pub(crate) fn classify(&self, request: &[u8]) -> Class {
        let (mut words, mut name) = (words(request), [0; NAME_BYTES_MAX]);
        let Some(command) = words.next() else { return Class::of(Kind::Raw) };
        let Some(mut entry) = self.find(&mut name, 0, command) else { return Class::of(Kind::Script) };
        if entry.has_subcommands {
            name[command.len()] = b'|';
            entry =
                words.next().and_then(|word| self.find(&mut name, command.len() + 1, word)).unwrap_or(entry);
        }
        let mut class = entry.class;
        class.blocks = class.blocks && !blocking::lacks_block_option(request);
        class.is_plain &= !(command.eq_ignore_ascii_case(b"set") && plain::has_get_option(request));
        let leaves_cursor = entry.is_search && words.any(|word| word.eq_ignore_ascii_case(b"withcursor"));
        if (class.blocks || leaves_cursor) && class.kind == Kind::Read {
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
        let unknown = Entry { class: Class::of(Kind::Script), has_subcommands: false, is_search: false };
        self.0.entry(name.as_bytes().into()).or_insert(unknown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_reads_may_go_to_a_standby() {
        let info = |name: &str, is_read_only| CommandInfo {
            name: name.to_owned(),
            is_read_only,
            is_write: !is_read_only && name != "client|kill",
            may_block: false,
            is_of_module: name.contains('.'),
        };
        let reads = "get json.get xinfo|stream xinfo|groups object|freq scan xread eval_ro ft.aggregate ft.dictadd my.get";
        let writes =
            ["blpop", "client|kill", "json.set", "lpop", "migrate", "set"].map(|name| info(name, false));
        let of_server: Vec<_> = reads.split(' ').map(|name| info(name, true)).chain(writes).collect();
        let commands =
            Commands::new(&of_server, &["my.get", "xinfo|groups", "scan", "json.set"].map(str::to_owned));
        for (request, kind, blocks) in [
            ("GeT a", Kind::Read, false),
            ("JSON.GET a", Kind::Read, false),
            ("JSON.SET a . 1", Kind::Script, false),
            ("FT.DICTADD a b", Kind::Script, false),
            ("FT.AGGREGATE a *", Kind::Read, false),
            ("FT.AGGREGATE a * WithCursor", Kind::Query, false),
            ("MY.GET a", Kind::Read, false),
            ("EVAL_RO a 0", Kind::Query, false),
            ("XINFO GROUPS a", Kind::Read, false),
            ("XINFO STREAM a", Kind::Query, false),
            ("XINFO other a", Kind::Script, false),
            ("xinfo|stream a", Kind::Script, false),
            ("OBJECT FREQ a", Kind::Query, false),
            ("SCAN 0", Kind::Query, false),
            ("XREAD STREAMS block 0", Kind::Read, false),
            ("XREAD BLOCK 0 STREAMS a $", Kind::Query, true),
            ("LPOP a", Kind::Write, false),
            ("SET get get EX 1", Kind::Write, false),
            ("SET a 1 NX get", Kind::Write, false),
            ("BLPOP a 0", Kind::Write, true),
            ("UNKNOWN a", Kind::Script, false),
            ("CLIENT REPLY OFF", Kind::Raw, false),
            ("CLIENT KILL ID 1", Kind::External, false),
            ("MIGRATE host 1 a 0 1", Kind::External, false),
        ] {
            let class = commands.classify(&primacy_resp::command(&request.split(' ').collect::<Vec<_>>()));
            assert_eq!((class.kind, class.blocks), (kind, blocks), "{request}");
            assert_eq!(class.is_plain, ["GeT a", "SET get get EX 1"].contains(&request), "{request}");
        }
    }
}
