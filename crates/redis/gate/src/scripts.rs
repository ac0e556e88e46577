//! The scripts that clients have loaded through a gate. Redis does not replicate them.
//!
//! A gate keeps the last 1,000, up to 16 MiB, since its node started. `SCRIPT FLUSH` makes only its own gate forget
//! them.

use crate::commands::Verb;
use crate::request::{Part, Request, words};
use bytes::Bytes;
use primacy_redis::Server;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use std::collections::HashMap;

const SCRIPTS_MAX: usize = 1_000;
const BYTES_MAX: usize = 16 << 20;
/// A promotion closes the other connections of the control user, also one that loads scripts.
const TRIES: usize = 3;

type Hash = [u8; 20];

#[derive(Default)]
pub(crate) struct Scripts {
    by_hash: HashMap<Hash, Script>,
    bytes: usize,
    uses: u64,
}

struct Script {
    body: Bytes,
    catches_errors: bool,
    /// Whether a client relies on its hash, and when it was used last. The least is forgotten first.
    rank: (bool, u64),
}

/// What a request that succeeded does to the scripts.
pub(crate) enum ScriptUse<'a> {
    Load { hash: Hash, body: &'a [u8], is_for_later: bool },
    Call(Hash),
    Flush,
}

impl ScriptUse<'_> {
    pub(crate) fn of(request: &Request) -> Option<ScriptUse<'_>> {
        let verb = request.class.verb.filter(|_| request.part == Part::Whole)?;
        let word = |at| words(&request.bytes).nth(at);
        let is_for_later = verb == Verb::ScriptLoad;
        if is_for_later || verb == Verb::Eval {
            let body = word(1 + usize::from(is_for_later))?;
            let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, body).as_ref().try_into().ok()?;
            Some(ScriptUse::Load { hash, body, is_for_later })
        } else if verb == Verb::EvalSha {
            let (mut hash, text) = (Hash::default(), str::from_utf8(word(1)?).ok()?);
            for (at, byte) in hash.iter_mut().enumerate() {
                *byte = u8::from_str_radix(text.get(2 * at..2 * at + 2)?, 16).ok()?;
            }
            Some(ScriptUse::Call(hash))
        } else {
            (verb == Verb::ScriptFlush).then_some(ScriptUse::Flush)
        }
    }
}

impl Scripts {
    /// Returns the body of a script that was not known.
    pub(crate) fn note(&mut self, used: &ScriptUse<'_>) -> Option<Bytes> {
        self.uses += 1;
        let (hash, body, is_relied_on) = match *used {
            ScriptUse::Load { hash, body, is_for_later } => (hash, Some(body), is_for_later),
            ScriptUse::Call(hash) => (hash, None, true),
            ScriptUse::Flush => {
                *self = Scripts::default();
                return None;
            }
        };
        if let Some(known) = self.by_hash.get_mut(&hash) {
            known.rank = (known.rank.0 || is_relied_on, self.uses);
            return None;
        }
        let body = Bytes::copy_from_slice(body?);
        self.bytes += body.len();
        self.by_hash.insert(
            hash,
            Script {
                body: body.clone(),
                catches_errors: catches_errors(&body),
                rank: (is_relied_on, self.uses),
            },
        );
        while self.by_hash.len() > SCRIPTS_MAX || self.bytes > BYTES_MAX {
            let least = *self.by_hash.iter().min_by_key(|(_, script)| script.rank)?.0;
            self.bytes -= self.by_hash.remove(&least)?.body.len();
        }
        Some(body)
    }

    /// True also for a script whose body the gate does not know.
    pub(crate) fn may_catch_errors(&self, hash: &Hash) -> bool {
        self.by_hash.get(hash).is_none_or(|script| script.catches_errors)
    }

    pub(crate) fn bodies(&self) -> Vec<Bytes> {
        self.by_hash.values().map(|script| script.body.clone()).collect()
    }
}

/// Whether a script can go on after a refused write: by `redis.pcall`, or by Lua's `pcall` or `xpcall`. A fenced server
/// does not begin one that declares its flags, unless it writes nothing.
pub(crate) fn catches_errors(body: &[u8]) -> bool {
    !body.starts_with(b"#!") && memchr::memmem::find(body, b"pcall").is_some()
}

/// Loads scripts into a member. If that fails, its clients get `NOSCRIPT`, as after a restart of a server.
pub(crate) async fn load(member: &Server, bodies: &[Bytes]) {
    for _ in (0..TRIES).filter(|_| !bodies.is_empty()) {
        match member.load_scripts(bodies).await {
            Ok(()) => return,
            Err(error) => {
                tracing::debug!(member = %member.address(), %error, "the gate cannot load its scripts");
            }
        }
    }
}
