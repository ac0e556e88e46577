//! The writes that only a former Redis primary had: the files in which witnesses have saved them, or that there is none.

use primacy_core::state::findings::{Finding, FindingKind, Remedy, shell_word};
use primacy_core::view::Facts;
use primacy_core::{Epoch, Group, GroupName, MemberName, NodeId, Proof, Rewind, RewindEnd, Transition};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long after a failover the lack of a file is reported.
const LACK_SHOWN_FOR: Duration = Duration::from_hours(7 * 24);

/// A file in the data directory of a node, with writes that only a former Redis primary had.
#[derive(Clone, Debug)]
pub struct OrphanFile {
    /// The node.
    pub node: NodeId,
    /// The absolute path on its host.
    pub path: String,
    /// The size of the file.
    pub bytes: u64,
    /// What an operator can do with it.
    pub state: OrphanFileState,
}

/// Whether a file can be replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OrphanFileState {
    /// The file can be replayed as it is.
    Ready,
    /// The witness never saw which database its first writes went to.
    NoDatabase,
    /// The file lacks the first of the lost writes, or was not written to its end.
    Incomplete,
    /// An operator has replayed the file.
    Replayed,
}

impl OrphanFile {
    /// The extension that a replay gives the file.
    pub const REPLAYED: &str = "replayed";

    /// The file name without the extension. The transition of `epoch` has replaced `member`.
    pub fn stem(group: &GroupName, member: &MemberName, epoch: Epoch) -> String {
        format!("{group}-{member}-before-epoch-{epoch}")
    }

    /// One file for each [stem](Self::stem). A former witness has an earlier part of the same writes.
    pub fn by_stem(mut files: Vec<OrphanFile>) -> BTreeMap<String, OrphanFile> {
        files.sort_by_key(|file| (file.state == OrphanFileState::Replayed, file.bytes));
        let mut all = BTreeMap::new();
        for file in files {
            all.insert(file.without_extension().rsplit('/').next().unwrap_or_default().to_owned(), file);
        }
        all
    }

    fn without_extension(&self) -> &str {
        self.path.rsplit_once('.').map_or("", |(rest, _)| rest)
    }
}

pub(super) fn findings(
    facts: &Facts<'_>,
    files: &BTreeMap<String, OrphanFile>,
    group: &Group,
) -> Vec<Finding> {
    let finding = |t: &Transition| {
        let from = t.from.as_ref().filter(|_| !files.is_empty() || t.orphaned_bytes.is_some())?;
        if let Some(file) = files.get(&OrphanFile::stem(&t.group, from, t.epoch)) {
            return saved(facts, group, t, from, file);
        }
        // The stream of an idle primary grows by its pings.
        let changed_no_key =
            |it: &Rewind| it.member == *from && matches!(it.end, Some(RewindEnd::Done { keys: 0, .. }));
        let bytes = t.orphaned_bytes.filter(|_| {
            !t.rewinds.iter().any(changed_no_key) && facts.wall.since(t.started_at) < LACK_SHOWN_FOR
        })?;
        let detail = format!(
            "Lost writes cannot be replayed so far: no node reports a file of the {bytes} bytes that only {from} had before the failover on {}",
            t.started_at
        );
        Some(Finding::new(FindingKind::WritesNotSaved, detail))
    };
    group
        .newest_first()
        .filter(|t| group.spec.is_redis() && !t.lost.is_nothing())
        .filter_map(finding)
        .collect()
}

fn saved(
    facts: &Facts<'_>,
    group: &Group,
    t: &Transition,
    from: &MemberName,
    file: &OrphanFile,
) -> Option<Finding> {
    let OrphanFile { node, path, bytes, state } = file;
    // No direct client was known then, which also holds where gates were the fence. Each such write has failed for its client, or a gate
    // has sent it again. A replay would run it a second time.
    let is_needless = t.lost_by_clients().is_nothing()
        || (t.lost_through_gates().is_nothing() && matches!(t.proof, Some(Proof::Sealed { .. })));
    let (flaw, replay) = match state {
        OrphanFileState::Replayed => return None,
        OrphanFileState::Ready | OrphanFileState::NoDatabase | OrphanFileState::Incomplete if is_needless => {
            ("", None)
        }
        OrphanFileState::Ready if facts.view.serves(group, facts.now) => ("", replay(group, file)),
        OrphanFileState::Ready => {
            ("", Some(Remedy::repair("replay it when the primary accepts writes, and every node reaches it")))
        }
        OrphanFileState::NoDatabase => (
            ". The file does not name the database of its first writes",
            Some(Remedy::repair(
                "find that database by the keys, and give the file to `redis-cli --pipe` with -n",
            )),
        ),
        OrphanFileState::Incomplete => {
            (". The file is incomplete", Some(Remedy::repair("read it, and repeat the writes that you need")))
        }
    };
    let more = t
        .orphaned_bytes
        .filter(|all| all > bytes)
        .map(|all| format!(". In all, {from} had {all} such bytes"));
    let unacknowledged = if is_needless {
        "; no gate has acknowledged these writes, no direct client was known, and gates may have sent them again"
    } else if t.lost_through_gates().is_nothing() {
        "; no gate has acknowledged these writes, so discard them if all clients use gates"
    } else {
        ""
    };
    let detail = format!(
        "n{node} has saved {bytes} bytes of writes that only {from} had, in {path}{flaw}{}{unacknowledged}",
        more.unwrap_or_default()
    );
    let discard = Remedy::Run {
        purpose: format!("to discard them, on the host of n{node}"),
        command: format!("rm {}", shell_word(path)),
    };
    Some(Finding::new(FindingKind::WritesSaved, detail).remedies(replay).remedy(discard))
}

fn replay(group: &Group, file: &OrphanFile) -> Option<Remedy> {
    const CAUTION: &str = "to replay them over newer values, unless clients or gates have sent them again";
    let (address, node) = (&group.primary_member()?.address, file.node);
    // Only the applications know their certificate.
    if address.tls {
        return Some(Remedy::repair(format!(
            "{CAUTION}, give the file to `redis-cli --pipe` with the login and the TLS options of an application, and delete it"
        )));
    }
    let replayed = format!("{}.{}", file.without_extension(), OrphanFile::REPLAYED);
    let [host, path, replayed] = [&address.host, &file.path, &replayed].map(|word| shell_word(word));
    let cli = format!("redis-cli -h {host} -p {}", address.port);
    // The key never exists: its deletion tries the login. In a Redis Cluster it may belong to another shard.
    let (trial, moved) = match group.spec.shard() {
        None => ("del primacy:fence-probe", ""),
        Some(_) => ("ping", " (writes to slots that have moved since fail with MOVED)"),
    };
    Some(Remedy::Run {
        purpose: format!(
            "{CAUTION}{moved}, on the host of n{node} with the applications' password in REDISCLI_AUTH"
        ),
        // The file is renamed first, so that no write runs twice.
        command: format!("{cli} -e {trial} && mv {path} {replayed} && {cli} --pipe < {replayed}"),
    })
}
