//! The user, password and TLS settings with which Primacy logs in to a server. Secrets appear in no message.

use redis::{RedisWrite, ToRedisArgs};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A password, and an optional second one that is tried when a server refuses the first. While an operator
/// changes a password, some servers accept the old one and some the new one. All clones share which one was
/// accepted last.
#[derive(Clone)]
pub struct Passwords {
    first: String,
    second: Option<String>,
    /// Whether the second password is sent.
    turned: Arc<AtomicBool>,
}

impl Passwords {
    /// Adds the second password. Replicas log in with the first one.
    #[must_use]
    pub fn or(self, second: Option<String>) -> Self {
        Passwords { second, ..self }
    }

    pub(crate) fn first(&self) -> &str {
        &self.first
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.first).chain(&self.second).map(String::as_str)
    }

    /// The password to send now.
    fn present(&self) -> &str {
        let second = self.second.as_ref().filter(|_| self.turned.load(Ordering::Relaxed));
        second.unwrap_or(&self.first)
    }
}

impl ToRedisArgs for Passwords {
    fn write_redis_args<W: ?Sized + RedisWrite>(&self, out: &mut W) {
        out.write_arg(self.present().as_bytes());
    }
}

impl From<String> for Passwords {
    fn from(first: String) -> Self {
        Passwords { first, second: None, turned: Arc::default() }
    }
}

impl From<&str> for Passwords {
    fn from(first: &str) -> Self {
        first.to_owned().into()
    }
}

impl fmt::Debug for Passwords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

/// The user, the password and the TLS settings for the members of a group.
#[derive(Clone, Default)]
pub struct Access {
    /// The ACL user; none is the default user.
    pub username: Option<String>,
    /// The user's password; without one no `AUTH` is sent.
    pub password: Option<Passwords>,
    /// The trusted certificate authorities and the client certificate for `rediss://` addresses.
    pub tls: Option<Arc<rustls::ClientConfig>>,
}

impl Access {
    /// Sends the other password from now on. Returns false if there is only one.
    pub(crate) fn turn_to_other_password(&self) -> bool {
        let two = self.password.as_ref().filter(|passwords| passwords.second.is_some());
        two.is_some_and(|passwords| {
            passwords.turned.fetch_xor(true, Ordering::Relaxed);
            true
        })
    }

    /// Primacy's own ACL user, if it has one. Only nodes log in as that user. Applications log in as
    /// `default` too.
    pub(crate) fn own_user(&self) -> Option<&str> {
        let named = self.username.as_deref().filter(|name| *name != "default");
        named.filter(|_| self.password.is_some())
    }
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access")
            .field("username", &self.username)
            .field("password", &self.password)
            .field("tls", &self.tls.is_some())
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_password_is_never_shown() {
        let access = Access { username: Some("primacy".into()), password: Some("s3cret".into()), tls: None };
        let shown = format!("{access:?}");
        assert!(shown.contains("primacy") && !shown.contains("s3cret"), "{shown}");
    }
}
