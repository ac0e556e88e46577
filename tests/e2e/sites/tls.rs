//! What `primacy init` closes, and the ways in that it leaves.

use super::hosts::{HOSTS, Hosts, OPERATOR};
use super::manual::{APP, blocks};

#[test]
fn servers_admit_only_certificates_and_gates_admit_clients_with_and_without_tls() {
    Hosts::run("", async |hosts| {
        let app = "REDISCLI_AUTH=$(cat app.password) timeout 10 redis-cli -e -h $west";
        let tls = "--tls --cacert admin/ca.crt";
        hosts.says(OPERATOR, &format!("{app} -p 6400 SET greeting hello"), "OK").await;
        hosts.says(OPERATOR, &format!("{app} -p 6400 {tls} GET greeting"), "hello").await;
        hosts.ok(OPERATOR, &format!("! {app} PING && ! {app} {tls} PING")).await;
        let exporter = "--cert admin/client-exporter.crt --key admin/client-exporter.key";
        hosts.says(OPERATOR, &format!("{app} {tls} {exporter} PING"), "PONG").await;
        hosts.says("north", "primacy redis-cli GET greeting", "hello").await;
        hosts.says("north", "primacy redis-cli --member east-a ROLE", "master").await;
        hosts.says("north", "primacy redis-cli CONFIG REWRITE", "NOPERM").await;
        hosts.ok("north", "! cmp -s /etc/primacy/server/server.key /etc/primacy/certs/node-2.key").await;

        // The servers would refuse a client of the Sentinel port, which has no certificate.
        let open_port = "sed -i 's/^# sentinel/sentinel/; s/^\\[cluster\\]/[sentinel]\\ntls = false\\n&/' /etc/primacy/node.toml";
        hosts.ok("north", &format!("{open_port}; systemctl restart primacy")).await;
        let sentinel = "timeout 10 redis-cli -e -p 26379 SENTINEL";
        hosts.says("north", &format!("{sentinel} GET-MASTER-ADDR-BY-NAME features"), "6400").await;
        assert_eq!(hosts.ok("north", &format!("{sentinel} REPLICAS features")).await.trim(), "");

        // No client can be direct, so a failover has lost nothing at all.
        hosts.says("west", "primacy status -o json", "\"by_gates\":true").await;
        hosts.ok("east", "kill -9 $(cat /run/redis-server.pid)").await;
        let history = hosts.says("west", "primacy history features --last 1", "death").await;
        assert!(history.contains("0 lost") && !history.contains("otherwise"), "{history}");

        // The package asks this before it restarts the node.
        let check = "sed '/^\\[\\[gate/,$ {/^cert_file\\|^key_file\\|^plain_clients/d}' node.toml >old.toml; primacy check -c old.toml";
        hosts
            .says(
                "west",
                &format!("cd /etc/primacy; {check} && ! primacy check -c old.toml --stored 2>&1"),
                "plain_clients = true",
            )
            .await;
    });
}

#[test]
fn plain_servers_change_to_tls_as_the_manual_says() {
    Hosts::run("--plain-servers", async |hosts| {
        let blocks = blocks(&["tls.md"]);
        let block = |section: &str, n: usize| blocks[&format!("tls.md#{section}")][n].clone();
        hosts.ok("west", &format!("{APP}; app SET greeting hello")).await;
        for (host, id) in HOSTS[..3].iter().zip(1..) {
            let [create, install] = [0, 1].map(|n| {
                block("1-give-each-server-a-certificate", n).replace("10.0.0.1", &hosts.address(host))
            });
            hosts.ok(OPERATOR, &create).await;
            hosts.ok(host, &format!("cd admin{install}")).await;
            let shown = format!("cert_file = \"certs/node-{id}.crt\"\\nkey_file = \"certs/node-{id}.key\"");
            let edit = format!(
                "sed -i -e '/^\\[redis.default/a ca_file = \"certs/ca.crt\"\\n{shown}' -e '/^\\[\\[gate/a member_{}' /etc/primacy/node.toml",
                shown.replace("\\n", "\\nmember_")
            );
            hosts.ok(host, &(edit + &block("2-prepare-the-nodes", 0))).await;
        }
        for host in &HOSTS[..3] {
            hosts.ok(host, "sed -i 's|^address *= \"|&rediss://|' /etc/primacy/groups.toml").await;
        }
        hosts.says("east", "primacy status", "not yet at rediss://").await;
        for host in HOSTS[..3].iter().rev() {
            hosts.ok(host, &block("3-restart-one-server-after-the-other", 0)).await;
            hosts.says(host, "primacy groups -o json", "\"standbys_ready\":2").await;
            hosts.says(host, &format!("{APP}; app SET {host} done"), "OK").await;
        }
        hosts.whole("east", 3).await;
        assert!(hosts.ok("north", &block("look-into-a-server", 0)).await.ends_with("OK\n"));
        hosts.says("north", "primacy redis-cli GET greeting", "hello").await;
        hosts
            .ok(
                OPERATOR,
                "! timeout 10 redis-cli -e -h $west --tls --cacert admin/ca.crt PING 2>&1 | grep NOAUTH",
            )
            .await;
    });
}
