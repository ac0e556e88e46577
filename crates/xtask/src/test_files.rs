//! Checks that every file of tests is compiled.
//!
//! The tests of a crate are one program, `tests/main.rs`, because each program takes seconds to link. Cargo does not
//! look for other files then, so one that `main.rs` does not name would never run. Neither would a test in a target with
//! `test = false`.

use std::path::Path;

use anyhow::Result;
use cargo_metadata::{Metadata, Target};

use crate::files::{TextFile, text_files};
use crate::verify::{Check, Report};

pub(crate) const CHECK: Check = Check {
    name: "tests",
    remedy: "name the file as a module in tests/main.rs, or as a [[test]] in Cargo.toml if it needs a process of its own; remove `test = false` from a target that has tests",
    run,
};

fn run(workspace: &Metadata) -> Result<Report> {
    let root = workspace.workspace_root.as_std_path();
    let roots = |is_chosen: fn(&Target) -> bool| -> Vec<&Path> {
        let targets =
            workspace.packages.iter().flat_map(|package| &package.targets).filter(|target| is_chosen(target));
        targets.filter_map(|target| target.src_path.as_std_path().strip_prefix(root).ok()).collect()
    };
    let (files, programs) = (text_files(root)?, roots(|target| target.test));
    let untested = roots(|target| !target.test && !target.is_custom_build());
    Ok(Report::of([forgotten(&files, &programs), switched_off(&files, &untested, &programs)].concat()))
}

/// A folder with a library and a program belongs to the one that is tested, except for the root of the other.
fn switched_off(files: &[TextFile], untested: &[&Path], programs: &[&Path]) -> Vec<String> {
    let is_below = |file: &TextFile, roots: &[&Path]| {
        roots.iter().filter_map(|root| root.parent()).any(|folder| file.path.starts_with(folder))
    };
    let is_off = |file: &TextFile| {
        untested.contains(&file.path.as_path()) || is_below(file, untested) && !is_below(file, programs)
    };
    let has_tests = |file: &TextFile| ["#[test", "#[tokio::test"].iter().any(|mark| file.text.contains(mark));
    let found = files.iter().filter(|file| file.is_rust() && has_tests(file) && is_off(file));
    found.map(|file| format!("the tests in {} never run", file.path.display())).collect()
}

fn forgotten(files: &[TextFile], programs: &[&Path]) -> Vec<String> {
    let is_compiled = |file: &TextFile| {
        let module = format!("mod {};", file.path.file_stem().unwrap_or_default().display());
        let mut mains = files.iter().filter(|main| main.path == file.path.with_file_name("main.rs"));
        programs.contains(&file.path.as_path())
            || mains.any(|main| main.text.lines().any(|line| line == module))
    };
    let is_in_tests = |file: &TextFile| !file.path.iter().any(|folder| folder == "src");
    let tests = files.iter().filter(|file| file.is_rust() && is_in_tests(file));
    let tests = tests.filter(|file| file.path.parent().is_some_and(|parent| parent.ends_with("tests")));
    tests
        .filter(|file| !is_compiled(file))
        .map(|file| format!("{} is never compiled", file.path.display()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_in_a_target_without_tests_fails() {
        let files = ["a/src/main.rs", "a/src/tested.rs", "b/src/part.rs"]
            .map(|path| TextFile { path: path.into(), text: "#[test]".into() });
        let untested = ["a/src/main.rs", "b/src/lib.rs"].map(Path::new);
        assert_eq!(
            switched_off(&files, &untested, &[Path::new("a/src/lib.rs")]),
            ["the tests in a/src/main.rs never run", "the tests in b/src/part.rs never run"]
        );
    }

    #[test]
    fn a_file_that_is_neither_a_module_nor_a_program_fails() {
        let file = |name: &str, text: &str| TextFile {
            path: format!("crates/a/tests/{name}").into(),
            text: text.into(),
        };
        let files = [
            file("main.rs", "mod named;\n"),
            file("named.rs", ""),
            file("alone.rs", ""),
            file("lost.rs", ""),
        ];
        let programs = ["crates/a/tests/main.rs", "crates/a/tests/alone.rs"].map(Path::new);
        assert_eq!(forgotten(&files, &programs), ["crates/a/tests/lost.rs is never compiled"]);
    }
}
