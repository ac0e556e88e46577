use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_groups_file_is_applied_when_it_changes_and_undoes_no_later_change() {
    let mut d = Deployment::start(harness::options()).await.unwrap();
    let text = std::fs::read_to_string(d.groups_toml().unwrap()).unwrap();
    let node = d.cluster.node_mut(2).unwrap();
    let file = node.dir().join("mounted.toml");
    std::fs::write(&file, &text).unwrap();
    edit(node, |text| text.replace("[node]\n", "[node]\ngroups_file = \"mounted.toml\"\n"));
    node.restart(PATIENCE).await.unwrap();
    d.wait_settled(PATIENCE).await.unwrap();

    let with = |line: &str| text.replacen("[[redis]]\n", &format!("[[redis]]\n{line}\n"), 1);
    std::fs::write(&file, with("failovr = \"manual\"")).unwrap();
    status_says(&d, "groups_file is not applied", true).await;
    std::fs::write(&file, with("failover = \"manual\"")).unwrap();
    status_says(&d, "groups_file is not applied", false).await;
    let undone = d.apply().await.unwrap().stdout;
    assert!(undone.contains("manual"), "{undone}");
    status_says(&d, "(features: failover: automatic -> manual), and may be older", true).await;

    // Without its copy of the file, the node cannot know which of both is newer.
    let node = d.cluster.node_mut(2).unwrap();
    node.kill().unwrap();
    std::fs::remove_file(node.dir().join("data/groups.applied")).unwrap();
    node.restart(PATIENCE).await.unwrap();
    eventually("the node to keep its file back", async || {
        ensure!(
            d.cluster
                .node(2)?
                .process()
                .log_tail(200)
                .rsplit("node started")
                .next()
                .unwrap()
                .contains("may be older")
        );
        Ok(())
    })
    .await;
    assert!(!d.apply().await.unwrap().stdout.contains("manual"));

    let status = status_says(&d, "primacy apply -f", true).await;
    assert!(crate::remedy::follow_hint(&d, &status, "primacy apply -f").await.contains("manual"));
    status_says(&d, "may be older", false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_apply_brings_a_default_to_a_stored_group() {
    let mut options = harness::options();
    options.group_settings = vec!["durability = \"local\"".to_owned(), "users = \"compare\"".to_owned()];
    let mut d = Deployment::start_serving(options).await.unwrap();
    // The file of a release in which these values were the defaults.
    let stored = std::fs::read_to_string(d.groups_toml().unwrap()).unwrap();
    let text = stored.replace("durability = \"local\"", "").replace("users = \"compare\"", "");
    let node = d.cluster.node_mut(2).unwrap();
    let file = node.dir().join("mounted.toml");
    std::fs::write(&file, &text).unwrap();
    std::fs::write(node.dir().join("data/groups.applied"), &text).unwrap();
    edit(node, |text| text.replace("[node]\n", "[node]\ngroups_file = \"mounted.toml\"\n"));
    node.restart(PATIENCE).await.unwrap();
    status_says(&d, "differs from the cluster (features: durability: local -> site)", true).await;

    std::fs::write(&file, text.replacen("[[redis]]\n", "[[redis]]\nfailover = \"manual\"\n", 1)).unwrap();
    let changes = eventually("the edited key to be applied", async || {
        let changes = harness::ok(&d, &format!("apply -f {} --dry-run", file.display())).await;
        ensure!(!changes.contains("manual"), "{changes}");
        Ok(changes)
    })
    .await;
    assert!(changes.contains("local -> site") && changes.contains("compare -> copy"), "{changes}");
    harness::ok(&d, &format!("apply -f {}", file.display())).await;
    status_says(&d, "differs from the cluster", false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_cannot_keep_its_rpo_when_its_site_is_cut_off_has_a_finding() {
    let mut options = harness::with_gates();
    options.group_settings = vec!["durability = \"local\"".to_owned(), "rpo = \"1s\"".to_owned()];
    let d = Deployment::start_serving(options).await.unwrap();
    let finding = "could lose more than the rpo of 1000ms";
    assert!(status_says(&d, finding, true).await.contains("and write through gates"));
    let file = d.groups_toml().unwrap();
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replace("durability = \"local\"", ""))
        .unwrap();
    harness::ok(&d, &format!("apply -f {}", file.display())).await;
    status_says(&d, finding, false).await;
}
