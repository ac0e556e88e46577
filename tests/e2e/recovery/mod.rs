//! Objectives, the record and its report, drills, evacuations, alerts and scenarios.

mod drills;
mod evacuation;
mod scenarios;

use crate::harness::PATIENCE;
use anyhow::ensure;
use primacy_testbed::{Cli, wait_for};
use serde_json::Value;

async fn json(cli: &Cli, words: &str) -> anyhow::Result<Value> {
    cli.run(words.split(' ').chain(["-o", "json"])).await?.success()?.json()
}

pub(crate) async fn report_when(cli: &Cli, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    wait_for(what, 2 * PATIENCE, async || {
        let report = json(cli, "report").await?;
        ensure!(holds(&report), "{report}");
        Ok(report)
    })
    .await
    .unwrap()
}

fn items(array: &Value) -> &[Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}
