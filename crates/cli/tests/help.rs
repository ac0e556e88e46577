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
fn every_documented_command_exists() {
    let contract = [
        "serve",
        "reload",
        "check",
        "apply",
        "users",
        "adopt",
        "release",
        "groups",
        "status",
        "primary",
        "watch",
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
        "redis-set",
        "redis-prepare",
        "redis-try",
        "import-sentinel",
        "kafka",
        "demo",
        "completions",
        "man",
    ];
    let command = primacy_cli::command();
    let mut there: Vec<_> = command.get_subcommands().map(clap::Command::get_name).collect();
    let mut wanted = contract.to_vec();
    there.sort_unstable();
    wanted.sort_unstable();
    assert_eq!(there, wanted);
}
