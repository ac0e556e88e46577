use crate::args::Cli;
use crate::exit::Failure;
use crate::screen::Screen;
use clap::{Args, CommandFactory};

/// Every command, on a screen of 24 lines and 80 columns.
pub(crate) const OVERVIEW: &str = "\
Primacy keeps one primary for each group, and never lets a second one write.
Usage: primacy [OPTIONS] <COMMAND>

Begin   demo                               see it work on this machine
        init                               write the files for your hosts
        status                             see how things are, and what to do
Look    groups, primary, clients           what serves, and who is connected
        watch, wait, history               what happens, and what happened
Act     switchover, failover, failback     change the primary of a group
        evacuate, return                   move a site's primaries away and back
        pause, resume                      stop and restart automatic action
        backup, restore, kafka             find lost data, and bring it back
Set up  check, apply, serve, reload        check files, and put them in force
        site, cluster, reshard             change hosts, nodes and shards
        adopt, release, import-sentinel    take over running Redis, give it back
        redis-conf, redis-set, redis-cli   configure Redis servers, look inside
        redis-prepare, redis-try           prepare and try the start of a server
        completions, man, help             for your shell
Prove   drill, report                      practise recovery, show the record
Secure  cert, access, users                certificates, roles, Redis users
        approve, audit                     approvals, and who changed what

More: primacy help COMMAND, or primacy help --all. Try a change with --dry-run.
";

/// Shows the help of a command
#[derive(Debug, Args)]
pub(crate) struct HelpArgs {
    /// The command, such as `cluster add`
    #[arg(value_name = "COMMAND")]
    words: Vec<String>,

    /// Show a line for each command, the options of every command, and the exit codes
    #[arg(long, conflicts_with = "words")]
    all: bool,
}

pub(crate) fn run(args: &HelpArgs, screen: Screen) -> Result<(), Failure> {
    if args.all {
        return Ok(screen.write(&Cli::command().render_long_help().to_string())?);
    }
    // The parser prints the help, or suggests a command.
    let words = args.words.iter().map(String::as_str);
    crate::command().get_matches_from(["primacy"].into_iter().chain(words).chain(["--help"]));
    Ok(())
}
