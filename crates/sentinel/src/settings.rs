//! The settings of one connection, and `CLIENT`.
//!
//! Libraries send the same greeting to a Sentinel as to a server, and some do not start if a part is refused. The
//! port has no keys, so it accepts every setting about keys, and nothing follows from it.

use crate::resp::Reply;

const HELP: [&str; 3] = [
    "This is Primacy. CLIENT <subcommand> knows only the connection that asks:",
    "ID, INFO, LIST, GETNAME, SETNAME <name>, SETINFO <key> <value>, REPLY (ON|OFF|SKIP)",
    "TRACKING, TRACKINGINFO, GETREDIR, CACHING, NO-EVICT, NO-TOUCH and CAPA are accepted, and have no effect.",
];

pub(crate) struct Settings {
    pub(crate) id: i64,
    pub(crate) name: Option<String>,
    pub(crate) user: String,
    pub(crate) is_resp3: bool,
    /// The flags of `CLIENT TRACKING`; empty while it is off.
    tracking: Vec<&'static str>,
    /// How many of the next replies the client does not want.
    skipped: u64,
}

impl Settings {
    pub(crate) fn new(id: i64) -> Settings {
        Settings { id, name: None, user: "default".to_owned(), is_resp3: false, tracking: vec![], skipped: 0 }
    }

    /// Whether the client wants the reply to its present request.
    pub(crate) fn takes_reply(&mut self) -> bool {
        let takes = self.skipped == 0;
        self.skipped = self.skipped.saturating_sub(1);
        takes
    }

    /// Answers `CLIENT` with these words.
    pub(crate) fn answer(&mut self, subcommand: &str, words: &[&str]) -> Reply {
        let has = |option: &str| words.iter().any(|word| word.eq_ignore_ascii_case(option));
        let redirect = Reply::Number(if self.tracking.is_empty() { -1 } else { 0 });
        match (subcommand, words) {
            ("setname", [name]) => self.name = Some((*name).to_owned()).filter(|name| !name.is_empty()),
            ("tracking", [_, ..]) if has("on") => {
                self.tracking =
                    ["on", "bcast", "optin", "optout", "noloop"].into_iter().filter(|f| has(f)).collect();
            }
            ("tracking", [_, ..]) if has("off") => self.tracking.clear(),
            ("reply", [_]) if has("on") => self.skipped = 0,
            ("reply", [_]) if has("skip") => self.skipped = self.skipped.max(2),
            ("reply", [_]) if has("off") => self.skipped = u64::MAX,
            ("tracking" | "reply", [_, ..]) => return Reply::syntax_error(),
            ("setinfo", [_, _])
            | ("caching" | "no-evict" | "no-touch", [_])
            | ("capa", [_, ..])
            | ("unpause", []) => {}
            ("id", []) => return Reply::Number(self.id),
            ("getname", []) => return self.name.clone().map_or(Reply::Nil, Reply::Text),
            ("getredir", []) => return redirect,
            ("trackinginfo", []) => {
                let flags = if self.tracking.is_empty() { vec!["off"] } else { self.tracking.clone() };
                let (flags, prefixes) = (Reply::texts(flags), Reply::List(vec![]));
                return Reply::Map(vec![("flags", flags), ("redirect", redirect), ("prefixes", prefixes)]);
            }
            ("info", []) | ("list", _) => return Reply::Text(self.line(subcommand)),
            ("unblock", [_, ..]) => return Reply::Number(0),
            ("kill" | "pause", [_, ..]) => {
                return Reply::error("ERR no client of this port may disturb another");
            }
            ("help", []) => return Reply::texts(HELP),
            _ => return Reply::unknown_subcommand("CLIENT", subcommand),
        }
        Reply::OK
    }

    fn line(&self, subcommand: &str) -> String {
        let Settings { id, user, .. } = self;
        let (name, resp) = (self.name.as_deref().unwrap_or_default(), 2 + u8::from(self.is_resp3));
        format!("id={id} name={name} idle=0 flags=N db=0 cmd=client|{subcommand} user={user} resp={resp}\n")
    }
}
