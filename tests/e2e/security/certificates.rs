//! Certificates that are wrong, renewed or revoked, and the way from plain connections to TLS.

use super::{certificates, channel, closed, now, objects, ok, person, refused, run, term, tls};
use crate::harness::{self, BINARY, PATIENCE, eventually};
use crate::remedy;
use anyhow::ensure;
use primacy_client::v1;
use primacy_testbed::{
    Certificates, Cli, Cluster, ClusterOptions, Deployment, Load, LoadOptions, load::StaticLocate, wait_for,
};
use primacy_tls::issue::Authority;
use rcgen::{CertificateParams, DnType, Issuer, KeyPair};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn a_foreign_expired_misnamed_or_revoked_certificate_gets_nothing() {
    let mut d = closed(|_| {}).await;
    let (ours, admin) = (certificates(&d), d.cluster.cli());
    let with = |login| Cli { login, ..d.cluster.cli() };
    let ask = "groups --timeout 1s";
    refused(&with(vec![]), ask, "--ca-file").await;

    let foreign = Certificates::create(BINARY.as_ref(), d.cluster.dir().join("foreign")).unwrap();
    refused(&with(foreign.login("client-admin")), ask, "certificate").await;
    std::fs::copy(ours.path("ca.crt"), foreign.path("ca.crt")).unwrap();
    refused(&with(foreign.login("client-admin")), ask, "certificate").await;

    let read = |name| std::fs::read_to_string(ours.path(name)).unwrap();
    let authority = Authority::open(&read("ca.crt"), &read("ca.key")).unwrap();
    let old =
        authority.issue("admin", &[], now().before(Duration::from_mins(10)), Duration::from_mins(5)).unwrap();
    std::fs::write(ours.path("old.crt"), &old.certificate).unwrap();
    std::fs::write(ours.path("old.key"), &old.key).unwrap();
    refused(&with(ours.login("old")), ask, "expired").await;
    // A client that does not check its own certificate.
    let pems = primacy_tls::Pems {
        ca: read("ca.crt").into(),
        own: Some((old.certificate.into(), old.key.into())),
        crl: None,
    };
    let expired = primacy_tls::Tls::new(&pems, old.ends_at.before(Duration::from_mins(1))).unwrap();
    let directory =
        |tls| v1::directory_client::DirectoryClient::new(channel(&d.cluster.endpoints()[0], Some(tls)));
    directory(expired).list_groups(v1::ListGroupsRequest::default()).await.unwrap_err();

    let config = d.cluster.node(1).unwrap().dir().join("node.toml");
    let misnamed = config.with_file_name("misnamed.toml");
    std::fs::write(
        &misnamed,
        std::fs::read_to_string(&config).unwrap().replace("certs/node-1", "certs/node-2"),
    )
    .unwrap();
    let checked = run(&admin, &format!("check -c {}", misnamed.display())).await;
    assert!(
        (checked.stdout.clone() + &checked.stderr)
            .contains("it is the certificate of node:2, and this is node 1"),
        "{checked:?}"
    );

    let bob = person(&d, "bob", "viewer").await;
    let open = directory(tls(ours, Some("client-bob")));
    eventually("the grant", async || Ok(open.clone().list_groups(v1::ListGroupsRequest::default()).await?))
        .await;
    let empty_list = read("ca.crl");
    ours.run(["revoke".into(), ours.path("client-bob.crt")]).unwrap();
    eventually("every node to refuse the revoked certificate", async || {
        ensure!(
            open.clone().list_groups(v1::ListGroupsRequest::default()).await.is_err(),
            "its connection is served"
        );
        ensure!(run(&bob, ask).await.status != Some(0), "it gets a new connection");
        Ok(())
    })
    .await;
    ok(&admin, ask).await;

    persons_of_a_directory_are_told_apart(&d).await;

    // An older list lets no certificate back in, not even after a restart.
    let bob = Cli { endpoints: vec![d.cluster.node(1).unwrap().address().to_owned()], ..bob };
    let is_refused = async || {
        wait_for("node 1 to refuse it", PATIENCE, async || {
            let output = run(&bob, ask).await;
            ensure!(output.stderr.contains("certificate is revoked"), "{output:?}");
            Ok(())
        })
        .await
    };
    is_refused().await.unwrap();
    d.cluster.node(1).unwrap().process().terminate(PATIENCE).await.unwrap();
    std::fs::write(ours.path("ca.crl"), empty_list).unwrap();
    d.cluster.node_mut(1).unwrap().restart(PATIENCE).await.unwrap();
    is_refused().await.unwrap();
}

/// A grant for the outer name `Users` gives no person a role.
async fn persons_of_a_directory_are_told_apart(d: &Deployment) {
    let (ours, admin) = (certificates(d), d.cluster.cli());
    let read = |name| std::fs::read_to_string(ours.path(name)).unwrap();
    let issuer =
        Issuer::from_ca_cert_pem(&read("ca.crt"), KeyPair::from_pem(&read("ca.key")).unwrap()).unwrap();
    let leader = d.cluster.node(d.cluster.leader().await.unwrap()).unwrap().address().to_owned();
    let below = |container: &str| {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.distinguished_name.push(DnType::CommonName, container);
        params.distinguished_name.push(DnType::CustomDnType(vec![2, 5, 4, 3]), "Jo Smith");
        std::fs::write(
            ours.path(&format!("{container}.crt")),
            params.signed_by(&key, &issuer).unwrap().pem(),
        )
        .unwrap();
        std::fs::write(ours.path(&format!("{container}.key")), key.serialize_pem()).unwrap();
        Cli { login: ours.login(container), endpoints: vec![leader.clone()], ..d.cluster.cli() }
    };
    ok(&admin, "access grant Users viewer").await;
    let refusal = refused(&below("Users"), "groups", "Jo Smith lacks the role viewer").await;
    assert!(refusal.contains("primacy access grant 'Jo Smith' viewer"), "{refusal}");
    remedy::follow_hint(d, &refusal, "primacy access grant").await;
    ok(&below("Guests"), "groups").await;
    eventually("the warning of `status`", async || {
        let status = ok(&admin, "status -o json").await;
        ensure!(status.contains("share the identity Jo Smith"), "{status}");
        Ok(())
    })
    .await;
}

async fn status_drops(cli: &Cli, words: &str) {
    eventually("the finding to go", async || {
        let status = run(cli, "status -o json").await.success()?.stdout;
        ensure!(!status.contains(words), "{status}");
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closed_cluster_gets_its_first_admin_as_status_says() {
    let options = ClusterOptions { sites: vec!["east".to_owned()], ..ClusterOptions::new(BINARY) };
    let mut cluster = Cluster::start(options).await.unwrap();
    let ours = Certificates::create(BINARY.as_ref(), cluster.dir().join("certs")).unwrap();
    let file = cluster.node(1).unwrap().dir().join("node.toml");
    ours.run(["create-node", "-c", file.to_str().unwrap()]).unwrap();
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + &ours.section(1, "require")).unwrap();
    cluster.node_mut(1).unwrap().respawn().unwrap();

    let root = Cli { login: vec!["--as-node".into(), file.into()], ..cluster.cli() };
    eventually("the remedy to work", async || {
        let status = run(&root, "status").await.stdout;
        ensure!(status.contains("No identity has the role admin"), "{status}");
        remedy::run_with(&cluster.cli(), cluster.dir(), remedy::printed(&status, "primacy access grant"))
            .await
            .success()
    })
    .await;
    let admin = Cli { login: ours.login("client-admin"), ..cluster.cli() };
    status_drops(&admin, "no_admin").await;
}

/// Gives each node a new section `[tls]`. The leader hands over before its restart, as the manual says.
/// It takes over again at once, because it would otherwise do so during a later restart.
async fn roll(d: &mut Deployment, cli: &Cli, section: impl Fn(u64) -> String) {
    for id in 1..=3 {
        let file = d.cluster.node(id).unwrap().dir().join("node.toml");
        let text = std::fs::read_to_string(&file).unwrap();
        std::fs::write(&file, text.split("\n[tls]").next().unwrap().to_owned() + &section(id)).unwrap();
        let before = term(cli).await;
        let leads = objects(cli, "cluster status").await[0]["leader"]["id"] == id;
        if leads {
            ok(cli, &format!("cluster transfer --to {}", id % 3 + 1)).await;
        }
        d.cluster.node(id).unwrap().process().terminate(PATIENCE).await.unwrap();
        d.cluster.node_mut(id).unwrap().restart(PATIENCE).await.unwrap();
        if leads {
            eventually("the node to catch up and lead again", async || {
                if objects(cli, "cluster status").await[0]["leader"]["id"] != id {
                    run(cli, &format!("cluster transfer --to {id}")).await.success()?;
                }
                Ok(())
            })
            .await;
        }
        eventually("the fence to be whole", async || {
            cli.run(["switchover", "features", "--dry-run"]).await?.success()?;
            let status = objects(cli, "status").await.remove(0);
            ensure!(status["groups"][0]["fence"]["attached"].as_u64() >= Some(2), "{status}");
            Ok(())
        })
        .await;
        assert_eq!(term(cli).await, before + 2 * u64::from(leads), "an election besides the handovers");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn alone_a_cluster_changes_to_tls_and_renews_its_certificates_without_a_refused_write_or_an_election() {
    let mut d = harness::deployment().await;
    harness::place_leader(&d).await;
    let plain = d.cluster.cli();
    assert!(ok(&plain, "status").await.contains("The cluster is open"));
    let ours = Certificates::create(BINARY.as_ref(), d.cluster.dir().join("certs")).unwrap();
    let admin = Cli { login: ours.login("client-admin"), ..d.cluster.cli() };
    refused(&admin, "groups --timeout 1s", "TLS").await;
    let options = LoadOptions {
        writers: 2,
        pace: Some(Duration::from_millis(1)),
        duration_max: 5 * PATIENCE,
        ..LoadOptions::default()
    };
    let load = Load::start(options, StaticLocate::new(d.targets())).unwrap();

    for node in d.cluster.nodes() {
        let config = node.dir().join("node.toml");
        ours.run(["create-node", "--valid", "9d", "-c", config.to_str().unwrap()]).unwrap();
    }
    roll(&mut d, &plain, |id| ours.section(id, "allow")).await;
    roll(&mut d, &plain, |id| ours.section(id, "prefer")).await;
    ok(&plain, "access grant admin admin").await;
    roll(&mut d, &admin, |id| ours.section(id, "require")).await;
    refused(&plain, "groups", "--ca-file").await;

    let ending = async |count| {
        wait_for("the warnings of `status`", PATIENCE, async || {
            let status = ok(&admin, "status").await;
            ensure!(
                status.matches("The certificate of n").count() == count && !status.contains("is open"),
                "{status}"
            );
            Ok(())
        })
        .await
    };
    ending(3).await.unwrap();
    let (before, client) = (term(&admin).await, Some(tls(&ours, Some("client-admin"))));
    let mut directory =
        v1::directory_client::DirectoryClient::new(channel(&d.cluster.endpoints()[0], client));
    let mut events = directory.watch(v1::WatchRequest::default()).await.unwrap().into_inner();
    d.cluster.nodes().iter().try_for_each(|node| ours.create_node(node.dir())).unwrap();
    ending(0).await.unwrap();
    ok(&admin, "pause features").await;
    while !format!("{:?}", events.message().await.unwrap().unwrap()).contains("Paused") {}
    assert_eq!(term(&admin).await, before);
    harness::writes_go_on(&load, 100).await;
    assert_eq!(load.progress().first_failure, None);
}
