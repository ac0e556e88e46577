//! `primacy site`, on hosts that `primacy init` and `setup` have prepared, under a writer that loses nothing.

mod copies;
mod hosts;
mod manual;
mod tls;
mod two_data_centres;
mod writer;

use crate::harness;
use crate::remedy::printed;
use hosts::{Hosts, OPERATOR};
use primacy_client::{ClientError, v1};
use writer::Writer;

fn login(host: &str, stem: &str) -> String {
    format!("--endpoints ${host}:7101 --ca-file admin/ca.crt --cert-file {stem}.crt --key-file {stem}.key")
}

async fn fails(hosts: &Hosts, line: &str, code: i32, words: &str) -> String {
    let output = hosts.on(OPERATOR, line).await;
    assert!(output.status == Some(code) && output.stderr.contains(words), "{output:?}");
    output.stderr
}

/// Runs the command until it names what to type on the new host, and types that.
async fn set_up(hosts: &Hosts, command: &str, host: &str) {
    let said = hosts.ok(OPERATOR, &format!("{command} --no-wait")).await;
    hosts.ok(host, printed(&said, "as root: ").trim_start_matches("as root: ")).await;
}

/// A command ends when its output is closed. So each run does one step.
async fn interrupt_after_each_step(hosts: &Hosts, command: &str) {
    for runs in 0..30 {
        // An interrupted switchover goes on, and until it ends no member is known to have the data.
        let dry_run = async || hosts.on(OPERATOR, &format!("{command} --dry-run")).await.success();
        if !harness::eventually("the dry run", dry_run).await.stdout.contains("would") {
            assert!(runs > 3, "only {runs} runs");
            hosts.ok(OPERATOR, command).await;
            return;
        }
        hosts.ok(OPERATOR, &format!("{command} | head -n 1")).await;
    }
    panic!("{command} makes no progress");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_refuses_an_outdated_apply_and_retires_no_member() {
    let d = harness::deployment().await;
    let admin = harness::client(&d).admin();
    let read = admin.status(v1::StatusRequest::default()).await.unwrap().groups.remove(0).spec.unwrap();
    let apply = |priority| {
        let mut next = read.clone();
        next.members[2].priority = priority;
        admin.apply_groups(v1::ApplyGroupsRequest {
            groups: vec![next],
            expected: vec![read.clone()],
            ..Default::default()
        })
    };
    assert_eq!(apply(7).await.unwrap().problems, []);
    let outdated = apply(8).await;
    assert!(
        matches!(&outdated, Err(ClientError::Refused { rule, .. }) if rule == "groups_changed"),
        "{outdated:?}"
    );
    let retired = admin
        .change_settings(v1::ChangeSettingsRequest { retire_nodes: vec![1], ..Default::default() })
        .await;
    assert!(
        matches!(&retired, Err(ClientError::Invalid { field, .. }) if field == "retire_nodes"),
        "{retired:?}"
    );
}

#[test]
fn a_site_is_added_a_running_one_replaced_and_one_removed() {
    Hosts::run("", async |mut hosts| {
        let writer = Writer::start(&hosts).await;
        let edit = |from, to| format!("sed -i '/^rto/s/{from}/{to}/' /etc/primacy/groups.toml");
        for host in ["east", "north", "west"] {
            hosts.ok(host, &edit("10s", "20s")).await;
        }
        hosts.says("west", "primacy audit", "10s -> 20s").await;
        fails(&hosts, "primacy site remove wets", 2, "there is no site wets").await;
        fails(&hosts, "primacy site add west=$south", 2, "primacy site replace west=").await;
        fails(&hosts, "primacy site add south=$west", 2, "is the host of west").await;
        hosts.ok(OPERATOR, "primacy site add south=$south --dry-run; test ! -e south").await;

        hosts.boot("south").await;
        tokio::join!(
            hosts.ok(OPERATOR, "primacy site add south=$south"),
            hosts.says("south", "south/setup", "The node runs")
        );
        assert!(hosts.ok(OPERATOR, "primacy site add south=$south").await.contains("no step was left"));
        writer.has_lost_nothing("south").await;

        hosts.boot("spare").await;
        set_up(&hosts, "primacy site replace east=$spare", "spare").await;
        interrupt_after_each_step(&hosts, "primacy site replace east=$spare").await;
        assert!(hosts.ok("west", "primacy primary features").await.contains(&hosts.address("spare")));
        hosts
            .says("east", "systemctl is-active primacy || journalctl -u primacy", "has left the cluster")
            .await;

        // The files of west know neither new member, nor the revocation.
        hosts.power_off("west");
        hosts.boot("west").await;
        for host in ["west", "south", "spare"] {
            hosts
                .says(
                    OPERATOR,
                    &format!("primacy status {}", login(host, "former/east-1/certs/node-1")),
                    "revoked",
                )
                .await;
        }
        hosts.whole("west", 4).await;
        hosts.ok("west", "primacy switchover features --to west-a").await;
        for host in ["west", "north", "south", "spare"] {
            hosts.ok(host, &edit("20s", "30s")).await;
        }
        hosts.says("west", "primacy audit", "20s -> 30s").await;
        hosts.whole("west", 4).await;

        hosts.ok("west", "primacy cluster transfer --to 3").await;
        hosts.ok(OPERATOR, "primacy site remove west").await;
        hosts.whole("south", 3).await;
        let changes =
            hosts.ok("south", "grep -q 30s groups.toml; primacy apply -f groups.toml --dry-run").await;
        assert!(changes.starts_with("nothing to change"), "{changes}");
        let refusal = fails(&hosts, "primacy site remove north", 3, "two_sites").await;
        hosts.ok(OPERATOR, printed(&refusal, "primacy site remove")).await;
        fails(&hosts, "primacy site remove south", 3, "last_standby").await;
        writer.has_lost_nothing("spare").await;
    });
}

#[test]
fn lost_hosts_come_back_under_approvals() {
    Hosts::run("--scenario trading", async |mut hosts| {
        let writer = Writer::start(&hosts).await;
        hosts.ok("east", "primacy cert create-client bob --dir admin; primacy access grant bob admin").await;
        hosts.power_off("north");
        hosts.reinstall("north").await;
        let said = hosts.on("north", "north/setup").await;
        assert_eq!(said.status, Some(1), "{said:?}");
        tokio::join!(
            hosts.ok("north", printed(&said.stderr, "primacy cluster rejoin")),
            hosts.says("north", "north/setup", "The node runs")
        );
        hosts.whole("east", 3).await;

        hosts.power_off("north");
        hosts.says(OPERATOR, "primacy site replace west --dry-run", "last_standby").await;
        hosts.says(OPERATOR, "primacy site replace west=$spare --dry-run", "last_standby").await;
        hosts.boot("spare").await;
        set_up(&hosts, "primacy site replace north=$spare", "spare").await;
        let refusal =
            fails(&hosts, "primacy site replace north=$spare", 3, "remove north-a from orders").await;
        hosts
            .ok(
                OPERATOR,
                &format!("{} {}", printed(&refusal, "primacy approve"), login("east", "admin/client-bob")),
            )
            .await;
        hosts.ok(OPERATOR, "primacy site replace north=$spare").await;
        hosts.boot("north").await;
        hosts
            .says("north", "systemctl is-active primacy || journalctl -u primacy", "has left the cluster")
            .await;
        hosts.whole("east", 3).await;

        hosts.ok("west", "systemctl stop primacy").await;
        hosts.says(OPERATOR, "primacy site replace east --dry-run", "quorum_would_be_lost").await;
        hosts.ok("west", "systemctl start primacy").await;
        hosts.whole("east", 3).await;
        hosts.ok(OPERATOR, "primacy site replace east --no-wait").await;
        hosts.whole("east", 3).await;
        hosts.ok("east", "primacy failback orders").await;
        hosts.whole("east", 3).await;
        hosts.ok(OPERATOR, "primacy site replace east --no-wait").await;
        assert!(!hosts.ok("west", "primacy primary orders").await.contains(&hosts.address("east")));
        hosts.power_off("east");
        hosts.reinstall("east").await;
        hosts.ok("east", "east/setup").await;
        let said = hosts.ok(OPERATOR, "primacy site replace east").await;
        hosts.whole("east", 3).await;
        hosts.ok("east", printed(&said, "primacy failback")).await;
        writer.has_lost_nothing("east").await;
    });
}

#[test]
fn a_lone_survivor_gets_its_sites_back() {
    let store = primacy_testbed::Workdir::create().unwrap();
    Hosts::run(&format!("--backup {}", store.path().display()), async |mut hosts| {
        hosts.says("west", "primacy status features", "passed at").await;
        let writer = Writer::start(&hosts).await;
        hosts.ok("west", "primacy switchover features --to west-a").await;
        hosts.whole("west", 3).await;
        hosts.power_off("east");
        hosts.power_off("north");
        hosts.ok("west", "primacy cluster refound --others-are-stopped --serve-alone").await;
        writer.has_lost_nothing("west").await;
        fails(&hosts, "primacy site remove west", 3, "last_copy").await;

        // An empty server follows at once. That it is the only standby must not keep its site without a node.
        hosts.boot_empty("north").await;
        hosts.says(OPERATOR, "primacy site remove north --dry-run", "last_standby").await;
        hosts.ok(OPERATOR, "primacy site replace north --dry-run").await;
        hosts.power_off("north");

        hosts.boot("east").await;
        hosts.boot("spare").await;
        for (command, host) in
            [("primacy site replace east", "east"), ("primacy site replace north=$spare", "spare")]
        {
            set_up(&hosts, command, host).await;
            hosts.ok(OPERATOR, command).await;
        }
        hosts.whole("east", 3).await;
        hosts.power_off("west");
        writer.has_lost_nothing("spare").await;
        // Only new nodes are left, and they have the key of the backup.
        hosts.says("spare", "primacy status features -o json", "\"proven\":true").await;
    });
}

#[test]
fn several_groups_without_tls_keep_their_homes_and_a_replacement_is_taken_back() {
    Hosts::run("--scenario active-active --no-tls", async |mut hosts| {
        let writer = Writer::start(&hosts).await;
        hosts.ok(OPERATOR, "primacy site replace north=$south --no-wait").await;
        assert!(hosts.ok(OPERATOR, "primacy site replace north=$north").await.contains("north has n2"));
        hosts.boot("spare").await;
        set_up(&hosts, "primacy site replace north=$spare", "spare").await;
        hosts.ok(OPERATOR, "primacy site replace north=$spare").await;
        hosts
            .says("north", "systemctl is-active primacy || journalctl -u primacy", "has left the cluster")
            .await;
        assert!(hosts.ok("west", "primacy primary users-north").await.contains(&hosts.address("spare")));

        // The former host serves again, with other names for its members.
        set_up(&hosts, "primacy site add south=$north", "north").await;
        hosts.ok(OPERATOR, "primacy site add south=$north").await;
        let said = hosts.ok(OPERATOR, "primacy site replace south").await;
        let again = printed(&said, "primacy site replace");
        set_up(&hosts, again, "north").await;
        assert!(hosts.ok(OPERATOR, again).await.contains("south has n7"));
        hosts.whole("north", 4).await;
        writer.has_lost_nothing("north").await;
    });
}
