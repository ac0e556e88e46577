//! Passwords that change in the files of the nodes.

use super::{ALL, accepting, ask, send, start, user, wait_accepting, wait_user};
use crate::harness::{GROUP, PATIENCE, at_rest, can_go_to, eventually, ok, options, run, wait_other};
use anyhow::ensure;
use primacy_testbed::{Deployment, DeploymentOptions};
use std::path::PathBuf;

/// The ids of the nodes beside [`ALL`].
const NODES: [u64; 3] = [1, 2, 3];
const ORDERS: &str = "\n[[passwords.features.user]]\nname = \"orders\"\npassword_file = \"app.password\"\nrules = \"~a;* +get (~b* +@all)\"\n";

fn path(d: &Deployment, node: u64, name: &str) -> PathBuf {
    d.cluster.node(node).unwrap().dir().join(name)
}

fn write(d: &Deployment, nodes: &[u64], files: &[(&str, &str)]) {
    for node in nodes {
        for (name, text) in files {
            std::fs::write(path(d, *node, name), text).unwrap();
        }
    }
}

async fn reload(d: &Deployment, node: u64, edit: impl Fn(String) -> String) {
    let file = path(d, node, "node.toml");
    std::fs::write(&file, edit(std::fs::read_to_string(&file).unwrap())).unwrap();
    ok(d, &format!("reload -c {} --timeout 1m", file.display())).await;
}

async fn restart(d: &mut Deployment, member: &str) {
    d.group.member_mut(member).unwrap().restart().await.unwrap();
}

async fn following(options: DeploymentOptions) -> Deployment {
    let d = start(options).await;
    write(&d, &NODES, &[("app.password", "first")]);
    for (node, member) in NODES.into_iter().zip(ALL) {
        let file = d.group.member(member).unwrap().log().with_file_name("redis.conf");
        let section = format!(
            "\n[passwords.{GROUP}]\nserver_file = \"{}\"\n[[passwords.{GROUP}.user]]\nname = \"default\"\npassword_file = \"app.password\"\n",
            file.display()
        );
        reload(&d, node, |text| text + &section + ORDERS).await;
    }
    for (member, node) in ALL.into_iter().flat_map(|member| NODES.map(|node| (member, node))) {
        wait_user(&d, member, &format!("primacy-passwords-{node}"), " off ").await;
    }
    d
}

async fn wait_status(d: &Deployment, holds: impl Fn(&str) -> bool) {
    let look = async || {
        let said = run(d, "status -o json").await.stdout;
        ensure!(said.contains(GROUP) && holds(&said), "{said}");
        Ok(())
    };
    eventually("the status", look).await;
}

async fn wait_logins(d: &Deployment, valid: &[&str], refused: &[&str]) {
    for login in valid {
        wait_accepting(d, login, &ALL).await;
    }
    for login in refused {
        wait_accepting(d, login, &[]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn old_passwords_are_valid_until_their_files_are_removed() {
    let mut d = following(options()).await;
    let old = ["default first", "orders first", "primacy secret"];
    let new = ["default se\"cond", "orders se\"cond", "primacy new"];
    write(&d, &NODES, &[("app.password.old", "first"), ("redis.password.old", "secret")]);
    write(&d, &NODES, &[("app.password", "se\"cond"), ("redis.password", "new")]);
    wait_logins(&d, &new, &[]).await;
    for login in old {
        assert_eq!(accepting(&d, login).await, ALL);
    }
    restart(&mut d, "north-a").await;
    wait_logins(&d, &[old, new].concat(), &[]).await;

    write(&d, &NODES[..2], &[("app.password.old", ""), ("redis.password.old", "")]);
    wait_status(&d, |said| said.contains("is still valid, for n3;")).await;
    assert_eq!(accepting(&d, "default first").await, ALL);
    for name in ["app.password.old", "redis.password.old"] {
        std::fs::remove_file(path(&d, 3, name)).unwrap();
    }
    wait_logins(&d, &new, &old).await;

    // Each of these is named, and undoes nothing.
    write(&d, &[2], &[("app.password", "")]);
    wait_status(&d, |said| said.contains("app.password is empty")).await;
    send(&d, "east-a", "CONFIG SET requirepass third").await;
    wait_status(&d, |said| said.contains("was replaced on the primary")).await;
    wait_logins(&d, &["default third"], &new[..1]).await;
    write(&d, &NODES, &[("app.password", "third")]);
    wait_status(&d, |said| {
        !["is empty", "was replaced", "is still valid"].iter().any(|words| said.contains(words))
    })
    .await;

    let answer: String = ask(&d, "east-a", "ACL DRYRUN orders REPLICAOF NO ONE").await.unwrap();
    assert!(answer.contains("no permissions"), "{answer}");
    let mistyped = ORDERS.replace("app.password", "missing");
    reload(&d, 2, |text| text.replace(ORDERS, &mistyped)).await;
    wait_status(&d, |said| said.contains("the user orders keeps its passwords")).await;
    wait_logins(&d, &["orders third"], &[]).await;
    reload(&d, 2, |text| text.replace(&mistyped, &ORDERS.replace("+get", "+set"))).await;
    for member in ALL {
        wait_user(&d, member, "orders", "+set").await;
    }
    for node in NODES {
        reload(&d, node, |text| text.replace("+set", "+get").replace(ORDERS, "")).await;
    }
    wait_logins(&d, &[], &["orders third"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn older_files_bring_no_password_back_when_all_servers_restart() {
    let mut d = following(options()).await;
    write(&d, &NODES, &[("app.password", "second")]);
    wait_logins(&d, &["default second"], &["default first"]).await;
    let marked = async || Ok(std::fs::metadata(d.cluster.node(1)?.dir().join("data/withdrawn").join(GROUP))?);
    eventually("the mark on disk", marked).await;
    write(&d, &[3], &[("app.password", "first")]);
    let is_named = |said: &str| said.contains("the files of n3 name a withdrawn password");
    wait_status(&d, is_named).await;
    for member in ALL {
        d.group.member(member).unwrap().kill().unwrap();
    }
    for member in ALL {
        restart(&mut d, member).await;
    }
    for (member, node) in ALL.into_iter().flat_map(|member| NODES.map(|node| (member, node))) {
        wait_user(&d, member, &format!("primacy-passwords-{node}"), " off ").await;
    }
    wait_logins(&d, &["default second"], &["default first"]).await;
    wait_status(&d, is_named).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_restarts_with_new_passwords_and_without_the_old_files() {
    let mut d = following(options()).await;
    let [_, derived]: [String; 2] = ask(&d, "north-a", "CONFIG GET masterauth").await.unwrap();
    let files = [("app.password", "second"), ("redis.password", "new")];
    d.cluster.node(3).unwrap().process().terminate(PATIENCE).await.unwrap();
    write(&d, &[3], &files);
    let (config, conf) =
        (path(&d, 3, "node.toml"), d.group.member("west-a").unwrap().log().with_file_name("redis.conf"));
    ok(&d, &format!("redis-conf --group {GROUP} -c {} --renew {}", config.display(), conf.display())).await;
    restart(&mut d, "west-a").await;
    assert_eq!(accepting(&d, "primacy secret").await, ALL[..2]);
    d.cluster.node_mut(3).unwrap().restart(PATIENCE).await.unwrap();
    let (old, new) = (["default first", "primacy secret"], ["default second", "primacy new"]);
    wait_logins(&d, &[old, new].concat(), &[]).await;
    at_rest(&d).await;

    write(&d, &NODES, &files);
    wait_logins(&d, &new, &old).await;
    wait_logins(&d, &[], &[&format!("primacy-repl-north-a {derived}")]).await;
    // The testbed has only the withdrawn password, so from here on the nodes say which standby is ready.
    for standby in &ALL[1..] {
        can_go_to(&d, standby).await;
    }
    d.group.member("east-a").unwrap().kill().unwrap();
    wait_other(&d, "east-a").await;
    restart(&mut d, "east-a").await;
    for name in ["default", "primacy"] {
        assert_eq!(user(&d, "east-a", name).await.matches('#').count(), 1);
    }
    for login in new {
        assert_eq!(accepting(&d, login).await, ALL, "the node has renewed the file");
    }
    can_go_to(&d, "east-a").await;
}
