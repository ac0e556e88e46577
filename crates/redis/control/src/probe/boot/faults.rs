//! What a server would do wrong if it started with its files, and which lines to change.
//!
//! `CONFIG REWRITE`, which Sentinel sends with each change of a role, causes most of these faults. It copies
//! the users and settings in force into the main file, behind the `include` that gave them.

mod shard;

use super::files::{Files, Line};
use crate::link::users::{User, hash};
use primacy_core::REPLICATION_USER_PREFIX;
use primacy_core::view::{BootFault, BootFence, FENCED_MIN_REPLICAS};
use primacy_core::{CollectOrdered, DEFAULT_USER};
use std::collections::{BTreeMap, BTreeSet};

const NO_START: &str = BootFault::NO_START;
const UNFENCED: &str = BootFault::UNFENCED;
const WRONG_LOGIN: &str = BootFault::WRONG_LOGIN;

/// The logins that work now, and must work after a restart.
#[derive(Default)]
pub(crate) struct Logins {
    /// The user of the nodes, and the hashes of their passwords.
    pub(crate) control: Option<(String, BTreeSet<String>)>,
    /// The user `default` of the running server.
    pub(crate) default: Option<User>,
}

pub(super) fn verdict(files: &Files, logins: &Logins) -> BootFence {
    let (no_start, lifted) = (no_start(files), lifted(files));
    let has_the_lines = files.lines.iter().any(Line::names_replication_user);
    let unfenced = lifted.first().map(|(why, _)| format!("{} has {why}", files.main.display()));
    if let Some(why) = unfenced.clone().filter(|_| !has_the_lines && no_start.is_empty()) {
        return BootFence::Open { why };
    }
    let lacks: Vec<String> = lifted.iter().map(|(_, line)| format!("`{line}`")).collect();
    let unfenced = unfenced.filter(|_| has_the_lines).map(|why| {
        format!("{why}; end that file with {}, as in the lines of `primacy redis-conf`", lacks.join(" and "))
    });
    let kinds = [
        (NO_START, no_start),
        (UNFENCED, unfenced.into_iter().chain(shard::admitted_at_start(files)).collect()),
        (WRONG_LOGIN, wrong_logins(files, logins)),
    ];
    let faults = kinds.iter().flat_map(|(kind, all)| all.iter().map(move |why| format!("it {kind}: {why}")));
    let why = faults.collect::<Vec<_>>().join("; and ");
    if why.is_empty() { BootFence::Fenced } else { BootFence::Open { why } }
}

/// Each setting that lifts the fence, and the line that restores it.
pub(crate) fn lifted(files: &Files) -> Vec<(String, String)> {
    let value = |directive| files.last(directive).map(|line| line.value().to_lowercase());
    let source = value("replicaof").filter(|source| source != "no one");
    let source = match source {
        _ if shard::is_in_cluster(files) => None,
        None => Some(
            "no replicaof in force: it starts as a primary, and an empty one wipes its replicas".to_owned(),
        ),
        Some(source) if source.split_once(' ').is_some_and(|(host, port)| is_nowhere(host, port)) => None,
        Some(source) => Some(format!("replicaof {source}: it then follows that server")),
    };
    let given = value("min-replicas-to-write").unwrap_or_else(|| "none".to_owned());
    let too_few = (!given.parse().is_ok_and(|n: u64| n >= FENCED_MIN_REPLICAS))
        .then(|| format!("{given} for min-replicas-to-write, where {FENCED_MIN_REPLICAS} keeps it fenced"));
    let has = |directive, bad: &str, so: &str| {
        value(directive).filter(|found| found == bad).map(|_| format!("{directive} {bad}{so}"))
    };
    let no_lag = has("min-replicas-max-lag", "0", ", which switches min-replicas-to-write off");
    let writable = has("replica-read-only", "no", ": it accepts writes as a replica");
    let all = [
        (source, "replicaof 127.0.0.1 1".to_owned()),
        (too_few, format!("min-replicas-to-write {FENCED_MIN_REPLICAS}")),
        (no_lag, "min-replicas-max-lag 1".to_owned()),
        (writable, "replica-read-only yes".to_owned()),
    ];
    all.into_iter().filter_map(|(why, line)| Some((why?, line))).chain(shard::left_to_gossip(files)).collect()
}

/// The address in the lines of `redis_conf`, where no server listens.
pub(crate) fn is_nowhere(host: &str, port: &str) -> bool {
    matches!(host, "127.0.0.1" | "::1" | "localhost") && port == "1"
}

/// The lines that define a user once more. The line that stays is the last one of an included file, which no
/// `CONFIG REWRITE` has written, or else the last one.
pub(crate) fn duplicates(files: &Files) -> Vec<&Line> {
    let mut users = files.users().unwrap_or_default();
    users.sort_by_key(|line| line.file != files.main);
    let mut seen = BTreeSet::new();
    let mut twice: Vec<&Line> =
        users.into_iter().rev().filter(|line| !seen.insert(line.values.first())).collect();
    twice.reverse();
    twice
}

fn no_start(files: &Files) -> Vec<String> {
    let gone = |line: &Line| {
        format!(
            "{} names {}, which does not exist; create it, or remove that line",
            places([line]),
            line.value()
        )
    };
    let mut faults: Vec<String> = files.dangling.iter().map(gone).collect();
    faults.extend(shard::refused_source(files));
    let twice = duplicates(files);
    if !twice.is_empty() {
        let names: BTreeSet<&str> =
            twice.iter().filter_map(|line| line.user()).map(|(name, _)| name).collect_ordered();
        let names = Vec::from_iter(names).join(", ");
        faults.push(format!(
            "\"Duplicate user\", because its files define {names} twice; remove {}",
            places(twice)
        ));
    }
    let beside: Vec<&Line> = files.lines.iter().filter(|line| line.user().is_some()).collect();
    if let Some((acl, _)) = files.acl.as_ref().filter(|_| !beside.is_empty()) {
        let (lines, acl) = (places(beside), acl.display());
        faults.push(format!("Redis refuses lines `user` beside an aclfile; move {lines} to {acl}"));
    }
    faults
}

fn wrong_logins(files: &Files, logins: &Logins) -> Vec<String> {
    let Some(users) = files.users() else { return vec![] };
    let of_applications = logins.default.as_ref().and_then(|running| applications(files, running));
    let mut faults = Vec::from_iter(of_applications.map(|(_, fault)| fault));
    let starts_on = files.rules_of(DEFAULT_USER).is_none_or(|rules| User::from_rules(rules).on);
    if starts_on && logins.default.as_ref().is_some_and(|running| !running.on) {
        let file = files.acl.as_ref().map_or(&files.main, |(path, _)| path).display();
        faults.push(format!(
            "the user default is off now, and would log in again; write `user default off` in {file}"
        ));
    }
    if !files.lines.iter().chain(users).any(Line::names_replication_user) {
        return faults;
    }
    let accepts = |name: &str, hashes: &BTreeSet<String>| {
        files
            .rules_of(name)
            .map(User::from_rules)
            .is_some_and(|user| user.nopass || !user.hashes.is_disjoint(hashes))
    };
    let home = files.acl.as_ref().map(|(path, _)| path.clone());
    let home = home.or(files.own_include().map(|(_, path)| path)).unwrap_or_else(|| files.main.clone());
    let renew = format!(
        "give {} the present lines of `primacy redis-conf`, whose option --renew replaces old passwords",
        home.display()
    );
    if let Some((name, _)) = logins.control.as_ref().filter(|(name, hashes)| !accepts(name, hashes)) {
        faults.push(format!("its files do not give the user {name} the password of the nodes; {renew}"));
    }
    let login = ["masteruser", "masterauth"].map(|directive| files.last(directive));
    let [user, password] = login.map(|line| line.map_or_default(Line::value));
    let user = shard::defined_name(files, user);
    if !user.starts_with(REPLICATION_USER_PREFIX) || !accepts(&user, &BTreeSet::from([hash(&password)])) {
        let own = files.own_include();
        let later =
            own.iter().flat_map(|(at, own)| files.lines[*at..].iter().filter(move |l| l.file != *own));
        let later: Vec<&Line> =
            later.filter(|l| ["masteruser", "masterauth"].contains(&&*l.directive)).collect();
        let remedy = if later.is_empty() { renew } else { format!("remove {}", places(later)) };
        faults.push(format!("its masteruser and masterauth are not those of its replication user; {remedy}"));
    }
    faults
}

/// The line that gives `default` other passwords than it has now, and what to do. Files that name none say
/// nothing: the command line may give one.
pub(crate) fn applications<'a>(files: &'a Files, running: &User) -> Option<(&'a Line, String)> {
    let line =
        files.users()?.into_iter().rfind(|line| line.user().is_some_and(|(name, _)| name == DEFAULT_USER));
    let (line, then, remedy) = if let Some(line) = line {
        let remedy = "write it there as >PASSWORD instead of the old one or nopass: requirepass has no effect beside it";
        (line, User::from_rules(line.user()?.1), remedy)
    } else {
        let line = files.last("requirepass").filter(|_| files.acl.is_none())?;
        let rule = if line.value().is_empty() { "nopass".to_owned() } else { format!(">{}", line.value()) };
        (line, User::from_rules(&[rule]), "write it there")
    };
    let agree = then.nopass == running.nopass
        && (then.hashes.is_empty() || !then.hashes.is_disjoint(&running.hashes));
    (running.on && !agree).then(|| {
        (
            line,
            format!("{} does not have the password that the user default has now; {remedy}", places([line])),
        )
    })
}

/// `lines 7, 9 of /etc/redis/redis.conf`.
fn places<'a>(lines: impl IntoIterator<Item = &'a Line>) -> String {
    let mut files = BTreeMap::<_, Vec<String>>::new();
    for line in lines {
        files.entry(&line.file).or_default().push(line.number.to_string());
    }
    let places = files.into_iter().map(|(file, numbers)| {
        let noun = if numbers.len() == 1 { "line" } else { "lines" };
        format!("{noun} {} of {}", numbers.join(", "), file.display())
    });
    places.collect::<Vec<_>>().join(" and ")
}
