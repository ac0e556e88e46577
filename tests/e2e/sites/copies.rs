//! Copies of hosts and backups beside a production that is under load, and files that are out of date.

use super::hosts::{Hosts, OPERATOR};
use super::manual::{APP, blocks};
use super::writer::Writer;
use super::{fails, set_up};
use crate::remedy::printed;
use primacy_testbed::Workdir;

#[test]
fn a_cloned_host_stays_inert_and_one_that_is_set_back_or_moved_joins_again() {
    Hosts::run("", async |mut hosts| {
        let writer = Writer::start(&hosts).await;
        hosts.says("east", "primacy cluster transfer --to 2", "already_leader").await;
        hosts.power_off("west");
        let image = hosts.take_image("west", "earlier");
        hosts.boot("west").await;
        hosts.whole("east", 3).await;

        hosts.boot_from("spare", &hosts.take_image("west", "clone")).await;
        hosts.says("east", "primacy status", "A copy of n3 runs at another address").await;
        hosts.says("spare", "primacy pause features", "would act on the original cluster").await;
        assert_eq!(hosts.on("spare", &format!("{APP}; app SET copied 1")).await.status, Some(1));
        hosts.ok("spare", "systemctl stop redis-server; systemctl stop primacy").await;
        // Without the mark, the copy is like one whose node has never run.
        let stop = "find /var/lib/primacy -name copy -delete; primacy switchover features --from east-a";
        hosts.says("spare", stop, "the host may be a copy").await;
        hosts.power_off("spare");
        writer.has_lost_nothing("west").await;

        hosts.ok("east", "primacy access grant bob viewer; primacy access revoke bob").await;
        hosts.says("west", "primacy audit", "bob").await;
        hosts.power_off("west");
        hosts.boot_from("west", &image).await;
        let status = hosts.says("east", "primacy status", "has lost a part of its log").await;
        assert_ne!(hosts.on("east", "primacy status --check").await.status, Some(0));
        let rejoin = printed(&status, "primacy cluster rejoin");
        hosts.ok("west", &format!("systemctl start --no-block primacy; {rejoin}")).await;
        hosts.whole("east", 3).await;

        hosts.power_off("north");
        hosts.boot_from("south", &hosts.take_image("north", "moved")).await;
        hosts.says("east", "primacy status", "primacy site replace north=ADDRESS").await;
        hosts.ok(OPERATOR, "echo 'user leaver on >left' >>north/redis.conf").await;
        set_up(&hosts, "primacy site replace north=$south", "south").await;
        hosts.says("south", "primacy redis-cli auth leaver left", "WRONGPASS").await;
        hosts.ok(OPERATOR, "primacy site replace north=$south").await;
        hosts.whole("east", 3).await;
        writer.has_lost_nothing("south").await;

        // The files of east, and those from before the move, still list the former member.
        let changes = hosts.ok("east", "primacy apply -f /etc/primacy/groups.toml --dry-run").await;
        assert!(changes.starts_with("nothing to change"), "{changes}");
        hosts.ok("east", "cp /etc/primacy/groups.toml old.toml").await;
        hosts
            .says("east", "primacy apply -f old.toml", "may be older than `primacy site replace north`")
            .await;

        let pruned = hosts.ok("east", ": >empty.toml; primacy apply -f empty.toml --prune").await;
        assert!(pruned.contains("cut off their clients"), "{pruned}");
        hosts.says("east", "primacy status --check || echo fails", "fails").await;
        hosts.says("east", "primacy status", "because its group was removed").await;
        hosts.ok("east", "primacy apply -f groups.toml").await;
        writer.has_lost_nothing("east").await;
    });
}

#[test]
fn changes_of_users_are_named_until_they_are_saved_and_then_outlast_a_power_cut() {
    const SITES: [&str; 3] = ["east", "north", "west"];
    Hosts::run("", async |mut hosts| {
        let admin = "-e --user admin --pass admin";
        for host in SITES {
            let users = "user admin on >admin ~* &* +@all\\nuser leaver on >left\\n";
            hosts.ok(host, &format!("printf '{users}' >>/etc/redis/redis.conf")).await;
            hosts.power_off(host);
        }
        for host in SITES {
            hosts.boot(host).await;
        }
        hosts.whole("east", 3).await;
        let primary =
            format!("primacy redis-cli --member $(primacy primary features | grep -o '[a-z]*-a') {admin}");
        hosts
            .ok("east", &format!("{primary} acl deluser leaver; {primary} acl setuser new on '>secret'"))
            .await;
        hosts
            .says(
                "east",
                "primacy status features",
                "east-a, north-a, west-a lack changes of the users leaver",
            )
            .await;

        // These hosts have no systemd, which would run the unit by itself.
        let unit = "sed -n 's/^ExecStart=//p' /etc/systemd/system/primacy-passwords.service | sh -e";
        for host in SITES {
            hosts.says(host, &format!("{unit}; cat /etc/redis/redis.conf"), "user new").await;
        }
        hosts.says("east", "primacy status features | grep -q 'lack changes' || echo saved", "saved").await;
        for host in SITES {
            hosts.power_off(host);
        }
        for host in SITES {
            hosts.boot(host).await;
            hosts.says(host, "primacy redis-cli auth new secret", "OK").await;
            hosts.says(host, "primacy redis-cli auth leaver left", "WRONGPASS").await;
        }
    });
}

#[test]
fn the_rehearsal_of_the_manual_restores_production_and_leaves_it_alone() {
    let store = Workdir::create().unwrap();
    let path = store.path().display().to_string();
    Hosts::run(&format!("--backup {path}"), async |mut hosts| {
        let writer = Writer::start(&hosts).await;
        // A write from before the first base is in the backup, but not as a command.
        let write = format!("{APP}; app SET owner production && primacy backup find features --key owner");
        hosts.says("east", &write, "SET").await;
        let recipe = blocks(&["backup.md"]).remove("backup.md#rehearse-the-loss-of-everything").unwrap();
        let init = recipe[0].replace("/mnt/backup/prod", &path).replace("10.9.0.1", "$south");
        hosts.ok(OPERATOR, &init.replace("10.9.1.1", "$spare").replace("10.9.2.1", "$extra")).await;
        for (site, host) in [("east", "south"), ("north", "spare"), ("west", "extra")] {
            hosts.boot(host).await;
            hosts.ok(host, &format!("rehearsal/{site}/setup")).await;
        }
        let at_rehearsal = format!("{APP}; cd rehearsal; app");
        hosts.says("south", &format!("{at_rehearsal} SET only-in-rehearsal 1"), "OK").await;
        let said = hosts.says("south", &recipe[1], "another history").await;
        hosts.ok("south", printed(&said, "primacy restore")).await;
        assert_eq!(hosts.ok("south", &format!("{at_rehearsal} GET owner")).await, "production\n");
        hosts.ok("south", &format!("{at_rehearsal} FLUSHALL")).await;

        writer.has_lost_nothing("east").await;
        let list = hosts.on("east", "primacy backup list features").await.success().unwrap();
        assert_eq!(list.stderr, "");
        hosts.whole("east", 3).await;
        let outside = format!("primacy restore features --before FLUSHALL --files restored --store {path}");
        fails(&hosts, &format!("{outside} --backup-key-file backup.key"), 3, "FLUSHALL").await;
    });
}
