//! Checks that every file of tests is compiled.
//!
//! The tests of a crate are one program, `tests/main.rs`, because each program takes seconds to link. Cargo does not
//! look for other files then, so one that `main.rs` does not name would never run.

use std::path::Path;

use anyhow::Result;
use cargo_metadata::Metadata;

use crate::files::{TextFile, text_files};
use crate::verify::{Check, Report};

pub(crate) const CHECK: Check = Check {
    name: "tests",
    remedy: "name the file as a module in tests/main.rs, or as a [[test]] in Cargo.toml if it needs a process of its own",
    run,
};

fn run(workspace: &Metadata) -> Result<Report> {
    let root = workspace.workspace_root.as_std_path();
    let targets = workspace.packages.iter().flat_map(|package| &package.targets);
    let programs: Vec<&Path> =
        targets.filter_map(|target| target.src_path.as_std_path().strip_prefix(root).ok()).collect();
    Ok(Report::of(forgotten(&text_files(root)?, &programs)))
}

fn forgotten(files: &[TextFile], programs: &[&Path]) -> Vec<String> {
    let is_compiled = |file: &TextFile| {
        let module = format!("mod {};", file.path.file_stem().unwrap_or_default().display());
        let mut mains = files.iter().filter(|main| main.path == file.path.with_file_name("main.rs"));
        programs.contains(&file.path.as_path())
            || mains.any(|main| main.text.lines().any(|line| line == module))
    };
    let is_in_tests = |file: &TextFile| file.path.iter().count() == 4;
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
