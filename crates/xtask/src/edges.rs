//! Checks the dependencies of each crate: on other crates of this workspace, and on libraries that shape the
//! design.
//!
//! The problem: the layers hold only while no crate depends on a higher one, and one line in a `Cargo.toml`
//! can break them unnoticed. A library that is used everywhere is hard to replace. The idea: the tables below
//! list what is permitted. A new dependency is a decision, and changes a table.

use cargo_metadata::{DependencyKind, Metadata};

use crate::verify::{Check, Report};

pub(crate) const CHECK: Check = Check {
    name: "edges",
    remedy: "dependencies point down only, and few crates use openraft, sled, redis and tonic; move the code, or, if \
             the design is meant to change, the tables in crates/xtask/src/edges.rs and crates/ARCHITECTURE.md",
    run: |workspace| Ok(Report::of(check(workspace))),
};

/// Each crate, and the crates of this workspace that it may depend on.
const PERMITTED: &[(&str, &str)] = &[
    ("base", ""),
    ("core", "base"),
    ("rules", "core"),
    ("resp", ""),
    ("base2histogram", ""),
    ("canary-protocol", ""),
    ("canary", "base canary-protocol"),
    ("runtime", "base"),
    ("wire", "core"),
    ("tls", "base"),
    ("http", "runtime tls"),
    ("backup-store", "base runtime resp tls http"),
    ("backup-recorder", "base runtime resp backup-store"),
    ("backup-restore", "base runtime resp tls backup-store backup-recorder"),
    ("show", "core rules wire"),
    ("web", "core rules runtime wire show"),
    ("storage", "core runtime wire"),
    ("consensus", "core runtime wire storage"),
    ("redis", "core runtime resp tls"),
    ("relay", "base runtime resp"),
    ("kafka", "base runtime tls"),
    ("kafka-mirror", "base runtime tls kafka"),
    ("kafka-gate", "base runtime relay kafka tls"),
    ("redis-gate", "core runtime resp relay redis tls"),
    ("sentinel", "core runtime resp"),
    ("config", "core runtime tls http redis kafka backup-store backup-restore"),
    (
        "node",
        "config core rules runtime wire tls http resp consensus redis relay kafka kafka-mirror kafka-gate redis-gate sentinel canary-protocol \
         backup-store backup-recorder backup-restore",
    ),
    ("node-grpc", "base runtime"),
    (
        "node-api",
        "node node-grpc config core rules runtime wire tls resp consensus redis kafka kafka-mirror sentinel web show backup-store backup-restore",
    ),
    ("client", "core wire tls"),
    ("testbed", ""),
    ("wan", "testbed"),
    ("redis-model", ""),
    ("sim", "core rules resp redis-model"),
    (
        "cluster-sim",
        "core rules runtime wire storage consensus resp redis config node node-api backup-store backup-restore redis-model sim",
    ),
    (
        "cli",
        "core rules client config node node-api wire tls redis sentinel show testbed backup-store backup-restore",
    ),
    ("bench", "testbed wan client core wire kafka kafka-mirror backup-store cluster-sim web"),
    ("chaos", "testbed wan client core wire tls"),
    ("fuzz", "core runtime wire storage resp redis sentinel kafka kafka-gate redis-gate config backup-store"),
    ("features", ""),
    ("xtask", ""),
];

/// The prefix of the packages of this workspace.
const PREFIX: &str = "primacy-";

/// Whether a crate may use a library of others, `dev` only in its tests.
fn may_use(package: &str, library: &str, dev: bool) -> bool {
    match library {
        _ if package == "features" => true,
        "encoding_rs" => package == "base",
        _ if matches!(package, "base" | "core" | "rules") && !dev => {
            matches!(library, "thiserror" | "sha2" | "smol_str" | "jiff" | "humantime")
        }
        "object_store" => package == "backup-store",
        "sled" => package == "storage",
        "redis-protocol" => package == "resp" && dev,
        "redis" => {
            matches!(package, "redis" | "client" | "testbed" | "bench" | "canary")
                || dev && matches!(package, "cli" | "wan" | "backup-recorder")
        }
        "rdkafka" => dev || matches!(package, "canary" | "chaos"),
        _ if library.starts_with("openraft") => matches!(package, "storage" | "consensus"),
        _ if library.starts_with("tonic") => {
            !matches!(package, "core" | "rules" | "runtime" | "storage" | "redis")
        }
        _ => true,
    }
}

fn check(workspace: &Metadata) -> Vec<String> {
    let packages = || workspace.packages.iter().map(|package| (short(&package.name), &package.dependencies));
    let names: Vec<&str> = packages().map(|(name, _)| name).collect();
    let refused = packages().flat_map(|(name, dependencies)| {
        dependencies.iter().filter_map(move |d| refusal(name, &d.name, d.kind == DependencyKind::Development))
    });
    unmatched(&names).into_iter().chain(refused).collect()
}

fn short(name: &str) -> &str {
    name.strip_prefix(PREFIX).unwrap_or(name)
}

/// Crates without a row, and rows without a crate.
fn unmatched(names: &[&str]) -> Vec<String> {
    let has_row = |name: &str| PERMITTED.iter().any(|(row, _)| *row == name);
    let without_row = names.iter().filter(|name| !has_row(name));
    let without_crate = PERMITTED.iter().filter(|(row, _)| !names.contains(row));
    without_row
        .map(|name| format!("{name} has no row in the table of edges"))
        .chain(without_crate.map(|(row, _)| format!("no crate {row} exists for its row")))
        .collect()
}

/// Says so if a crate must not have this dependency. `dev` is a dependency of its tests.
fn refusal(package: &str, dependency: &str, dev: bool) -> Option<String> {
    let permitted = match dependency.strip_prefix(PREFIX) {
        Some("testbed" | "wan" | "redis-model") if dev => true,
        Some(ours) => PERMITTED
            .iter()
            .any(|(row, below)| *row == package && below.split_whitespace().any(|name| name == ours)),
        None => may_use(package, dependency, dev),
    };
    let place = if dev { " in its tests" } else { "" };
    (!permitted).then(|| format!("{package} must not depend{place} on {dependency}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks dependencies such as `core: dev sled`.
    fn refused(edges: &[&str]) -> Vec<String> {
        let parts = edges.iter().filter_map(|edge| edge.split_once(": "));
        parts
            .filter_map(|(package, dependency)| match dependency.strip_prefix("dev ") {
                Some(dependency) => refusal(package, dependency, true),
                None => refusal(package, dependency, false),
            })
            .collect()
    }

    #[test]
    fn the_table_itself_points_down() {
        for (at, (name, permitted)) in PERMITTED.iter().enumerate() {
            for below in permitted.split_whitespace() {
                let place = PERMITTED.iter().position(|(other, _)| *other == below);
                assert!(place.is_some_and(|place| place < at), "{name} -> {below}");
            }
        }
    }

    #[test]
    fn permitted_dependencies_pass() {
        let permitted = [
            "redis: primacy-core",
            "consensus: dev primacy-testbed",
            "core: thiserror",
            "core: dev proptest",
            "storage: sled",
            "storage: openraft-rt-tokio",
            "consensus: tonic",
            "testbed: redis",
            "cli: dev redis",
        ];
        assert_eq!(refused(&permitted), Vec::<String>::new());
    }

    #[test]
    fn other_dependencies_fail() {
        let forbidden = [
            "core: primacy-wire",
            "core: dev primacy-storage",
            "testbed: primacy-redis",
            "consensus: primacy-testbed",
            "cli: primacy-wan",
            "core: serde",
            "core: dev sled",
            "node: openraft-rt-tokio",
            "node: dev sled",
            "node: redis",
            "node: primacy-canary",
            "testbed: rdkafka",
            "resp: redis-protocol",
            "storage: tonic-types",
            "runtime: dev tonic",
        ];
        assert_eq!(refused(&forbidden).len(), forbidden.len(), "{:?}", refused(&forbidden));
        assert_eq!(refused(&["core: dev sled"]), ["core must not depend in its tests on sled"]);
    }

    #[test]
    fn each_crate_has_a_row_and_each_row_a_crate() {
        let mut names: Vec<&str> = PERMITTED.iter().map(|(name, _)| *name).collect();
        assert_eq!(unmatched(&names), Vec::<String>::new());
        names[0] = "gossip";
        assert_eq!(unmatched(&names).len(), 2, "{:?}", unmatched(&names));
    }
}
