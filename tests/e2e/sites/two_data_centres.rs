//! Two data centres and an arbiter, as `primacy init --arbiter` writes them.

use super::hosts::{Hosts, OPERATOR};
use super::writer::Writer;
use super::{fails, set_up};
use crate::remedy::printed;

const WAIT: &str = "primacy wait --timeout 1m";
const WHOLE: &str = "primacy wait --timeout 1m; primacy status --check";

async fn primary_is_on(hosts: &Hosts, host: &str) {
    hosts.says("north", "primacy primary features", &hosts.address(host)).await;
}

/// The primary at west dies while the standby lags and has no node.
async fn rescue_under_an_arbiter_that_leads(hosts: &Hosts, writer: &Writer) {
    hosts.says("east", "primacy cluster transfer --to 3", "leads already").await;
    hosts.ok("east", "systemctl stop primacy").await;
    hosts.says("west", "primacy status", "without a second copy").await;
    hosts.ok("east", "kill -STOP $(cat /run/redis-server.pid)").await;
    let fill = "REDISCLI_AUTH=$(cat app.password) redis-cli -e -p 6400 -x SET large";
    hosts.ok("west", &format!("head -c 12M /dev/zero | {fill}; kill -9 $(cat /run/redis-server.pid)")).await;
    hosts.ok("east", "kill -CONT $(cat /run/redis-server.pid)").await;
    primary_is_on(hosts, "east").await;
    hosts.ok("east", "grep -F $west:7102 /var/lib/redis-server.log; systemctl start primacy").await;
    hosts.ok("west", &format!("systemctl start redis-server; {WAIT}")).await;
    writer.has_lost_nothing("east").await;
    hosts.ok("north", "! grep -ra numbers /var/lib/primacy").await;
}

#[test]
fn writes_go_on_without_any_one_site_and_the_arbiter_becomes_a_full_site() {
    Hosts::after_init("--sites east=$east,west=$west --arbiter north=$north", async |mut hosts| {
        for site in ["east", "west", "north"] {
            hosts.set_up(site, site).await;
        }
        hosts.says("north", &format!("{WHOLE} && echo no risk"), "no risk").await;
        let writer = Writer::start(&hosts).await;
        for (lost, left) in [("north", "east"), ("west", "east"), ("east", "west")] {
            hosts.says(left, "primacy status -o json", "\"by_gates\":true").await;
            hosts.power_off(lost);
            writer.has_lost_nothing(left).await;
            let status = hosts.says(left, "primacy status", "2/3 nodes").await;
            assert_eq!(status.contains("without a second copy"), lost != "north", "{status}");
            hosts.says(left, "primacy wait --timeout 1s", &format!("at {lost} does not answer")).await;
            hosts.boot(lost).await;
            hosts.says(left, &format!("{WHOLE} && echo no risk"), "no risk").await;
        }
        let history = hosts.ok("north", "primacy history features -o json").await;
        assert!(history.lines().last().unwrap().contains("\"gates_lost_nothing\":true"), "{history}");
        rescue_under_an_arbiter_that_leads(&hosts, &writer).await;

        let member = "\\n[[redis.member]]\\nname = 'north-a'\\nsite = 'north'\\naddress = '$north:6379'\\n";
        let apply = format!("printf \"{member}\" | cat groups.toml - >more.toml; primacy apply -f more.toml");
        let refusal = hosts.says("east", &apply, "arbiter").await;
        let command = printed(&refusal, "primacy site add");
        set_up(&hosts, command, "north").await;
        hosts.ok(OPERATOR, command).await;
        hosts.whole("east", 3).await;
        hosts.power_off("east");
        writer.has_lost_nothing("north").await;
        let status = hosts.says("west", "primacy status", "2/3 nodes").await;
        assert!(!status.contains("without a second copy"), "{status}");
    });
}

#[test]
fn with_two_servers_in_each_only_a_lost_data_centre_changes_the_site() {
    let sites = "--sites east=$east,east=$south,west=$west,west=$spare --arbiter north=$north";
    Hosts::after_init(sites, async |mut hosts| {
        let directories = [
            ("east", "east"),
            ("south", "east-2"),
            ("west", "west"),
            ("spare", "west-2"),
            ("north", "north"),
        ];
        for (host, directory) in directories {
            hosts.set_up(host, directory).await;
        }
        hosts.ok("north", WAIT).await;
        let writer = Writer::start(&hosts).await;
        primary_is_on(&hosts, "east").await;
        hosts.ok("east", "kill -9 $(cat /run/redis-server.pid)").await;
        primary_is_on(&hosts, "south").await;
        hosts.says("east", &format!("systemctl start redis-server; {WAIT}"), "every standby is ready").await;
        writer.has_lost_nothing("east").await;

        hosts.power_off("east");
        hosts.power_off("south");
        writer.has_lost_nothing("west").await;
        hosts.says("west", "primacy status", "without a second copy").await;
        hosts.boot("east").await;
        hosts.boot("extra").await;
        set_up(&hosts, "primacy site replace east-2=$extra", "extra").await;
        hosts.ok(OPERATOR, "primacy site replace east-2=$extra").await;
        hosts.says("north", &format!("{WHOLE} && echo no risk"), "5/5 nodes").await;

        let refusal = fails(&hosts, "primacy site remove west-2", 3, "two_sites").await;
        hosts.ok(OPERATOR, printed(&refusal, "primacy site remove")).await;
        hosts.ok("north", "primacy site remove east --node 6; primacy status | grep '3/3 nodes'").await;
        writer.has_lost_nothing("east").await;
    });
}

#[test]
fn a_primary_that_was_alone_resumes_after_its_restart_and_is_not_replaced_unasked() {
    Hosts::after_init("--sites east=$east,west=$west --arbiter north=$north", async |mut hosts| {
        for site in ["east", "west", "north"] {
            hosts.set_up(site, site).await;
        }
        hosts.says("north", &format!("{WHOLE} && echo no risk"), "no risk").await;
        hosts.cut_line("east", "west");
        hosts.says("north", "primacy status", "without a second copy").await;
        let app = "REDISCLI_AUTH=$(cat app.password) redis-cli -e -p 6400";
        hosts.says("east", &format!("{app} SET alone yes"), "OK").await;
        hosts.says("west", "primacy redis-cli INFO replication", "master_link_status:down").await;

        hosts.ok("east", "kill -9 $(cat /run/redis-server.pid)").await;
        let alone = "east-a has served without a second copy since";
        let said = hosts.says("north", "primacy status", alone).await;
        let since = said.split_once(alone).unwrap().1.split_once('Z').unwrap().0;
        hosts.ok("east", "systemctl start redis-server").await;
        hosts.says("east", &format!("{app} GET alone"), "yes").await;
        primary_is_on(&hosts, "east").await;

        hosts.power_off("east");
        hosts.says("north", "primacy status", &format!("{alone}{since}")).await;
    });
}
