//! Puts the present passwords into the file of a server, and leaves all else in it as it is.

use crate::Passwords;
use crate::link::logins::{DEFAULT_DENIED, replication_password, split_user};
use crate::link::users::{hash, password_hash};
use crate::probe::boot::files::Line;
use primacy_core::servers::users::DeclaredUser;
use primacy_core::view::compare::PasswordHash;
use primacy_core::{CollectOrdered, DEFAULT_USER, GroupName, MemberName, REPLICATION_USER_PREFIX};
use std::collections::BTreeSet;
use std::path::Path;

/// Takes the commands away that change all keys. They name none, so Redis checks no key pattern for them.
const OF_ALL_KEYS_DENIED: &str = "-flushall -flushdb -swapdb";

/// A user whose passwords a node has in its files.
#[derive(Clone, Debug)]
pub struct UserPasswords {
    /// The name.
    pub name: String,
    /// The password, and the old one that is still valid.
    pub passwords: Passwords,
    /// The passwords that the files have named before.
    pub former: Vec<PasswordHash>,
    /// The rights of the user; empty if the user is defined elsewhere.
    pub rules: Vec<String>,
}

impl UserPasswords {
    /// What the node declares on the servers.
    pub fn declared(&self) -> DeclaredUser {
        DeclaredUser {
            withdrawn: BTreeSet::new(),
            valid: self.passwords.all().map(password_hash).collect_ordered(),
            former: self.former.iter().cloned().collect_ordered(),
            rules: self.rules.clone(),
        }
    }
}

/// The words of these rules. No category gives a command that can undo a fence. Nor does one give a user with only some
/// keys a command that destroys the keys of all users. A later rule that names such a command gives it, except `CONFIG REWRITE`.
pub fn fenced_rules(rules: &str) -> Vec<String> {
    let is_among = |rule: &str, list: &[&str]| list.iter().any(|one| one.eq_ignore_ascii_case(rule));
    let words = words_by_selector(rules);
    let limited = words.iter().map(|(selector, word, rule)| {
        let mut own = words.iter().filter(|(other, ..)| other == selector);
        let has_all_keys = own.any(|(.., rule)| is_among(rule, &["~*", "allkeys", "%RW~*", "%W~*"]));
        let is_wide = is_among(rule, &["allcommands", "+@all", "+@admin", "+@dangerous", "+@slow"]);
        let may_flush = is_wide || is_among(rule, &["+@write", "+@keyspace", "+@fast"]);
        let may_rewrite = is_among(rule, &["+config", "+config|rewrite"]);
        let denied = [
            is_wide.then_some(DEFAULT_DENIED),
            may_rewrite.then_some("-config|rewrite"),
            (may_flush && !has_all_keys).then_some(OF_ALL_KEYS_DENIED),
        ];
        word.replace(rule, &[Some(*rule)].into_iter().chain(denied).flatten().collect::<Vec<_>>().join(" "))
    });
    limited.collect::<Vec<_>>().join(" ").split_whitespace().map(str::to_owned).collect()
}

/// Each word with the number of its selector, which is 0 outside parentheses, and with the rule in that word.
fn words_by_selector(rules: &str) -> Vec<(usize, &str, &str)> {
    let mut selector = 0;
    let numbered = (1..).zip(rules.split_whitespace()).map(|(place, word)| {
        let own = if word.starts_with('(') { place } else { selector };
        selector = if word.ends_with(')') { 0 } else { own };
        (own, word, word.trim_matches(['(', ')']))
    });
    numbered.collect()
}

/// The line that gives the user `default` a password.
pub fn require_password(password: &str) -> String {
    format!("\n# The password of applications.\n{}\n", requirepass(password))
}

/// `text` with the passwords of the nodes, those derived from them, and those of `users`. A line `requirepass` takes
/// only one password, so the nodes add the old one at run time.
pub fn with_passwords(
    text: &str,
    group: &GroupName,
    control: &UserPasswords,
    users: &[UserPasswords],
) -> String {
    let named = |name: &str| users.iter().chain([control]).find(|user| user.name == name);
    let passwords_of = |name: &str| -> Option<Vec<String>> {
        let Some(member) = split_user(name).0.strip_prefix(REPLICATION_USER_PREFIX) else {
            return Some(named(name)?.passwords.all().map(str::to_owned).collect());
        };
        let member: MemberName = member.parse().ok()?;
        Some(control.passwords.all().map(|password| replication_password(password, group, &member)).collect())
    };
    let lines = Line::all(Path::new(""), text);
    let last = |directive: &str| lines.iter().rfind(|line| line.directive == directive);
    let of_default = named(DEFAULT_USER).map(|user| user.passwords.first());
    let renewed = |line: &Line| match line.directive.as_str() {
        "requirepass" => of_default.map(requirepass),
        "masterauth" => {
            Some(format!("masterauth {}", quoted(passwords_of(&last("masteruser")?.value())?.first()?)))
        }
        _ => line.user().and_then(|(name, rules)| Some(user_line(name, rules, &passwords_of(name)?))),
    };
    let mut all: Vec<String> = text.lines().map(str::to_owned).collect();
    for line in &lines {
        if let Some(renewed) = renewed(line) {
            all[line.number - 1] = renewed;
        }
    }
    // A file without `masteruser` may be an aclfile, which takes only users.
    let added = of_default.filter(|_| last("requirepass").is_none() && last("masteruser").is_some());
    all.join("\n") + "\n" + &added.map_or_default(require_password)
}

/// The passwords take the place of the first one. A later `nopass` stays in force.
fn user_line(name: &str, rules: &[String], passwords: &[String]) -> String {
    let is_password = |rule: &String| rule.starts_with(['#', '>']);
    let mut words: Vec<String> =
        rules.iter().filter(|rule| !is_password(rule)).map(|rule| quoted(rule)).collect();
    let at = rules.iter().position(is_password).unwrap_or(0);
    words.splice(at..at, passwords.iter().map(|password| format!("#{}", hash(password))));
    format!("user {} {}", quoted(name), words.join(" "))
}

fn requirepass(password: &str) -> String {
    format!("requirepass \"{}\"", escaped(password))
}

pub(crate) fn quoted(word: &str) -> String {
    if word.contains([' ', '"', '\'']) { format!("\"{}\"", escaped(word)) } else { word.to_owned() }
}

fn escaped(word: &str) -> String {
    word.replace('\\', "\\\\").replace('"', "\\\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_with_some_keys_may_flush_only_by_name() {
        for (rules, last) in [
            ("~orders:* +@all -@admin", Some("-flushall")),
            ("~orders:* +@read +@WRITE", Some("-flushall")),
            ("%R~* (~orders:* +@keyspace)", Some("-flushall")),
            ("~orders:* +@all +flushall", Some("+flushall")),
            ("~orders:* +@all (~* +@read)", Some("-flushall")),
            ("(~a:* +get) +@all (+get) allkeys", None),
            ("~orders:* +@read", None),
        ] {
            let words = fenced_rules(rules);
            assert_eq!(
                words.iter().map(String::as_str).rfind(|word| word.ends_with("flushall")),
                last,
                "{rules}"
            );
        }
    }
}
