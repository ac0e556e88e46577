//! Two of three sites are lost, with TLS, `durability = "site"` and approvals.

use super::refound::{add_endpoints, serve};
use super::*;
use crate::harness::{ok, refused};
use crate::remedy;
use serde_json::Value;

async fn count(d: &Deployment, node: u64) -> String {
    let mut connection = writer(d.cluster.node(node).unwrap().gate(GROUP).unwrap()).await;
    ask(&mut connection, "INCR n").await.unwrap()
}

/// Returns when the site of that node serves alone, by the commands that its status has printed.
async fn survives(node: u64, site: &str) -> Deployment {
    let mut options = with_gates();
    options.cluster.tls = true;
    options.group_settings = vec!["durability = \"site\"".to_owned(), "approvals = 2".to_owned()];
    options.member_lines = vec!["appendonly yes".to_owned()];
    let d = Deployment::start_serving(options).await.unwrap();
    let service = add_endpoints(&d).await.swap_remove(node as usize - 1);
    let _service: tokio::task::JoinSet<()> = [serve(service)].into_iter().collect();
    harness::at_rest(&d).await;
    harness::let_lead(&d, node).await;
    assert_eq!(count(&d, node).await, ":1\r\n");
    d.group.wait_replicating("east-a", PATIENCE).await.unwrap();

    let survivor = d.cluster.node(node).unwrap();
    let file = survivor.dir().join("node.toml");
    let too_early =
        format!("cluster refound --as-node {} --serve-alone --others-are-stopped", file.display());
    assert!(refused(&d, &too_early, 3).await.contains("majority_answers"));
    assert!(!survivor.process().log_tail(1_000).contains("node drains"), "a refusal stops no node");

    let others = || d.cluster.nodes().iter().filter(|other| other.id() != node);
    others().for_each(|other| other.kill().unwrap());
    others().for_each(|other| d.group.member(&format!("{}-a", other.site())).unwrap().kill().unwrap());
    let finding = remedy::finding(&d, "no_majority").await;
    for line in finding["remedies"].as_array().unwrap().iter().filter_map(|remedy| remedy["command"].as_str())
    {
        let report = remedy::run_as_printed(&d, line).await.success().unwrap().stdout;
        assert!(report.contains("west-a (lost)") && report.contains("Risks of serving alone"), "{report}");
    }
    assert_eq!(count(&d, node).await, ":2\r\n");
    remedy::gone(&d, "no_majority").await;
    remedy::finding(&d, "serves_alone").await;
    eventually("the endpoint that is left", async || {
        let answer: Value = d.cli(["primary", "model", "-o", "json"]).await?.success()?.json()?;
        ensure!(answer["member"] == site && answer["state"] == "serving", "{answer}");
        Ok(())
    })
    .await;
    assert_eq!(harness::last_transition(&d, 2).await["lost"]["precision"], "unknown");
    assert!(ok(&d, "audit -o json").await.contains(r#""emergency":"a majority of the sites is lost""#));
    d
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_serves_alone_also_after_a_restart_of_its_server_and_node() {
    let mut d = survives(2, "north").await;
    d.cluster.node(2).unwrap().kill().unwrap();
    d.group.member_mut("north-a").unwrap().restart().await.unwrap();
    d.cluster.node_mut(2).unwrap().restart(PATIENCE).await.unwrap();
    assert_eq!(count(&d, 2).await, ":3\r\n");
    remedy::finding(&d, "serves_alone").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_primary_serves_alone_until_another_site_has_its_writes() {
    let mut d = survives(1, "east").await;
    ok(&d, &format!("apply -f {} --prune", d.groups_toml().unwrap().display())).await;
    d.group.member_mut("north-a").unwrap().restart().await.unwrap();
    remedy::finding(&d, "lost_member_back").await;
    assert_eq!(count(&d, 1).await, ":3\r\n");
    let mut kept = TcpStream::connect(d.group.member("north-a").unwrap().address()).await.unwrap();
    assert_eq!(ask(&mut kept, "GET n").await.unwrap(), "$1\r\n1\r\n");
    edit(d.cluster.node(2).unwrap(), |text| text.replace("[node]\n", "[node]\nrejoin = \"automatic\"\n"));
    rejoin::lose_data(&mut d, 2);
    refound::admit(&d, 2).await;
    remedy::gone(&d, "serves_alone").await;
    remedy::gone(&d, "lost_member_back").await;
    assert_eq!(remedy::command(&d, "standby_down").await, "primacy site replace west");
    assert_eq!(count(&d, 1).await, ":4\r\n");

    d.group.member("north-a").unwrap().kill().unwrap();
    let finding = remedy::finding(&d, "no_writes").await;
    assert!(finding["detail"].as_str().unwrap().contains("needs a copy at a second site"), "{finding}");
}
