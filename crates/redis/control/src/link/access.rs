//! The user, password and TLS settings with which Primacy logs in to a server. Secrets appear in no message.

use crate::link::users::password_hash;
use primacy_core::DEFAULT_USER;
use primacy_core::view::compare::PasswordHash;
use redis::{RedisWrite, ToRedisArgs};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A password, and an optional second one that is tried when a server refuses the first. While an operator
/// changes a password, some servers accept the old one and some the new one. All clones share which one was
/// accepted last.
#[derive(Clone)]
pub struct Passwords {
    first: String,
    second: Option<String>,
    /// The passwords that the files have named before. A node logs in with them, but gives them to no server.
    former: Vec<String>,
    /// Which of the known ones is sent.
    present: Arc<AtomicUsize>,
}

impl Passwords {
    /// Adds the second password. Replicas log in with the first one.
    #[must_use]
    pub fn or(self, second: Option<String>) -> Self {
        Passwords { second, ..self }
    }

    /// Adds the passwords that the files have named before.
    #[must_use]
    pub fn formerly(self, former: Vec<String>) -> Self {
        Passwords { former, ..self }
    }

    /// Leaves out those of the former passwords that have one of these hashes.
    #[must_use]
    pub fn without(mut self, unused: &[PasswordHash]) -> Self {
        self.former.retain(|password| !unused.contains(&password_hash(password)));
        self
    }

    /// The one that is tried first.
    pub fn first(&self) -> &str {
        &self.first
    }

    /// The first one, and the second if there is one.
    pub fn all(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.first).chain(&self.second).map(String::as_str)
    }

    /// All passwords, including the former ones.
    pub(crate) fn known(&self) -> impl Iterator<Item = &str> {
        self.all().chain(self.former.iter().map(String::as_str))
    }

    /// The password to send now.
    pub(crate) fn present(&self) -> &str {
        self.known().nth(self.present.load(Ordering::Relaxed)).unwrap_or(&self.first)
    }
}

impl ToRedisArgs for Passwords {
    fn write_redis_args<W: ?Sized + RedisWrite>(&self, out: &mut W) {
        out.write_arg(self.present().as_bytes());
    }
}

impl From<String> for Passwords {
    fn from(first: String) -> Self {
        Passwords { first, second: None, former: vec![], present: Arc::default() }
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
    /// One access for each known password, the present one first.
    pub(crate) fn each_password(&self) -> Vec<Access> {
        let Some(passwords) = &self.password else { return vec![self.clone()] };
        let present = passwords.present();
        let all = std::iter::once(present).chain(passwords.known().filter(|password| *password != present));
        all.map(|password| Access { password: Some(password.into()), ..self.clone() }).collect()
    }

    /// From now on sends the first password that a server accepts, if there is one.
    pub(crate) fn prefer(&self, is_accepted: impl Fn(&str) -> bool) {
        if let Some(passwords) = &self.password
            && let Some(index) = passwords.known().position(is_accepted)
        {
            passwords.present.store(index, Ordering::Relaxed);
        }
    }

    /// From now on sends the password that `other` sends, if it is a known one.
    pub(crate) fn prefer_that_of(&self, other: &Access) {
        self.prefer(|password| other.password.as_ref().is_some_and(|other| other.present() == password));
    }

    /// Primacy's own ACL user, if it has one. Only nodes log in as that user. Applications log in as
    /// `default` too.
    pub fn own_user(&self) -> Option<&str> {
        let named = self.username.as_deref().filter(|name| *name != DEFAULT_USER);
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
