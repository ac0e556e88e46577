use super::{Ask, stored_keys};
use crate::args::Global;
use crate::exit::{Exit, Failure};
use crate::screen::Screen;
use crate::show::apply::{FileReport, problem_reports, problems_text};
use clap::Args;
use primacy_config::{GroupsFile, Hook, NodeConfig, Problem, Problems};
use primacy_core::view::SafetyTimes;
use primacy_core::{Address, GroupSpec};
use primacy_rules::decide::check::{blocks_under_load, stops_with_one_site};
use primacy_tls::Unusable;
use std::path::{Path, PathBuf};

/// Validates configuration files, and lists every problem with its key, reason and remedy
///
/// Without --stored it reads only the files, and connects to no node or server. So it can run before anything else,
/// and in a pipeline.
#[derive(Debug, Args)]
#[command(arg_required_else_help = true)]
#[command(group = clap::ArgGroup::new("files").args(["config", "file"]).required(true).multiple(true))]
#[command(after_long_help = "Examples:
  primacy check -c /etc/primacy/node.toml
  primacy check -c node.toml -f groups.toml
  primacy check -f groups.toml

Exits with 2 when something is wrong.")]
pub(crate) struct CheckArgs {
    /// The configuration of a node
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// The groups file
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,

    /// Also ask the node of --config for the cluster's groups, and check that its gates can serve them
    #[arg(long, requires = "config")]
    stored: bool,
}

pub(crate) async fn run(args: &CheckArgs, global: &Global, screen: Screen) -> Result<(), Failure> {
    let mut node = args.config.as_ref().map(|path| (path, NodeConfig::load(path)));
    let groups = args.file.as_ref().map(|path| (path, GroupsFile::load(path)));
    // Some problems show only when both files are compared.
    if let Some((path, loaded)) = &mut node {
        let mut served = groups.iter().flat_map(|(_, groups)| groups).flatten().cloned().collect::<Vec<_>>();
        if args.stored && loaded.is_ok() {
            let ask = Ask::new(&Global { as_node: Some((*path).clone()), ..global.clone() }, screen)?;
            served.extend(stored_keys::stored(&ask.client).await?.into_values());
        }
        let unusable = loaded.as_ref().map_or_default(|node| node.unusable_gates(&served));
        if !unusable.is_empty() {
            *loaded = Err(Problems(unusable));
        }
    }
    // A node starts without the program of a hook, but that is no file to deploy.
    if let Some((_, loaded)) = &mut node {
        let missing: Vec<Problem> =
            loaded.iter().flat_map(|node| &node.hooks).filter_map(Hook::unusable).collect();
        if !missing.is_empty() {
            *loaded = Err(Problems(missing));
        }
    }
    let (unused, sites) = match (&node, &groups) {
        (Some((_, Ok(node))), Some((_, Ok(groups)))) => {
            let hooks = node.hooks.iter().filter_map(|hook| hook.misses(groups)).collect();
            ([gates_without_group(node, groups), hooks].concat(), sites_without_node(groups, node))
        }
        _ => (vec![], vec![]),
    };
    let timings = node.as_ref().and_then(|(_, node)| Some(node.as_ref().ok()?.cluster.timings));
    let times = timings.map_or_else(SafetyTimes::default, |timings| SafetyTimes::of(timings.lease_ttl));
    let mut wrong = Vec::new();
    if let Some((path, loaded)) = node {
        let (warnings, notes) = match &loaded {
            Ok(node) => (
                [node.warnings.clone(), certificate_warnings(node), unused, Vec::from_iter(node.openness())]
                    .concat(),
                vec![primacy_config::lease_arithmetic(&node.cluster.timings)],
            ),
            Err(_) => (vec![], vec![]),
        };
        wrong.extend(report(path, loaded.err(), &warnings, notes, screen)?);
    }
    if let Some((path, loaded)) = groups {
        let note = |spec: &GroupSpec| Some(format!("{}: {}", spec.name, blocks_under_load(spec, &times)?));
        let stops = |spec: &GroupSpec| Some(format!("{}: {}", spec.name, stops_with_one_site(spec)?));
        let notes = loaded.iter().flatten().flat_map(|spec| [note(spec), stops(spec)]).flatten().collect();
        let warnings = sites.into_iter().chain(loaded.iter().flatten().filter_map(translation_behind_gates));
        let warnings: Vec<Problem> = warnings.collect();
        wrong.extend(report(path, loaded.err(), &warnings, notes, screen)?);
    }
    match wrong.as_slice() {
        [] => Ok(()),
        lists => Err(Failure::new(Exit::Usage, lists.concat())),
    }
}

/// Reports one file. Returns its problems as text.
fn report(
    path: &Path,
    problems: Option<Problems>,
    warnings: &[Problem],
    notes: Vec<String>,
    screen: Screen,
) -> Result<Option<String>, Failure> {
    let problems = problems.map_or_default(|problems| problem_reports(&problems.0));
    let warnings = problem_reports(warnings);
    let file = path.display().to_string();
    let valid = problems.is_empty();
    let listed = problems_text(&problems);
    if screen.json() {
        screen.object(&FileReport { file: file.clone(), valid, problems, warnings, notes })?;
    } else if valid {
        screen.line(&format!("{file}: valid"))?;
        for note in &notes {
            screen.line(&format!("  {note}"))?;
        }
        for line in problems_text(&warnings).lines() {
            screen.line(&format!("  {line}"))?;
        }
    }
    Ok((!valid).then(|| format!("{file} is not valid\n{listed}")))
}

/// Lists the faults of this node's certificate that other nodes accept, but some clients refuse.
fn certificate_warnings(node: &NodeConfig) -> Vec<Problem> {
    let (Some(tls), Ok(address)) = (&node.tls, node.node.advertise.parse::<Address>()) else { return vec![] };
    let problem = |Unusable { key, reason, remedy }| Problem { key: format!("tls.{key}"), reason, remedy };
    tls.present.warnings(&address.host).into_iter().map(problem).collect()
}

/// A gate hides the change of the cluster, so its clients keep their offsets.
fn translation_behind_gates(group: &GroupSpec) -> Option<Problem> {
    group.mirror()?.translates_behind_gates().then(|| Problem {
        key: format!("kafka.{}.gaps", group.name),
        reason: "it is translate, so clients of gates that keep offsets can miss records after a switch"
            .to_owned(),
        remedy: "remove the key, and offsets stay equal".to_owned(),
    })
}

/// A gate never opens if its group is not applied.
fn gates_without_group(node: &NodeConfig, groups: &[GroupSpec]) -> Vec<Problem> {
    let gates = node.gates.iter().enumerate();
    gates
        .filter(|(_, gate)| !groups.iter().any(|group| gate.names(group)))
        .map(|(n, gate)| Problem {
            key: format!("gate[{n}].{}", gate.name_key()),
            reason: format!("the groups file has no group {}, so the gate never opens", gate.group),
            remedy: "correct the name, or add the group to the file".to_owned(),
        })
        .collect()
}

/// A group can be observed only from sites that have a node.
fn sites_without_node(groups: &[GroupSpec], node: &NodeConfig) -> Vec<Problem> {
    let sites: Vec<_> = node.founding_sites().into_values().chain([node.node.site.clone()]).collect();
    let members = groups.iter().flat_map(|group| group.members.iter().map(move |member| (group, member)));
    members
        .filter(|(_, member)| !sites.contains(&member.site))
        .map(|(group, member)| Problem {
            key: format!("{}.{}.member.{}.site", group.kind, group.name, member.name),
            reason: format!("no founding node is at site {}", member.site),
            remedy: "correct the site, or add a node there with `primacy cluster add`".to_owned(),
        })
        .collect()
}
