//! Every RPC and every HTTP route against every kind of caller.

use super::{certificates, channel, closed, get, objects, ok, person, refused, tls};
use crate::harness::{self, GROUP, PATIENCE, eventually};
use anyhow::ensure;
use primacy_client::v1;
use primacy_testbed::{Cli, http};
use std::collections::BTreeSet;
use tonic::metadata::BinaryMetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request};

/// The callers. Each may do what those before it may.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Who {
    Plain,
    Nameless,
    WithoutRole,
    Viewer,
    Operator,
    Admin,
    Node,
}

/// The least caller of each route.
const ROUTES: [(Who, &str); 10] = [
    (Who::Viewer, "Series/ReadSeries Admin/Clients Restores/GetRestore"),
    (Who::Admin, "Restores/PlanRestore Restores/StartRestore Restores/CancelRestore"),
    (Who::Node, "Restores/PlanRestoreHere Restores/ReportRestore Backups/AskRecorderHere"),
    (Who::Operator, "Backups/AskRecorder"),
    (Who::Node, "Series/CopySeries Site/ReportBackups Site/RecordRead"),
    (Who::Plain, "/primary/{group} /standby/{group} /ready/{group} /gate /gate/{group} /healthz /readyz"),
    (
        Who::Viewer,
        "/metrics /v1/status Directory/GetPrimary Directory/ListGroups Directory/Watch Admin/History Admin/Status \
         Admin/ClusterStatus Access/GetSettings Access/Audit Recovery/Records Recovery/GetRun",
    ),
    (
        Who::Operator,
        "Admin/Switchover Admin/Failover Admin/Pause Admin/Resume Access/Approve Recovery/StartRun DryRuns/DryRun",
    ),
    (
        Who::Admin,
        "Admin/ApplyGroups Admin/AddNode Admin/PromoteNode Admin/RemoveNode Admin/TransferLeadership Admin/Snapshot \
         Admin/CopyUsers Backups/ListBackup Backups/ReadBackup Access/ChangeSettings",
    ),
    (
        Who::Node,
        "Archive/StoreVolume Archive/FetchVolume Archive/CountMissing \
         Raft/Append Raft/AppendOnce Raft/Vote Raft/PreVote Raft/InstallSnapshot Raft/TransferLeader Raft/Identify \
         Site/Report Site/Renew Site/Rescue Site/SealTail Site/FetchTail Site/WatchTail Site/Kill Site/Ping \
         Site/RecordRefusal Site/ListKafkaGates Site/ConfirmCopy Site/Vouch Site/ListClients Site/ClaimConnections \
         Site/ExchangeAddresses Site/ListSentinelGates Site/CatchUp Site/RewindMember",
    ),
];

/// The least caller of each route of the web page, with the method.
const PAGES: [(Who, &str, &str); 5] = [
    (Who::Plain, "GET", "/login /page.css /page.js /icon.svg"),
    (Who::Plain, "POST", "/logout"),
    (Who::Viewer, "GET", "/ /group /site /recovery /run /report /approvals /audit /nodes"),
    (Who::Operator, "GET", "/act"),
    (Who::Operator, "POST", "/act"),
];

fn pages() -> impl Iterator<Item = (Who, &'static str, &'static str)> {
    PAGES
        .into_iter()
        .flat_map(|(least, method, paths)| paths.split(' ').map(move |path| (least, method, path)))
}

fn routes() -> impl Iterator<Item = (Who, &'static str)> {
    ROUTES.into_iter().flat_map(|(least, routes)| routes.split(' ').map(move |route| (least, route)))
}

#[test]
fn the_table_has_every_route() {
    let http = include_str!("../../../crates/node/api/src/http.rs").split(".route(\"").skip(1);
    let http = http.chain(include_str!("../../../crates/ui/web/src/lib.rs").split(".route(\"").skip(1));
    let mut all: BTreeSet<String> = http.map(|rest| rest.split('"').next().unwrap().to_owned()).collect();
    for file in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../proto/primacy/v1")).unwrap() {
        let (text, mut service) = (std::fs::read_to_string(file.unwrap().path()).unwrap(), "");
        for line in text.lines() {
            match line.trim().split([' ', '(']).collect::<Vec<_>>()[..] {
                ["service", name, ..] => service = name,
                ["rpc", name, ..] => drop(all.insert(format!("{service}/{name}"))),
                _ => {}
            }
        }
    }
    assert_eq!(
        all,
        routes()
            .map(|(_, route)| route.to_owned())
            .chain(pages().map(|(.., path)| path.to_owned()))
            .collect()
    );
}

async fn ask_for_pages(who: Who, node: &str, tls: Option<&primacy_tls::Tls>) {
    let fields = "do=resume&name=features&reason=test&epoch=99999";
    let headers = format!("Host: localhost\r\nOrigin: {}://localhost\r\n", tls.map_or("http", |_| "https"));
    for (least, method, path) in pages() {
        let form = if (method, path) == ("POST", "/act") { fields } else { "" };
        let answer =
            super::exchange(node, tls, &format!("{method} {path}?{fields}"), &headers, form).await.unwrap();
        let expected = (who < least).then_some(if who <= Who::Nameless { "401" } else { "403" });
        let refusal = Some(&answer[9..12]).filter(|status| ["401", "403"].contains(status));
        assert_eq!(refusal, expected, "{who:?} got {answer} from {method} {path}");
        assert!(who >= Who::Viewer || !answer.contains("north"), "{who:?} got {answer} from {method} {path}");
    }
}

/// How an RPC without a message begins to answer.
async fn code_of(channel: Channel, route: &str) -> Code {
    let mut grpc = tonic::client::Grpc::new(channel);
    grpc.ready().await.unwrap();
    let (path, codec) =
        (format!("/primacy.v1.{route}").parse().unwrap(), tonic_prost::ProstCodec::<(), ()>::default());
    grpc.streaming(Request::new(futures::stream::empty()), path, codec)
        .await
        .map_or_else(|status| status.code(), |_| Code::Ok)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_route_serves_its_role_and_refuses_every_lesser_caller() {
    let d = closed(|_| {}).await;
    for (name, grant) in [("nobody", ""), ("viewer", "viewer"), ("operator", "operator")] {
        person(&d, name, grant).await;
    }
    let leader = d.cluster.node(d.cluster.leader().await.unwrap()).unwrap();
    let with = |stem| Some(tls(certificates(&d), stem));
    for (who, tls) in [
        (Who::Plain, None),
        (Who::Nameless, with(None)),
        (Who::WithoutRole, with(Some("client-nobody"))),
        (Who::Viewer, with(Some("client-viewer"))),
        (Who::Operator, with(Some("client-operator"))),
        (Who::Admin, with(Some("client-admin"))),
        (Who::Node, with(Some("node-2"))),
    ] {
        ask_for_pages(who, leader.http(), tls.as_ref()).await;
        let channel = channel(leader.address(), tls.clone());
        for (least, route) in routes() {
            let expected = match who {
                _ if who >= least => None,
                Who::Plain | Who::Nameless => Some(Code::Unauthenticated),
                _ => Some(Code::PermissionDenied),
            };
            if !route.starts_with('/') {
                let code = code_of(channel.clone(), route).await;
                let refusal = matches!(code, Code::Unauthenticated | Code::PermissionDenied).then_some(code);
                assert!(
                    refusal == expected && code != Code::Unimplemented,
                    "{who:?} got {code:?} from {route}"
                );
                continue;
            }
            let path = route.replace("{group}", GROUP)
                + if route.starts_with("/standby") { "?member=north-a" } else { "" };
            let (status, body) = match &tls {
                Some(tls) => get(leader.http(), tls, &path, None).await.unwrap(),
                None => http::get(leader.http(), &path, PATIENCE).await.map(|r| (r.status, r.body)).unwrap(),
            };
            let refusal = [(401, Code::Unauthenticated), (403, Code::PermissionDenied)]
                .into_iter()
                .find(|(of, _)| *of == status);
            assert_eq!(refusal.map(|(_, code)| code), expected, "{who:?} got {status} from {route}");
            assert_eq!(
                body.contains(GROUP),
                who >= Who::Viewer && !route.ends_with('z') && route != "/gate",
                "{who:?} got {body:?} from {route}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_speaks_in_the_name_of_another() {
    let d = closed(|_| {}).await;
    let leader = d.cluster.leader().await.unwrap();
    let to = |node, stem| {
        channel(d.cluster.node(node).unwrap().address(), Some(tls(certificates(&d), Some(stem))))
    };

    let header = v1::RaftHeader {
        cluster: "testbed".into(),
        from_node: 3,
        to_node: 1,
        from_store_id: 1,
        to_store_id: 0,
        refounding_index: 0,
    };
    let vote = v1::VoteRequest { header: Some(header), ..Default::default() };
    let voted = v1::raft_client::RaftClient::new(to(1, "node-2")).vote(vote).await.unwrap_err();
    let renewal = v1::RenewRequest { node_id: 3, ..Default::default() };
    let renewed = v1::site_client::SiteClient::new(to(leader, "node-2")).renew(renewal).await.unwrap_err();
    for refusal in [voted, renewed] {
        assert_eq!(refusal.message(), "the certificate of node 2 cannot speak as node 3");
    }

    // A follower forwards the request, and names its caller. The caller's own claims count for nothing.
    person(&d, "bob", "operator").await;
    let follower = leader % 3 + 1;
    let mut pause = Request::new(v1::PauseRequest {
        group: GROUP.into(),
        requested_by: "admin".into(),
        ..Default::default()
    });
    pause.metadata_mut().insert_bin("primacy-caller-bin", BinaryMetadataValue::from_bytes(b"admin"));
    v1::admin_client::AdminClient::new(to(follower, "client-bob")).pause(pause).await.unwrap();
    let entry = objects(&d.cluster.cli(), "audit --action pause").await.remove(0);
    assert_eq!((&entry["by"], &entry["via"]), (&"bob".into(), &format!("node:{follower}").into()), "{entry}");
}

#[tokio::test(flavor = "multi_thread")]
async fn grants_and_tokens_reach_as_far_as_they_say_and_the_trail_has_every_change() {
    let mut d = closed(|options| options.cluster.env.push(("PRIMACY_LOG".into(), "debug".into()))).await;
    let (admin, load) = (d.cluster.cli(), harness::load(&d));
    let (bob, eve) = (
        person(&d, "bob", "operator --groups feat*").await,
        person(&d, "eve", "operator --groups shop-*").await,
    );
    refused(&eve, "switchover features", "eve lacks the role operator for group features").await;
    refused(&eve, "primary features", "eve lacks the role viewer for group features").await;
    assert!(!ok(&eve, "status").await.contains(GROUP) && ok(&bob, "status").await.contains(GROUP));
    harness::can_go_to(&d, "west-a").await;
    ok(&bob, "switchover features --to west-a").await;
    assert_eq!(harness::last_transition(&d, 2).await["requested_by"], "bob");
    refused(&admin, "access revoke admin", "admin").await;

    let token = ok(&admin, "access token prometheus viewer").await.trim().to_owned();
    let file = d.cluster.dir().join("token");
    std::fs::write(&file, format!("{token}\r\n")).unwrap();
    let login =
        vec!["--ca-file".into(), certificates(&d).path("ca.crt").into(), "--token-file".into(), file.into()];
    let prometheus = Cli { login, ..d.cluster.cli() };
    let listed = ok(&prometheus, "access list").await;
    assert!(listed.contains("you are token:prometheus"), "{listed}");
    refused(&prometheus, "pause features", "token:prometheus lacks the role operator").await;
    let (node, nameless) =
        (d.cluster.node(d.cluster.leader().await.unwrap()).unwrap(), tls(certificates(&d), None));
    let (status, metrics) = get(node.http(), &nameless, "/metrics", Some(&token)).await.unwrap();
    assert!(status == 200 && metrics.contains("primacy_cluster_open 0"), "{status} {metrics}");
    let taken = refused(&admin, "access token prometheus viewer", "prometheus exists").await;
    crate::remedy::follow_hint(&d, &taken, "primacy access revoke").await;
    refused(&prometheus, "status", "the token is unknown, revoked or has ended").await;

    harness::at_rest(&d).await;
    harness::in_full_swing(&load).await;
    d.group.member("west-a").unwrap().kill().unwrap();
    harness::wait_other(&d, "west-a").await;
    harness::writes_go_on(&load, 100).await;
    let failover = harness::last_transition(&d, 3).await;
    d.group.member_mut("west-a").unwrap().restart().await.unwrap();
    harness::reckon(&d, load, harness::lost_bytes(&failover)).await;

    eventually("the refusals to be in the trail", async || {
        let refusals = objects(&admin, "audit --refused").await;
        let by: BTreeSet<&str> = refusals.iter().filter_map(|entry| entry["by"].as_str()).collect();
        ensure!(by == ["admin", "eve", "token:prometheus"].into(), "{refusals:?}");
        Ok(())
    })
    .await;
    assert_eq!(objects(&admin, "audit --by bob").await[0]["action"], "switchover");
    assert_eq!(ok(&admin, "audit --verify").await.matches("verified").count(), 3);
    let logs = d.cluster.nodes().iter().map(|node| std::fs::read_to_string(node.process().log()).unwrap());
    for text in logs.chain([metrics, listed, ok(&admin, "audit -o json").await]) {
        assert!(![&*token, "secret", "PRIVATE KEY"].iter().any(|secret| text.contains(secret)), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_admin_of_one_group_cannot_have_the_shared_login_sent_to_a_new_address() {
    let d = closed(|_| {}).await;
    let admin = person(&d, "carol", &format!("admin --groups {GROUP}")).await;
    let (file, listener) = (d.groups_toml().unwrap(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let apply = format!("apply --dry-run -f {}", file.display());
    ok(&admin, &apply).await;

    let address = listener.local_addr().unwrap();
    let member = format!("\n[[redis.member]]\nname = \"own\"\nsite = \"west\"\naddress = \"{address}\"\n");
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + &member).unwrap();
    refused(&admin, &apply, "would get that login").await;
    listener.set_nonblocking(true).unwrap();
    assert!(listener.accept().is_err(), "a node has connected");
}
