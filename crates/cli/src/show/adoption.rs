//! What `adopt` and `release` do to the servers, and what the operator must do to their files.

use super::apply::ProblemReport;
use super::printable;
use crate::screen::Screen;
use crate::screen::table::Tone;
use crate::screen::units::plural;
use primacy_core::GroupSpec;
use primacy_redis::adoption::{FileCheck, FileState, Plan};
use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum AdoptionOutcome {
    Planned,
    Done,
    Refused,
    Undone,
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FileVerdict {
    Right,
    Wrong,
    Unseen,
}

/// `adopt -o json` and `release -o json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct AdoptionReport {
    pub(crate) group: String,
    pub(crate) dry_run: bool,
    /// `planned`, `done`, `refused`, `undone` or `failed`.
    pub(crate) outcome: AdoptionOutcome,
    pub(crate) steps: Vec<String>,
    pub(crate) files: Vec<FileEditReport>,
    pub(crate) problems: Vec<ProblemReport>,
    pub(crate) notes: Vec<String>,
}

/// A file of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct FileEditReport {
    pub(crate) member: String,
    pub(crate) file: String,
    /// `right`, `wrong` or `unseen`.
    pub(crate) state: FileVerdict,
    pub(crate) remark: Option<String>,
    pub(crate) run: Vec<String>,
    pub(crate) remove: Vec<FileLineReport>,
    pub(crate) add: Vec<String>,
}

/// A line of a file, without its password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct FileLineReport {
    pub(crate) number: usize,
    pub(crate) text: String,
}

impl AdoptionReport {
    pub(crate) fn new(group: &str, dry_run: bool) -> Self {
        let (steps, files, problems, notes) = Default::default();
        AdoptionReport {
            group: group.to_owned(),
            dry_run,
            outcome: AdoptionOutcome::Planned,
            steps,
            files,
            problems,
            notes,
        }
    }

    /// Adds a plan that has not begun.
    pub(crate) fn add(&mut self, spec: &GroupSpec, plan: &Plan) {
        let steps = plan.steps.iter().chain(&plan.last_steps).filter_map(|step| step.what.as_deref());
        self.steps.extend(steps.map(|what| in_group(spec, what)));
        let files = plan.files.iter().cloned().map(FileEditReport::from);
        self.files.extend(files.map(|file| FileEditReport { member: in_group(spec, &file.member), ..file }));
        self.problems.extend(plan.problems.iter().cloned().map(|p| ProblemReport {
            key: in_group(spec, &p.key),
            reason: p.reason,
            remedy: p.remedy,
        }));
        for note in &plan.notes {
            if !self.notes.contains(note) {
                self.notes.push(note.clone());
            }
        }
    }

    /// How many files are known to need a change.
    pub(crate) fn files_wrong(&self) -> u64 {
        self.files.iter().filter(|file| file.state == FileVerdict::Wrong).count() as u64
    }

    /// How many files cannot be read here.
    pub(crate) fn files_unseen(&self) -> u64 {
        self.files.iter().filter(|file| file.state == FileVerdict::Unseen).count() as u64
    }

    /// Takes what a node found in the files of a member that cannot be read here. `fault` is none if they are
    /// right.
    pub(crate) fn seen_by_node(&mut self, member: &str, fault: Option<&str>) {
        for file in
            self.files.iter_mut().filter(|file| file.member == member && file.state == FileVerdict::Unseen)
        {
            if let Some(why) = fault {
                (file.state, file.remark) =
                    (FileVerdict::Wrong, Some(format!("the node on its host finds: {why}")));
            } else {
                (file.state, file.remark) =
                    (FileVerdict::Right, Some("the node on its host finds no fault".to_owned()));
                (file.run, file.remove, file.add) = Default::default();
            }
        }
    }

    /// `done` is the word for a group that the command is done with.
    pub(crate) fn text(&self, screen: Screen, done: &str) -> String {
        let mut lines = Vec::new();
        if !self.steps.is_empty() && matches!(self.outcome, AdoptionOutcome::Planned | AdoptionOutcome::Done)
        {
            lines.push(if self.dry_run { "would do:" } else { "done:" }.to_owned());
            lines.extend(self.steps.iter().map(|step| format!("  {}", printable(step))));
        }
        lines.extend(self.files.iter().flat_map(|file| file.lines(screen)));
        lines.extend(self.notes.iter().map(|note| format!("note: {}", printable(note))));
        let left = [
            (self.files_wrong(), "must change before a server restarts"),
            (self.files_unseen(), "could not be checked"),
        ];
        let left = left
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(n, what)| format!("; {} {what}", plural(*n, "file")));
        let left = left.collect::<Vec<_>>().concat();
        match self.outcome {
            AdoptionOutcome::Planned => lines.push(format!("nothing was changed (dry run){left}")),
            AdoptionOutcome::Done => lines.push(format!("{} is {done}{left}", self.group)),
            AdoptionOutcome::Refused | AdoptionOutcome::Undone | AdoptionOutcome::Failed => {}
        }
        lines.iter().flat_map(|line| [line, "\n"]).collect()
    }
}

/// For a text that begins with a member. The shards of a Redis Cluster may have members of the same name.
pub(crate) fn in_group(spec: &GroupSpec, text: &str) -> String {
    if spec.shard().is_some() { format!("{}/{text}", spec.name) } else { text.to_owned() }
}

impl FileEditReport {
    fn lines(&self, screen: Screen) -> Vec<String> {
        let (tone, state) = match self.state {
            FileVerdict::Right => (Tone::Good, "is right"),
            FileVerdict::Wrong => (Tone::Bad, "must change"),
            FileVerdict::Unseen => (Tone::Busy, "cannot be checked here"),
        };
        let head = screen.tone(tone, &printable(&format!("{}: {} {state}", self.member, self.file)));
        let remove = self.remove.iter().map(|line| format!("remove line {}: {}", line.number, line.text));
        let add = self.add.iter().map(|line| format!("add at the end: {line}"));
        let run = self.run.iter().map(|command| format!("run: {command}"));
        let below = self.remark.iter().cloned().chain(run).chain(remove).chain(add);
        [head].into_iter().chain(below.map(|line| format!("  {}", printable(&line)))).collect()
    }
}

impl From<FileCheck> for FileEditReport {
    fn from(check: FileCheck) -> Self {
        FileEditReport {
            member: check.member.to_string(),
            file: check.file.display().to_string(),
            state: match check.state {
                FileState::Right => FileVerdict::Right,
                FileState::Wrong => FileVerdict::Wrong,
                FileState::Unseen => FileVerdict::Unseen,
            },
            remark: check.remark,
            run: check.run,
            remove: check.remove.into_iter().map(|(number, text)| FileLineReport { number, text }).collect(),
            add: check.add,
        }
    }
}
