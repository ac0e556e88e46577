//! A test that lacks a tool never passes unnoticed.

use anyhow::{Context, Result, ensure};
use std::fs::OpenOptions;
use std::io::Write;
use std::path::PathBuf;

const SKIPPED: &str = "PRIMACY_TEST_SKIPPED";

/// Records that the running test skips what needs `tool`, in the file that `PRIMACY_TEST_SKIPPED` names.
///
/// # Panics
/// When `CI` is set, or there is no such file to write to.
#[track_caller]
#[expect(clippy::panic, reason = "it fails the calling test")]
pub fn report_missing(tool: &str, remedy: &str) {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let run = Run { is_ci: variable("CI").is_some(), skipped: variable(SKIPPED).map(PathBuf::from) };
    let test = std::env::var("NEXTEST_TEST_NAME")
        .unwrap_or_else(|_| std::thread::current().name().unwrap_or("a test").to_owned());
    let line = format!("{test}: {tool} is missing, {remedy}");
    if let Err(error) = run.record(&line) {
        panic!("{line} ({error:#})");
    }
}

struct Run {
    is_ci: bool,
    skipped: Option<PathBuf>,
}

impl Run {
    fn record(&self, line: &str) -> Result<()> {
        ensure!(!self.is_ci, "CI skips no test");
        let path = self.skipped.as_ref().with_context(|| format!("to skip it, name a file in {SKIPPED}"))?;
        // One write, so that the lines of two tests do not mix.
        let file = OpenOptions::new().create(true).append(true).open(path);
        file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()))
            .with_context(|| format!("cannot write {}", path.display()))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::Run;

    #[test]
    fn a_test_is_skipped_only_outside_ci_and_with_a_record() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("skipped");
        Run { is_ci: true, skipped: Some(path.clone()) }.record("in CI").unwrap_err();
        Run { is_ci: false, skipped: None }.record("unlisted").unwrap_err();
        for line in ["one", "two"] {
            Run { is_ci: false, skipped: Some(path.clone()) }.record(line).unwrap();
        }
        assert_eq!(std::fs::read_to_string(path).unwrap(), "one\ntwo\n");
    }
}
