//! The writes that only a former Redis primary had: the files in which witnesses have saved them, or that there is none.

use super::{Finding, FindingKind, Remedy, shell_word};
use crate::{Epoch, Group, GroupName, MemberName, NodeId, Transition};

/// A file of such writes in the data directory of a node.
#[derive(Clone, Debug)]
pub struct OrphanFile {
    /// The node.
    pub node: NodeId,
    /// The absolute path on its host.
    pub path: String,
    /// Its size.
    pub bytes: u64,
    /// What an operator can do with it.
    pub state: OrphanFileState,
}

/// Whether a file can be replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OrphanFileState {
    /// As it is.
    Ready,
    /// The witness never saw which database its first writes went to.
    NoDatabase,
    /// It lacks the first of the lost writes, or was not written to its end.
    Incomplete,
    /// An operator has done that.
    Replayed,
}

impl OrphanFile {
    /// The extension that a replay gives it.
    pub const REPLAYED: &str = "replayed";

    /// Its name without the extension. The transition of `epoch` has replaced `member`.
    pub fn stem(group: &GroupName, member: &MemberName, epoch: Epoch) -> String {
        format!("{group}-{member}-before-epoch-{epoch}")
    }

    fn without_extension(&self) -> &str {
        self.path.rsplit_once('.').map_or("", |(rest, _)| rest)
    }
}

pub(super) fn findings(files: &[OrphanFile], group: &Group) -> Vec<Finding> {
    let mut found = Vec::new();
    let lossy = group.newest_first().filter(|t| group.spec.is_redis() && !t.lost.is_nothing());
    for (age, t) in lossy.enumerate().take(if files.is_empty() { 1 } else { usize::MAX }) {
        let Some(from) = &t.from else { continue };
        let name = format!("/{}", OrphanFile::stem(&t.group, from, t.epoch));
        // A former witness has an earlier part of the same writes.
        let of_it = files.iter().filter(|file| file.without_extension().ends_with(&name));
        match (
            of_it.max_by_key(|file| (file.state == OrphanFileState::Replayed, file.bytes)),
            t.orphaned_bytes,
        ) {
            (Some(file), _) => found.extend(saved(group, t, from, file)),
            (None, Some(bytes)) if age == 0 => {
                let detail = format!(
                    "no node has a file of the {bytes} bytes that only {from} had before epoch {}",
                    t.epoch
                );
                found.push(Finding::new(FindingKind::WritesNotSaved, detail));
            }
            (None, _) => {}
        }
    }
    found
}

fn saved(group: &Group, t: &Transition, from: &MemberName, file: &OrphanFile) -> Option<Finding> {
    let OrphanFile { node, path, bytes, state } = file;
    let (flaw, replay) = match state {
        OrphanFileState::Replayed => return None,
        OrphanFileState::Ready => ("", replay(group, file)),
        OrphanFileState::NoDatabase => (
            "; it does not name the database of its first writes",
            Some(Remedy::repair("find that database by the keys, and give it to `redis-cli --pipe` with -n")),
        ),
        OrphanFileState::Incomplete => {
            ("; it is incomplete", Some(Remedy::repair("read it, and repeat the writes that you need")))
        }
    };
    let more =
        t.orphaned_bytes.filter(|all| all > bytes).map(|all| format!("; its stream had {all} such bytes"));
    let detail = format!(
        "n{node} has saved {bytes} bytes of writes that only {from} had, in {path}{flaw}{}",
        more.unwrap_or_default()
    );
    let discard = Remedy::Run {
        purpose: format!("to discard them, on the host of n{node}"),
        command: format!("rm {}", shell_word(path)),
    };
    Some(Finding::new(FindingKind::WritesSaved, detail).remedies(replay).remedy(discard))
}

fn replay(group: &Group, file: &OrphanFile) -> Option<Remedy> {
    const CAUTION: &str = "to replay them over newer values, unless clients have sent them again";
    let (address, node) = (&group.primary_member()?.address, file.node);
    // Only the applications know their certificate.
    if address.tls {
        return Some(Remedy::repair(format!(
            "{CAUTION}, give the file to `redis-cli --pipe` with the login and the TLS options of an application, and delete it"
        )));
    }
    let replayed = format!("{}.{}", file.without_extension(), OrphanFile::REPLAYED);
    let [host, path, replayed] = [&address.host, &file.path, &replayed].map(|word| shell_word(word));
    Some(Remedy::Run {
        purpose: format!(
            "{CAUTION}, on the host of n{node} with the applications' password in REDISCLI_AUTH"
        ),
        command: format!("redis-cli -h {host} -p {} --pipe < {path} && mv {path} {replayed}", address.port),
    })
}
