//! The Redis group of each scenario of `primacy init` loses its main site, and is held to its own objectives.

use super::{json, report_when};
use crate::harness::{self, BINARY, eventually};
use primacy_config::{GroupsFile, NodeConfig, Reads};
use primacy_core::{Durability, Rpo};
use primacy_testbed::load::StaticLocate;
use primacy_testbed::{Cli, Deployment, Load, LoadOptions, RedisAddress, Target, Workdir};
use primacy_wan::{Wan, WanOptions};
use std::time::{Duration, Instant};

const SITES: &str = "--sites east=10.0.0.1,north=10.0.1.1,west=10.0.2.1";

/// `pace` is the pause of each writer.
fn lose_the_main_site(scenario: &str, writers: u16, pace: Duration) {
    let mut network = WanOptions::with_rtt(Duration::from_millis(30));
    network.hosts = vec!["north/clients".to_owned()];
    Wan::run(&network, async |wan| {
        let (dir, cli) = (
            Workdir::create().unwrap(),
            Cli { binary: BINARY.into(), endpoints: vec!["127.0.0.1:1".into()], login: vec![] },
        );
        json(&cli, &format!("init --scenario {scenario} {SITES} --dir {}", dir.path().display()))
            .await
            .unwrap();
        let (file, node) =
            (dir.path().join("groups.toml"), NodeConfig::load(&dir.path().join("west/node.toml")).unwrap());
        let groups = GroupsFile::load(&file).unwrap();
        assert_eq!((node.unusable_gates(&groups), node.gates.len()), (vec![], groups.len()));
        assert!(groups[0].has_only_gate_clients());
        assert_eq!(groups[0].durability(), Durability::Site);
        let (name, policy, text) =
            (groups[0].name.to_string(), &groups[0].policy, std::fs::read_to_string(file).unwrap());

        let mut options = harness::options();
        options.group_settings =
            text.lines().skip(3).take_while(|line| !line.is_empty()).map(str::to_owned).collect();
        (options.group, options.cluster.gates) = (name.clone(), vec![name.clone()]);
        (options.cluster.profile, options.cluster.hosts) = ("continent".to_owned(), wan.hosts().to_vec());
        if node.gates[0].reads == Reads::Session {
            options.cluster.gate_lines = vec!["reads = \"session\"".to_owned()];
        }
        let d = Deployment::start_serving(options).await.unwrap();
        let gate = Target::new("gate", d.cluster.node(2).unwrap().gate(&name).unwrap());
        let options = LoadOptions {
            writers,
            pace: Some(pace),
            retry_pause: Duration::from_millis(20),
            ..LoadOptions::default()
        };
        let load = Load::start_at(wan.host("north/clients").unwrap(), options, move || {
            Ok(StaticLocate::new([gate]))
        })
        .unwrap();
        harness::writes_go_on(&load, 1_000).await;
        eventually("the fence", || d.fence_is_whole(2)).await;
        let is_ready =
            |report: &serde_json::Value| report["groups"][0]["outlook"]["problems"] == serde_json::json!([]);
        let before = report_when(&d.cluster.cli(), "the objectives to be met", is_ready).await;
        assert!((30.0..200.0).contains(&before["delays"][0]["round_trip_ms"].as_f64().unwrap()), "{before}");

        wan.isolate("east").unwrap();
        let fault = Instant::now();
        d.group.member("east-a").unwrap().kill().and_then(|()| d.cluster.node(1)?.kill()).unwrap();
        let new = harness::wait_other(&d, "east-a").await;
        harness::writes_go_on(&load, 100).await;
        let ledger = load.stop().await;
        let took = ledger.first_ack_after(fault + Duration::from_secs(1)).unwrap().at - fault;
        let lost = ledger.lost(&RedisAddress::new(d.group.member(&new).unwrap().address())).await.unwrap();
        let oldest = lost
            .records
            .iter()
            .map(|record| fault.saturating_duration_since(record.at))
            .max()
            .unwrap_or_default();
        eprintln!(
            "FIGURE {scenario}: writes after {took:?}; {} of {} lost, the oldest {oldest:?} old",
            lost.count(),
            ledger.acked()
        );
        assert!(took <= Duration::from_millis(policy.rto_ms.unwrap()), "{took:?}");
        match policy.rpo.unwrap() {
            Rpo::Ms(ms) => assert!(oldest <= Duration::from_millis(ms), "{oldest:?}"),
            Rpo::Bytes(max) | Rpo::Records(max) => assert!(lost.bytes() <= max, "{:?}", lost.records),
        }
        if policy.rpo.is_some_and(Rpo::is_zero) {
            let has_failover = |report: &serde_json::Value| report["groups"][0]["incidents"][0].is_object();
            let report = report_when(&d.cluster.cli(), "the failover", has_failover).await;
            let incident = &report["groups"][0]["incidents"][0];
            assert!(
                incident["gates"]["rpo_met"] == true && incident["direct"]["rpo_met"] == true,
                "{incident}"
            );
        }
    })
    .unwrap();
}

#[test]
fn each_scenario_keeps_its_objectives_when_its_main_site_is_lost() {
    for (scenario, writers, pace_ms) in [
        ("trading", 16, 1),
        ("recommendation", 16, 1),
        ("smart-city", 64, 100),
        ("model-serving", 8, 1),
        ("active-active", 16, 1),
    ] {
        lose_the_main_site(scenario, writers, Duration::from_millis(pace_ms));
    }
}

#[tokio::test]
async fn active_active_gives_each_site_a_group_and_a_server_and_a_gate_for_all() {
    let (dir, cli) = (
        Workdir::create().unwrap(),
        Cli { binary: BINARY.into(), endpoints: vec!["127.0.0.1:1".into()], login: vec![] },
    );
    json(&cli, &format!("init --scenario active-active {SITES} --dir {}", dir.path().display()))
        .await
        .unwrap();
    let groups = GroupsFile::load(&dir.path().join("groups.toml")).unwrap();
    assert_eq!(groups.len(), 3);
    for (group, site) in groups.iter().zip(["east", "north", "west"]) {
        assert_eq!((group.home().unwrap().site.as_str(), group.policy.failback_ms), (site, Some(600_000)));
        let node = NodeConfig::load(&dir.path().join(site).join("node.toml")).unwrap();
        let gates: Vec<_> = node.gates.iter().map(|gate| (&gate.group, gate.reads)).collect();
        assert_eq!(gates, groups.iter().map(|group| (&group.name, Reads::Session)).collect::<Vec<_>>());
        for (name, port) in [("users-north", 6380), ("users-west", 6381)] {
            let conf =
                std::fs::read_to_string(dir.path().join(format!("{site}/servers/{name}.conf"))).unwrap();
            assert!(
                conf.starts_with(&format!("# Primacy: group {name}, member {site}-a")),
                "setup reads that line"
            );
            assert!(conf.contains("\nrequirepass ") && conf.ends_with(&format!("\ntls-port {port}\n")));
        }
    }
}

#[tokio::test]
async fn active_active_can_give_two_clusters_a_group_each() {
    let dir = Workdir::create().unwrap();
    let cli = Cli { binary: BINARY.into(), endpoints: vec!["127.0.0.1:1".into()], login: vec![] };
    let init = format!("init --scenario active-active --kafka {SITES} --dir {}", dir.path().display());
    json(&cli, &init).await.unwrap();
    let groups = GroupsFile::load(&dir.path().join("groups.toml")).unwrap();
    let homes: Vec<_> =
        groups[3..].iter().map(|g| (g.name.as_str(), g.home().unwrap().site.as_str())).collect();
    assert_eq!(homes, [("events-east", "east"), ("events-north", "north")]);
    assert!(primacy_core::state::shared_clusters::share(&groups[3], &groups[4]));
    let node = NodeConfig::load(&dir.path().join("west/node.toml")).unwrap();
    assert!(node.gates.len() == groups.len() && node.unusable_gates(&groups).is_empty());
}

#[tokio::test]
async fn objectives_choose_the_settings_or_are_refused() {
    let (dir, cli) = (
        Workdir::create().unwrap(),
        Cli { binary: BINARY.into(), endpoints: vec!["127.0.0.1:1".into()], login: vec![] },
    );
    let init = async |rto| {
        json(&cli, &format!("init --rto {rto} --rpo 0B --rtt 40ms {SITES} --dir {}", dir.path().display()))
            .await
    };
    assert!(init("2s").await.unwrap_err().to_string().contains("choose --rto 4s"));
    assert!(init("4s").await.unwrap().to_string().contains("each write takes 40 ms more"));
    assert!(init("4s").await.unwrap_err().to_string().contains("exists"));
}

#[tokio::test]
async fn writes_are_local_only_for_an_rpo_that_outlasts_a_cut() {
    let cli = Cli { binary: BINARY.into(), endpoints: vec!["127.0.0.1:1".into()], login: vec![] };
    for (rpo, durability) in [
        ("1s", Durability::Site),
        ("5s", Durability::Site),
        ("1GiB", Durability::Site),
        ("7s", Durability::Local),
    ] {
        let dir = Workdir::create().unwrap();
        json(&cli, &format!("init --rto 30s --rpo {rpo} {SITES} --dir {}", dir.path().display()))
            .await
            .unwrap();
        assert_eq!(
            GroupsFile::load(&dir.path().join("groups.toml")).unwrap()[0].durability(),
            durability,
            "{rpo}"
        );
    }
}
