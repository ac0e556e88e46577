//! The users of Redis servers: copies, repairs, and the two commands.

mod passwords;

use crate::harness::{
    GROUP, PATIENCE, at_rest, can_go_to, eventually, load, loss_is_known, ok, options, reckon, refused,
    start_at_rest, switch_to, wait_other, writes_go_on,
};
use crate::remedy;
use primacy_testbed::{Credentials, Deployment, DeploymentOptions, RedisAddress, Tool, Workdir, wait_for};
use std::os::unix::fs::PermissionsExt;

const ALL: [&str; 3] = ["east-a", "north-a", "west-a"];

async fn start(mut options: DeploymentOptions) -> Deployment {
    options.member_lines.extend(["user admin on >admin ~* &* +@all", "requirepass first"].map(str::to_owned));
    start_at_rest(options).await
}

/// A server that is fenced closes the connections of applications, which is no answer.
async fn ask<T: redis::FromRedisValue>(d: &Deployment, member: &str, command: &str) -> anyhow::Result<T> {
    let credentials = Some(Credentials { username: "admin".into(), password: "admin".into() });
    let server = RedisAddress { address: d.group.member(member)?.address().to_owned(), credentials };
    let words: Vec<&str> = command.split(' ').collect();
    let answer = wait_for("the server to answer", PATIENCE, async || {
        match redis::cmd(words[0]).arg(&words[1..]).query_async::<T>(&mut server.connect().await?).await {
            Err(closed) if closed.is_connection_dropped() => Err(closed.into()),
            answer => Ok(answer),
        }
    });
    Ok(answer.await??)
}

async fn send(d: &Deployment, member: &str, command: &str) {
    ask::<()>(d, member, command).await.unwrap();
}

/// The line of `ACL LIST`; empty without such a user.
async fn user(d: &Deployment, member: &str, name: &str) -> String {
    let all: Vec<String> = ask(d, member, "ACL LIST").await.unwrap();
    all.into_iter().find(|line| line.split(' ').nth(1) == Some(name)).unwrap_or_default()
}

async fn wait_user(d: &Deployment, member: &str, name: &str, has: &str) {
    eventually(&format!("{name} on {member} to have {has}"), async || {
        let line = user(d, member, name).await;
        anyhow::ensure!(line.contains(has), "{line}");
        Ok(())
    })
    .await;
}

/// The members that accept a user with a password.
async fn accepting(d: &Deployment, login: &str) -> Vec<&'static str> {
    let mut members = Vec::new();
    for member in ALL {
        match ask::<()>(d, member, &format!("AUTH {login}")).await {
            Ok(()) => members.push(member),
            Err(error) => assert!(error.to_string().contains("WRONGPASS"), "{error:#}"),
        }
    }
    members
}

async fn wait_accepting(d: &Deployment, login: &str, members: &[&str]) {
    eventually(&format!("{members:?} to accept {login}"), async || {
        let found = accepting(d, login).await;
        anyhow::ensure!(found == members, "{found:?}");
        Ok(())
    })
    .await;
}

/// Adds a line to its file first.
async fn restart(d: &mut Deployment, member: &str, line: &str) {
    let server = d.group.member_mut(member).unwrap();
    let file = server.log().with_file_name("redis.conf");
    std::fs::write(&file, format!("{}\n{line}\n", std::fs::read_to_string(&file).unwrap())).unwrap();
    server.restart().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn users_outlive_restarts_and_a_doubt_is_left_to_the_operator() {
    let mut d = start(options()).await;
    send(&d, "east-a", "ACL SETUSER orders on >pw ~* +@all -@admin").await;
    send(&d, "east-a", "CONFIG SET requirepass second").await;
    ok(&d, &format!("switchover {GROUP} --to west-a")).await;
    assert_eq!(accepting(&d, "orders pw").await, ALL, "copied before the switchover");
    let line = user(&d, "west-a", "orders").await;
    let hash = line.split(' ').find_map(|word| word.strip_prefix('#')).unwrap();

    // A file has the withdrawn password, and then one that is new.
    restart(&mut d, "north-a", "").await;
    wait_accepting(&d, "default second", &ALL).await;
    wait_accepting(&d, "default first", &[]).await;
    restart(&mut d, "north-a", "requirepass third").await;
    for login in ["default third", "default second", "orders pw"] {
        wait_accepting(&d, login, &ALL).await;
    }

    // A member with the users of its files is promoted. The copy of a later user shows that the leader has looked.
    at_rest(&d).await;
    can_go_to(&d, "east-a").await;
    ok(&d, &format!("pause {GROUP}")).await;
    for command in ["ACL DELUSER orders primacy-ledger", "ACL SETUSER default resetpass >first"] {
        send(&d, "east-a", command).await;
    }
    ok(&d, &format!("switchover {GROUP} --to east-a --allow-differences")).await;
    refused(&d, &format!("switchover {GROUP} --to west-a --dry-run"), 3).await;
    ok(&d, &format!("resume {GROUP}")).await;
    wait_user(&d, "east-a", "primacy-ledger", " off ").await;
    send(&d, "east-a", "ACL SETUSER later on >pw").await;
    wait_accepting(&d, "later pw", &ALL).await;
    let settle = format!("users {GROUP} --from west-a");
    let mut said = ok(&d, &format!("{settle} --dry-run")).await;
    assert!(said.contains("east-a: create the user orders"), "{said}");
    assert_eq!(accepting(&d, "orders pw").await, ALL[1..]);
    assert_eq!(accepting(&d, "default first").await, ["east-a"]);
    said += &ok(&d, &settle).await;
    assert_eq!(
        (accepting(&d, "orders pw").await, accepting(&d, "default first").await),
        (ALL.to_vec(), vec![])
    );
    assert!(ok(&d, &settle).await.contains("need no change"));
    refused(&d, &format!("users {GROUP} --from south-a"), 2).await;

    // All servers restart, and their files disagree.
    at_rest(&d).await;
    for member in ALL.into_iter().rev() {
        d.group.member(member).unwrap().kill().unwrap();
    }
    for member in ALL {
        restart(&mut d, member, "").await;
    }
    for member in ALL {
        wait_user(&d, member, "primacy-ledger", " off ").await;
    }
    assert_eq!(accepting(&d, "default third").await, ["north-a"]);
    remedy::follow(&d, "would_lock_out").await;
    assert!([0, 3].contains(&accepting(&d, "default third").await.len()));

    said += &ok(&d, "audit").await;
    assert!(said.contains("from west-a"), "{said}");
    for node in d.cluster.nodes() {
        said += &std::fs::read_to_string(node.process().log()).unwrap();
    }
    assert!(said.contains("a user was written") && !said.contains(hash));
}

#[tokio::test(flavor = "multi_thread")]
async fn users_are_copied_between_versions_and_from_a_primary_that_was_frozen() {
    let [redis_8, valkey] = [Tool::Redis8, Tool::Valkey].map(Tool::require);
    let dir = Workdir::create().unwrap();
    let (program, redis_8, valkey) = (dir.path().join("server"), redis_8.display(), valkey.display());
    let script = format!(
        "#!/bin/sh\ncase $1 in */west-a/*) exec '{valkey}' \"$1\";; */north-a/*) exec '{redis_8}' \"$1\";; esac\nexec redis-server \"$1\"\n"
    );
    std::fs::write(&program, script).unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
    let d = start(DeploymentOptions { member_program: Some(program), ..options() }).await;

    // The oldest server is the first primary, because it cannot load the full copy of another.
    send(&d, "east-a", "ACL SETUSER reader on >pw ~* +@read -@dangerous").await;
    switch_to(&d, "west-a").await;
    assert_eq!(accepting(&d, "reader pw").await, ALL);
    at_rest(&d).await;

    // Only Valkey has DELIFEQ.
    send(&d, "west-a", "ACL SETUSER orders on >pw %R~o:* &news +@read +delifeq (~log:* +set)").await;
    wait_accepting(&d, "orders pw", &ALL).await;
    for member in ALL {
        for (command, is_allowed) in [("GET o:1", true), ("SET o:1 v", false), ("SET log:1 v", true)] {
            let answer: String = ask(&d, member, &format!("ACL DRYRUN orders {command}")).await.unwrap();
            assert_eq!(answer == "OK", is_allowed, "{member}: {command}: {answer}");
        }
    }
    send(&d, "west-a", "ACL SETUSER orders resetpass >next +@write -delifeq").await;
    wait_accepting(&d, "orders pw", &[]).await;
    let said = refused(&d, &format!("users {GROUP} --from west-a"), 1).await;
    assert!(said.contains("does not know the rule -delifeq"), "{said}");

    // No node can copy this before the primary freezes.
    loss_is_known(&d).await;
    ok(&d, &format!("pause {GROUP}")).await;
    send(&d, "west-a", "ACL DELUSER orders").await;
    send(&d, "west-a", "CONFIG SET requirepass second").await;
    d.group.member("west-a").unwrap().freeze().unwrap();
    ok(&d, &format!("resume {GROUP}")).await;
    wait_other(&d, "west-a").await;
    d.group.member("west-a").unwrap().thaw().unwrap();
    wait_accepting(&d, "default second", &ALL).await;
    wait_accepting(&d, "orders next", &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn own_users_are_repaired_and_renewed_and_a_refused_member_stays_refused() {
    let mut options = options();
    options.member_lines.push("user admin on >admin ~* &* +@all".to_owned());
    options.group_settings.push("users = \"compare\"".to_owned());
    let mut d = start_at_rest(options).await;
    send(&d, "east-a", "ACL SETUSER primacy -acl|list -acl|deluser").await;
    send(&d, "north-a", "ACL DELUSER primacy-repl-east-a primacy-repl-west-a").await;
    send(&d, "north-a", "ACL SETUSER primacy-repl-gone on >pw").await;
    send(&d, "west-a", "CONFIG SET masterauth wrong").await;
    wait_user(&d, "east-a", "primacy", "+acl|list").await;
    for name in ["primacy-repl-west-a", "primacy-repl-gone"] {
        wait_user(&d, "north-a", name, " off ").await;
    }
    ok(&d, &format!("switchover {GROUP} --to north-a")).await;
    at_rest(&d).await;

    let load = load(&d);
    d.group.member("west-a").unwrap().kill().unwrap();
    wait_user(&d, "north-a", "primacy-repl-west-a", " off ").await;
    send(&d, "north-a", "ACL SETUSER primacy-repl-west-a resetpass").await;
    wait_user(&d, "north-a", "primacy-repl-west-a", "#").await;
    send(&d, "east-a", "ACL SETUSER primacy -config|set").await;
    let dir = d.cluster.node(1).unwrap().dir().to_owned();
    std::fs::write(dir.join("password"), "pw").unwrap();
    let apply = format!("redis-conf --apply -c {0}/node.toml --write {0}/lines", dir.display());
    let with_backup = format!("{apply} --backup-password-file {}/password", dir.display());
    let said = refused(&d, &format!("{with_backup} --dry-run"), 1).await;
    assert!(said.contains("north-a: create the user primacy-backup"), "{said}");
    assert!(user(&d, "north-a", "primacy-backup").await.is_empty() && !dir.join("lines").exists());
    let said = refused(&d, &with_backup, 1).await;
    assert!(said.contains("east-a: create the user primacy-backup") && said.contains("west-a"), "{said}");
    assert!(user(&d, "north-a", "primacy-repl-west-a").await.contains(" off "));

    restart(&mut d, "west-a", "").await;
    ok(&d, &with_backup).await;
    assert_eq!(accepting(&d, "primacy-backup pw").await, ALL);
    assert!(ok(&d, &with_backup).await.contains("need no change"));
    assert!(refused(&d, &apply, 2).await.contains("--backup-password-file"));
    writes_go_on(&load, 100).await;
    at_rest(&d).await;
    reckon(&d, load, 0).await;

    let said = ok(
        &d,
        &format!("redis-conf --apply -c {0}/node.toml --app-password-file {0}/password", dir.display()),
    )
    .await;
    assert!(said.starts_with("north-a: set the password"), "the primary is first: {said}");
    assert_eq!(
        (accepting(&d, "default pw").await, accepting(&d, "default other").await),
        (ALL.to_vec(), vec![])
    );
    assert_eq!(user(&d, "north-a", "primacy-ledger").await, "", "this group copies no users");
}
