//! Alerts on their way to real and mock receivers, and the metrics of the shipped rules.

use crate::harness::{self, eventually, start_at_rest};
use anyhow::{Context, ensure};
use axum::http::{HeaderMap, StatusCode, Uri};
use primacy_testbed::{Alertmanager, Deployment, Haproxy, Tool, Workdir};
use serde_json::Value;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// A chat at `https://chat.test/sesame`, which only its proxy reaches. It needs a token and a header.
struct Chat {
    proxy: String,
    texts: Arc<Mutex<String>>,
    _tls: Haproxy,
    _tasks: JoinSet<()>,
}

impl Chat {
    /// Writes its certificate to `chat.crt`.
    async fn start(dir: &Path) -> Chat {
        let (mut tasks, texts) = (JoinSet::new(), Arc::<Mutex<String>>::default());
        let (server, proxy) = (listen().await, listen().await);
        let [server_at, proxy_at] = [&server, &proxy].map(|listener| listener.local_addr().unwrap());
        let seen = texts.clone();
        let take = async move |uri: Uri, headers: HeaderMap, body: String| {
            if uri != "/sesame"
                || headers["authorization"] != "Bearer sesame"
                || headers["x-team"] != "storage"
            {
                return (StatusCode::NOT_FOUND, format!("cannot post to {uri}"));
            }
            let body: Value = serde_json::from_str(&body).unwrap();
            seen.lock().unwrap().push_str(body["text"].as_str().unwrap());
            (StatusCode::OK, "ok".to_owned())
        };
        tasks.spawn(async move { axum::serve(server, axum::Router::new().fallback(take)).await.unwrap() });

        let made = rcgen::generate_simple_self_signed(["chat.test".to_owned()]).unwrap();
        let pem = dir.join("chat.pem");
        std::fs::write(dir.join("chat.crt"), made.cert.pem()).unwrap();
        std::fs::write(&pem, made.cert.pem() + &made.signing_key.serialize_pem()).unwrap();
        let tls = Haproxy::start_with(|listen| {
            format!(
                "defaults\n  mode tcp\n  timeout connect 5s\n  timeout client 1m\n  timeout server 1m\n\
                 listen chat\n  bind {listen} ssl crt {}\n  server chat {server_at}\n",
                pem.display()
            )
        });
        let tls = tls.await.unwrap();
        let tls_at = tls.address().to_owned();
        tasks.spawn(async move {
            let mut tunnels = JoinSet::new();
            while let Ok((client, _)) = proxy.accept().await {
                tunnels.spawn(tunnel(client, tls_at.clone()));
            }
        });
        Chat { proxy: format!("http://ops:sesame@{proxy_at}"), texts, _tls: tls, _tasks: tasks }
    }

    async fn wait_for(&self, text: &str) {
        eventually(text, async || {
            let texts = self.texts.lock().unwrap();
            ensure!(texts.contains(text), "{texts}");
            Ok(())
        })
        .await;
    }
}

async fn listen() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").await.unwrap()
}

async fn tunnel(mut client: TcpStream, to: String) -> anyhow::Result<()> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(client.read_u8().await?.into());
    }
    ensure!(head.starts_with("CONNECT chat.test:443 ") && head.contains("Basic b3BzOnNlc2FtZQ=="));
    client.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n").await?;
    tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(to).await?).await?;
    Ok(())
}

/// The sum of a series over all nodes.
async fn metric(d: &Deployment, series: &str) -> anyhow::Result<f64> {
    let mut sum = 0.0;
    for node in d.cluster.nodes() {
        sum += crate::security::metric(&d.cluster, node.id(), series).await?;
    }
    Ok(sum)
}

async fn wait_metric(d: &Deployment, series: &str, is_set: bool) {
    eventually(series, async || {
        let sum = metric(d, series).await?;
        ensure!((sum > 0.0) == is_set, "it is {sum}");
        Ok(())
    })
    .await;
}

async fn outage(alertmanager: &Alertmanager) -> Value {
    eventually("the outage in Alertmanager", async || {
        alertmanager.firing("primacy_outage").await?.pop().context("it has none")
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_outage_of_a_paused_group_arrives_and_outlasts_alertmanager_and_the_leader() {
    const DOWN: &str = "primacy_group_outage{group=\"features\",state=\"paused\"}";
    Tool::Alertmanager.require();
    let (workdir, mut options) = (Workdir::create().unwrap(), harness::options());
    let (chat, mut alertmanager) = (Chat::start(workdir.path()).await, Alertmanager::start().await.unwrap());
    for (name, text) in
        [("url", "https://chat.test/sesame"), ("token", "sesame"), ("headers", "X-Team: storage")]
    {
        std::fs::write(workdir.path().join(name), text).unwrap();
    }
    let (dir, url) = (workdir.path().display(), alertmanager.url());
    let login = format!("format = 'slack'\ntoken_file = '{dir}/token'\nheaders_file = '{dir}/headers'");
    options.cluster.node_toml = format!(
        "[[webhook]]\nname = 'alertmanager'\nformat = 'alertmanager'\nurl = '{url}'\n\
         [[webhook]]\nname = 'chat'\nurl_file = '{dir}/url'\n{login}\n\
         [[webhook]]\nname = 'gone'\nurl = 'https://chat.test/old-sesame'\n{login}\n"
    );
    let trusted = format!("{dir}/chat.crt");
    let env = [("https_proxy", chat.proxy.as_str()), ("no_proxy", "other.test"), ("SSL_CERT_FILE", &trusted)];
    options.cluster.env.extend(env.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let mut d = start_at_rest(options).await;
    harness::loss_is_known(&d).await;

    harness::ok(&d, "pause features").await;
    d.group.member("east-a").unwrap().kill().unwrap();
    let first = outage(&alertmanager).await;
    let ends_at = humantime::parse_rfc3339(first["endsAt"].as_str().unwrap()).unwrap();
    assert!(ends_at < SystemTime::now() + Duration::from_mins(5), "{first}");
    chat.wait_for("/features outage: ").await;
    wait_metric(&d, DOWN, true).await;
    wait_metric(&d, "primacy_webhook_failing{webhook=\"gone\"}", true).await;

    alertmanager.restart().await.unwrap();
    assert_eq!(outage(&alertmanager).await["labels"], first["labels"]);
    let leader = harness::wait_leader(&d, None).await;
    harness::let_lead(&d, if leader == 2 { 3 } else { 2 }).await;
    alertmanager.restart().await.unwrap();
    assert_eq!(outage(&alertmanager).await["labels"], first["labels"]);

    d.group.member_mut("east-a").unwrap().restart().await.unwrap();
    harness::ok(&d, "resume features").await;
    chat.wait_for("[resolved]").await;
    wait_metric(&d, DOWN, false).await;
    eventually("Alertmanager to resolve the outage", async || {
        ensure!(alertmanager.firing("primacy_outage").await?.is_empty());
        Ok(())
    })
    .await;

    eventually("status to name the alerts that wait", async || {
        let status = d.cli(["status"]).await?;
        ensure!(status.stdout.contains("a webhook has not taken"), "{status:?}");
        Ok(())
    })
    .await;

    let read = |node: &primacy_testbed::Node| std::fs::read_to_string(node.process().log()).unwrap();
    let logs: String = d.cluster.nodes().iter().map(read).collect();
    assert!(logs.contains("it answers 404 Not Found") && !logs.contains("sesame"), "{logs}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failover_counts_as_a_loss_only_if_clients_wrote() {
    const LOSSES: &str = "primacy_losses_total";
    let mut d = harness::deployment().await;
    harness::place_leader(&d).await;
    let offset = async || {
        let status: Value = serde_json::from_str(&harness::ok(&d, "status features -o json").await)?;
        let members = status["groups"][0]["members"].as_array().context("no members")?.iter();
        members.filter_map(|member| member["offset_bytes"].as_u64()).max().context(status.to_string())
    };
    let written_until = AtomicU64::new(offset().await.unwrap());
    eventually("five pings without a write between them", async || {
        let end = offset().await?;
        // Each ping adds 14 bytes. Any other growth is the mark in the data, which the leader may write a second time.
        if !end.abs_diff(written_until.load(Relaxed)).is_multiple_of(14) {
            written_until.store(end, Relaxed);
        }
        ensure!(end >= written_until.load(Relaxed) + 5 * 14);
        Ok(())
    })
    .await;
    d.group.member("east-a").unwrap().kill().unwrap();
    wait_metric(&d, "primacy_transition_lost_bytes_total", true).await;
    assert!(metric(&d, LOSSES).await.unwrap() < 1.0);

    let primary = harness::wait_other(&d, "east-a").await;
    d.group.member_mut("east-a").unwrap().restart().await.unwrap();
    harness::place_leader(&d).await;
    let load = harness::load(&d);
    harness::in_full_swing(&load).await;
    harness::loss_is_known(&d).await;
    assert!(metric(&d, LOSSES).await.unwrap() < 1.0);
    d.group.member(&primary).unwrap().kill().unwrap();
    wait_metric(&d, LOSSES, true).await;
}
