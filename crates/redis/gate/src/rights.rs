//! Whether the user of a client may run the commands that the gate adds to its connection.
//!
//! To try them would fill `ACL LOG` with commands that the application never sent. So the control user looks the rights up.
//!
//! Without `ROLE`, and under `CLIENT TRACKING` with `NOLOOP`, each held reply takes a second round trip. Without
//! `SPUBLISH`, a `WAIT` after a switch gets the count of a new connection from Redis 7.2 on. Without `EVAL`, a script can
//! hide that the fence has refused its writes.

use primacy_core::Moment;
use primacy_redis::Server;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// The rights of a user whose clients are active are looked up so often.
const LOOK_UP_EVERY: Duration = Duration::from_secs(10);

/// A command of the gate.
#[derive(Clone, Copy)]
pub(crate) enum Right {
    Role,
    LastEntry,
    Publish,
    EmptyWrite,
    ReadOnly,
    FenceCheck,
}

/// Each [`Right`] with its ACL categories.
const COMMANDS: [(&str, &[&str]); 6] = [
    ("role", &["@admin", "@dangerous", "@fast"]),
    ("xrevrange", &["@read", "@stream", "@slow"]),
    ("spublish", &["@pubsub", "@fast"]),
    ("function|restore", &["@write", "@scripting", "@slow"]),
    ("readonly", &["@connection", "@fast"]),
    ("eval", &["@scripting", "@slow"]),
];

pub(crate) struct Rights {
    pub(crate) user: Box<[u8]>,
    allowed: [AtomicBool; COMMANDS.len()],
    are_known: AtomicBool,
    due_us: AtomicU64,
}

impl Rights {
    /// Until the first answer a barrier stands in for `ROLE`. Nothing could stand in for the others.
    pub(crate) fn new(user: &[u8]) -> Rights {
        Rights {
            user: user.into(),
            allowed: [false, true, true, true, true, true].map(AtomicBool::new),
            are_known: AtomicBool::new(false),
            due_us: AtomicU64::new(0),
        }
    }

    pub(crate) fn allow(&self, right: Right) -> bool {
        self.allowed[right as usize].load(Ordering::Relaxed)
    }

    /// Whether the server has told them.
    pub(crate) fn are_known(&self) -> bool {
        self.are_known.load(Ordering::Acquire)
    }

    pub(crate) fn withdraw(&self, right: Right) {
        self.allowed[right as usize].store(false, Ordering::Relaxed);
    }

    /// Whether the caller must have them looked up now.
    pub(crate) fn take_due(&self, at: Moment) -> bool {
        let next = |due_us| (at.0 >= due_us).then(|| at.after(LOOK_UP_EVERY).0);
        self.due_us.try_update(Ordering::Relaxed, Ordering::Relaxed, next).is_ok()
    }

    /// If the server does not tell, the gate tries.
    pub(crate) fn take_in(&self, told: Option<[bool; COMMANDS.len()]>) {
        let allowed = told.unwrap_or([true; COMMANDS.len()]);
        self.allowed.iter().zip(allowed).for_each(|(known, found)| known.store(found, Ordering::Relaxed));
        self.are_known.store(told.is_some(), Ordering::Release);
    }

    pub(crate) async fn look_up(&self, primary: &Server) {
        // A leader closes the control connections of other nodes before it acts.
        for _ in 0..2 {
            if let Ok(allowed) = primary.rights(&self.user, COMMANDS).await {
                return self.take_in(allowed);
            }
        }
    }
}
