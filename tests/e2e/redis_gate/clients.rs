//! `primacy clients` finds the host behind an address that a server shows.

use super::{connect, deployment, gate};
use crate::harness::{GROUP, eventually, let_lead, ok, refused};
use anyhow::Context;
use primacy_testbed::Deployment;
use redis::AsyncTypedCommands;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

#[tokio::test(flavor = "multi_thread")]
async fn an_address_of_the_server_leads_to_the_client_also_after_it_has_left() {
    let d = deployment(|_| {}).await;
    let mut other = connect(gate(&d, 0)).await;
    other.client_setname("other").await.unwrap();
    let mut client = BufReader::new(TcpStream::connect(gate(&d, 2)).await.unwrap());
    let address = client.get_ref().local_addr().unwrap().to_string();
    for (request, expected) in [("CLIENT SETNAME billing\r\n", "+OK"), ("AUTH ann wrong\r\n", "-WRONGPASS")] {
        let mut reply = String::new();
        client.write_all(request.as_bytes()).await.unwrap();
        client.read_line(&mut reply).await.unwrap();
        assert!(reply.starts_with(expected), "{reply}");
    }
    let table = ok(&d, &format!("clients {GROUP}")).await;
    assert!(table.contains("other") && table.contains(&address) && !table.contains("unknown"), "{table}");

    let list: String = d.group.member("east-a").unwrap().query("CLIENT LIST").await.unwrap();
    let line = list.lines().find(|line| line.contains("billing")).unwrap();
    let source = line.split(' ').find_map(|field| field.strip_prefix("addr=")).unwrap();
    drop(client);
    eventually("the connection to be closed", async || {
        clients(&d, "--closed")
            .await
            .into_iter()
            .find(|client| client["address"] == address)
            .context("it is open")
    })
    .await;
    assert!(!ok(&d, &format!("clients {GROUP}")).await.contains("billing"));
    for by in [source, &address] {
        let found = clients(&d, &format!("--address {by}")).await;
        let [client] = &found[..] else { panic!("{found:?}") };
        assert!(
            client["node"] == 3 && client["address"] == address && client["name"] == "billing",
            "{client}"
        );
        assert!(client["refused_logins"] == 1 && client["links"][0]["member"] == "east-a", "{client}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_node_is_named() {
    let d = deployment(|_| ()).await;
    connect(gate(&d, 0)).await.ping().await.unwrap();
    assert!(refused(&d, &format!("clients {GROUP} --address shop"), 2).await.contains("IP:PORT"));
    refused(&d, "clients nothing", 2).await;
    let_lead(&d, 1).await;
    d.cluster.node(3).unwrap().freeze().unwrap();
    let table = ok(&d, &format!("clients {GROUP}")).await;
    assert!(table.contains("unknown at n3: the node does not answer"), "{table}");
}

async fn clients(d: &Deployment, filter: &str) -> Vec<Value> {
    let report: Value =
        serde_json::from_str(&ok(d, &format!("clients {GROUP} {filter} -o json")).await).unwrap();
    report["clients"].as_array().unwrap().clone()
}
