//! A primary that was cut off rejoins without a full copy, and the history says how.

use super::{ByGate, Scene, cut_off::isolate_primary, far_apart, over_a_wan, site};
use crate::harness::{GROUP, eventually, ok, transitions};
use anyhow::ensure;
use primacy_testbed::{Deployment, RedisAddress};
use serde_json::Value;

/// The rewind after the last failover, once it has ended.
async fn last_rewind(d: &Deployment) -> Value {
    eventually("the end of the rewind", async || {
        let all = transitions(d, 2).await;
        let rewind = &all.iter().rfind(|t| t["outcome"] == "settled").unwrap()["rewinds"][0];
        ensure!(rewind["running"] == false, "{all:?}");
        Ok(rewind.clone())
    })
    .await
}

fn full_copies(d: &Deployment, member: &str) -> usize {
    let log = std::fs::read_to_string(d.group.member(member).unwrap().process().log()).unwrap();
    log.matches("Full resync from").count()
}

#[test]
fn a_primary_that_was_cut_off_is_rewound_from_the_witness_and_from_the_backup() {
    over_a_wan(&[], async |wan| {
        let mut options = far_apart(&wan);
        let _store = options.back_up(&"a".repeat(64)).unwrap();
        options.group_settings.push("tail_max = \"2 MiB\"".to_owned());
        let mut scene = Scene::start(options).await;
        let at =
            |scene: &Scene, member: &str| RedisAddress::new(scene.d.group.member(member).unwrap().address());
        let old = scene.primary().await;
        // A rewind is chosen only if the missed stream is smaller than the data.
        at(&scene, &old).query_once::<()>("SETRANGE bulk 30000000 x").await.unwrap();
        let copies = full_copies(&scene.d, &old);
        isolate_primary(&mut scene, &wan, "cut off, and rewound").await;
        let rewind = last_rewind(&scene.d).await;
        assert!(rewind["member"] == old && rewind["keys"].as_u64() > Some(0), "{rewind}");
        assert_eq!(full_copies(&scene.d, &old), copies);
        assert!(ok(&scene.d, &format!("history {GROUP}")).await.contains(&format!("{old} was rewound")));

        scene.at_rest_with_fence(2).await;
        let old = scene.primary().await;
        let copies = full_copies(&scene.d, &old);
        wan.isolate(site(&old)).unwrap();
        let next = scene.written_elsewhere(&old).await;
        for number in 0..30 {
            let words = format!("SET missed:{number} {}", "x".repeat(100_000));
            eventually("a write", async || at(&scene, &next).query_once::<()>(&words).await).await;
        }
        let written = std::time::Instant::now();
        eventually("the backup to have them", async || {
            let status: Value = scene.d.cli(["status", GROUP, "-o", "json"]).await?.success()?.json()?;
            let backup = &status["groups"][0]["backup"];
            let age_ms = written.elapsed().as_secs_f64() * 1e3;
            ensure!(
                backup["source"].is_string()
                    && backup["lag_ms"].as_f64().is_some_and(|ms| ms + 1_000.0 < age_ms),
                "{backup}"
            );
            Ok(())
        })
        .await;
        wan.heal_all();
        scene.next_transition(1).await;
        let rewind = last_rewind(&scene.d).await;
        assert!(rewind["member"] == old && rewind["bytes"].as_u64() > Some(3_000_000), "{rewind}");
        scene.at_rest().await;
        assert_eq!(full_copies(&scene.d, &old), copies);
        assert_eq!(at(&scene, &old).query_once::<u64>("STRLEN missed:0").await.unwrap(), 100_000);
        scene.reckon("cut off, and rewound", ByGate::WithinReport).await;
    });
}
