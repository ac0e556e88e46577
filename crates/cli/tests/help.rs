//! The help of every command at 100 columns. `UPDATE_EXPECT=1 cargo test` writes the files again.

use expect_test::expect_file;

fn check(mut command: clap::Command, name: &str) {
    let help = command.render_long_help().to_string();
    expect_file![format!("{}/tests/help/{name}.txt", env!("CARGO_MANIFEST_DIR"))].assert_eq(&help);
    let nested: Vec<_> = command.get_subcommands().cloned().collect();
    for nested in nested {
        let below = format!("{name}-{}", nested.get_name());
        check(nested, &below);
    }
}

#[test]
fn help_matches_its_files() {
    let mut command = primacy_cli::command().term_width(100);
    command.build();
    check(command, "primacy");
}

#[test]
fn the_overview_has_each_command_once_on_one_screen() {
    let mut command = primacy_cli::command();
    let help = command.render_long_help().to_string();
    assert!(help.lines().count() < 24 && help.lines().all(|line| line.len() <= 80), "{help}");
    let rows = help.split("\n\n").nth(1).unwrap().lines();
    let listed: Vec<_> = rows.flat_map(|row| row[8..].split("  ").next().unwrap().split(", ")).collect();
    assert_eq!(listed, command.get_subcommands().map(clap::Command::get_name).collect::<Vec<_>>());
}

fn without_dry_run(command: &clap::Command) -> Vec<String> {
    let name = command.get_name();
    if command.has_subcommands() {
        return command
            .get_subcommands()
            .flat_map(without_dry_run)
            .map(|rest| format!("{name} {rest}"))
            .collect();
    }
    let has_it = command.get_arguments().any(|argument| argument.get_long() == Some("dry-run"));
    if has_it { vec![] } else { vec![name.to_owned()] }
}

/// `demo` changes only what it has created, `check` is the dry run of `serve`, and `redis-cli` only starts that program. The others only read.
#[test]
fn every_command_that_changes_something_has_a_dry_run() {
    let without: Vec<_> = primacy_cli::command().get_subcommands().flat_map(without_dry_run).collect();
    assert_eq!(
        without.join(", "),
        "demo, status, groups, primary, clients, watch, wait, history, backup list, backup find, backup verify, \
         kafka duplicates, check, serve, cluster status, import-sentinel, redis-cli, completions, help, report, \
         access list, audit"
    );
}

#[test]
fn every_documented_command_exists() {
    let contract = [
        "serve",
        "reload",
        "check",
        "apply",
        "users",
        "adopt",
        "release",
        "reshard",
        "groups",
        "status",
        "primary",
        "watch",
        "wait",
        "switchover",
        "failover",
        "failback",
        "pause",
        "resume",
        "history",
        "clients",
        "backup",
        "restore",
        "report",
        "drill",
        "evacuate",
        "return",
        "init",
        "site",
        "approve",
        "audit",
        "access",
        "cert",
        "cluster",
        "redis-conf",
        "redis-cli",
        "redis-set",
        "redis-prepare",
        "redis-try",
        "import-sentinel",
        "kafka",
        "demo",
        "completions",
        "man",
        "help",
    ];
    let command = primacy_cli::command();
    let mut there: Vec<_> = command.get_subcommands().map(clap::Command::get_name).collect();
    let mut wanted = contract.to_vec();
    there.sort_unstable();
    wanted.sort_unstable();
    assert_eq!(there, wanted);
}
