//! Checks that `tests/features` asks of the libraries exactly what the other crates ask together.

use std::collections::BTreeSet;

use cargo_metadata::{DependencyKind, Metadata, Package};

use crate::verify::{Check, Report};

pub(crate) const CHECK: Check = Check {
    name: "features",
    remedy: "change tests/features/Cargo.toml; otherwise the tests of one crate build the libraries again",
    run: |workspace| Ok(Report::of(check(workspace))),
};

fn check(workspace: &Metadata) -> Vec<String> {
    let (list, crates): (Vec<_>, Vec<_>) =
        workspace.packages.iter().partition(|package| package.name.as_str() == "primacy-features");
    let (listed, used) = (features(&list), features(&crates));
    let missing = used.difference(&listed).map(|feature| format!("{feature} is missing"));
    missing.chain(listed.difference(&used).map(|feature| format!("no crate uses {feature}"))).collect()
}

/// Each library of others as `name`, and each of its features as `name/feature`.
fn features(packages: &[&Package]) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for library in packages.iter().flat_map(|package| &package.dependencies).filter(|d| d.path.is_none()) {
        let place = if library.kind == DependencyKind::Build { " for build scripts" } else { "" };
        let default = library.uses_default_features.then_some("default");
        let features = library.features.iter().map(String::as_str).chain(default);
        found.insert(format!("{}{place}", library.name));
        found.extend(features.map(|feature| format!("{}/{feature}{place}", library.name)));
    }
    found
}
