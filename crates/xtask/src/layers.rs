//! Checks the layers inside the largest crates.
//!
//! The problem: the compiler allows any import within a crate, so cycles grow unnoticed. The idea: each module at the
//! top of these crates belongs to a layer, and may name only its own layer and those before it.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use cargo_metadata::Metadata;

use crate::files::{TextFile, text_files};
use crate::verify::{Check, Report};

pub(crate) const CHECK: Check = Check {
    name: "layers",
    remedy: "move the fact into an earlier layer, or pass it in; crates/xtask/src/layers.rs lists the layers",
    run,
};

/// The source folder of a crate, and the modules of each of its layers.
const LAYERS: &[(&str, &[&str])] = &[
    ("crates/core/src", &["state", "view", "servers"]),
    ("crates/rules/src", &["decide", "upkeep", "report"]),
    ("crates/redis/control/src", &["link", "probe actions witness", "setup"]),
    (
        "crates/node/engine/src",
        &[
            "changes credentials latest_config open_files peers ports start_error telemetry timers",
            "observe",
            "site",
            "archive lead",
            "certificates dial engine open refound reload",
        ],
    ),
];

fn run(workspace: &Metadata) -> Result<Report> {
    let files = text_files(workspace.workspace_root.as_std_path())?;
    Ok(Report::of(
        LAYERS.iter().flat_map(|(folder, layers)| check(&files, Path::new(folder), layers)).collect(),
    ))
}

fn check(files: &[TextFile], folder: &Path, layers: &[&str]) -> Vec<String> {
    let Some(root) = files.iter().find(|file| file.path == folder.join("lib.rs")) else {
        return vec![format!("{} has no lib.rs", folder.display())];
    };
    let exported = exported_from(&root.text);
    let layer_of = |module: &str| layers.iter().position(|layer| layer.split(' ').any(|one| one == module));
    let mut failures = Vec::new();
    for file in files.iter().filter(|file| file.is_rust() && file.path != root.path) {
        let Ok(path) = file.path.strip_prefix(folder).map(|path| path.with_extension("")) else { continue };
        let parts: Vec<_> =
            path.iter().filter_map(|part| part.to_str()).filter(|part| *part != "mod").collect();
        let Some(own) = parts.first().and_then(|module| layer_of(module)) else {
            failures.push(format!("{} is in no layer", file.path.display()));
            continue;
        };
        for name in names_at_root(&file.text, parts.len()) {
            let module = exported.get(name).copied().unwrap_or(name);
            if layer_of(module).is_some_and(|layer| layer > own) {
                failures.push(format!("{} uses {name} of the later layer {module}", file.path.display()));
            }
        }
    }
    failures
}

/// The module from which lib.rs exports each name.
fn exported_from(root: &str) -> BTreeMap<&str, &str> {
    let mut exported = BTreeMap::new();
    for statement in root.split("pub use ").skip(1).filter_map(|rest| rest.split(';').next()) {
        let module = first_word(statement);
        let words = statement.rsplit("::").next().unwrap_or_default().split(|c| !is_in_word(c));
        exported.extend(words.filter(|word| !word.is_empty()).map(|word| (word, module)));
    }
    exported
}

/// The first name of each path that begins at the root of the crate, in a module that lies `depth` below it.
fn names_at_root(text: &str, depth: usize) -> Vec<&str> {
    let (starts, mut names) = (["crate::".to_owned(), "super::".repeat(depth)], Vec::new());
    for (at, start) in starts.iter().flat_map(|start| text.match_indices(start.as_str())) {
        let (before, rest) = (&text[..at], &text[at + start.len()..]);
        if before.rsplit('\n').next().is_some_and(|line| line.trim_start().starts_with("//")) {
            continue;
        }
        names.push(first_word(rest));
        let mut braces = 0;
        for (index, c) in rest.char_indices() {
            braces += i32::from(c == '{') - i32::from(c == '}');
            match (braces, c) {
                (..=0, _) => break,
                (1, '{' | ',') => names.push(first_word(rest[index + 1..].trim_start())),
                _ => {}
            }
        }
    }
    names
}

fn first_word(text: &str) -> &str {
    text.split(|c| !is_in_word(c)).next().unwrap_or_default()
}

fn is_in_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failures(path: &str, text: &str) -> usize {
        let file = |path: &str, text: &str| TextFile { path: Path::new("src").join(path), text: text.into() };
        let files = [file("lib.rs", "pub use high::{One, Two};\npub use low::Base;"), file(path, text)];
        check(&files, Path::new("src"), &["low", "high"]).len()
    }

    #[test]
    fn a_path_into_a_later_layer_fails_however_it_is_written() {
        for text in [
            "use crate::high::One;",
            "use crate::{\n    low::{a, b},\n    high,\n};",
            "use crate::{Base, Two};",
            "let x = super::super::high::f();",
        ] {
            assert_eq!((failures("low/a.rs", text), failures("high/a.rs", text)), (1, 0), "{text}");
        }
        assert_eq!(failures("low/mod.rs", "use super::high;"), 1);
        assert_eq!(failures("other.rs", ""), 1);
    }

    #[test]
    fn comments_and_modules_of_the_same_name_pass() {
        assert_eq!(
            failures(
                "low/a.rs",
                "/// See [`crate::high`].\nuse crate::{low::{a, high}, Base};\nuse super::high;"
            ),
            0
        );
    }
}
