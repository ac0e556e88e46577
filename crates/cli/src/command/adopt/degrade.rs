//! Lets a new group with members at only two sites go on when one of them is lost.

use crate::command::adoption::GroupArgs;
use crate::command::cert;
use crate::command::init::DEGRADE_LINE;
use crate::exit::Failure;
use primacy_config::rewrite::{self, NamedKeys};
use primacy_core::{GroupKind, GroupSpec, OnNoSite};
use primacy_rules::decide::check::stops_with_one_site;
use std::os::unix::fs::PermissionsExt;

/// Gives the groups `on_no_site = "degrade"` if they need it, and the file leaves the choice open. Returns the reason.
pub(super) fn choose(of: &GroupArgs, specs: &mut [GroupSpec]) -> Option<String> {
    let named = NamedKeys::load(&of.groups_path());
    specs
        .iter()
        .find(|spec| stops_with_one_site(spec).is_some() && named.get(spec, "on_no_site").is_none())?;
    for spec in specs {
        if let GroupKind::Redis(redis) = &mut spec.kind {
            redis.on_no_site = OnNoSite::Degrade;
        }
    }
    Some(format!(
        "{} gets on_no_site = \"degrade\" in {}, because only two sites can take over: when one is lost, the other goes on \
         without a second copy. To stop writes instead, write on_no_site = \"refuse\"; to need neither, add a replica at a third site",
        of.group,
        of.groups_path().display()
    ))
}

/// Adds the line to the file, so that a later `apply` keeps the choice.
pub(super) fn write(of: &GroupArgs, spec: &GroupSpec) -> Result<(), Failure> {
    let path = of.groups_path();
    let remedy =
        || format!("add on_no_site = \"degrade\" or \"refuse\" to {} in {}", of.group, path.display());
    let text = rewrite::with_line(&primacy_config::read_text(&path)?, spec.service_name(), DEGRADE_LINE);
    let text = text.ok_or_else(|| Failure::usage("the group has no table of its own").remedy(remedy()))?;
    let mode = path.metadata()?.permissions().mode() & 0o777;
    cert::write(&path, &text, mode).map(drop).map_err(|failure| failure.remedy(remedy()))
}
