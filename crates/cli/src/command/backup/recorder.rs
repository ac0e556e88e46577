//! Asks the node that records a backup: for a base, and to try objects that this command could not read.

use super::StoreArgs;
use crate::args::Global;
use crate::args::LOCAL_NODE;
use crate::command::bar::Bar;
use crate::command::{Ask, failure_of, requested_by};
use crate::exit::{Exit, Failure};
use crate::screen::Screen;
use crate::show::Stamp;
use crate::show::catalogue::NewBaseReport;
use primacy_core::{Execution, GroupName};
use primacy_wire::v1;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

const ASK_EVERY: Duration = Duration::from_millis(250);
/// The command ends when the recorder has been in trouble for so long.
const TROUBLE_MAX: Duration = Duration::from_secs(30);
/// A command that reads the store itself may have no node at all.
const TOLD_WITHIN: Duration = Duration::from_secs(3);
const SUSPECTS_MAX: usize = 1_000;

/// Returns when a base is stored that began after the call.
pub(super) async fn take_base(
    group: &GroupName,
    execution: Execution,
    ask: &Ask,
) -> Result<NewBaseReport, Failure> {
    let call = async |take_base| {
        let request = v1::RecorderRequest {
            group: group.to_string(),
            take_base,
            requested_by: requested_by(),
            ..Default::default()
        };
        ask.client.admin().ask_recorder(request).await.map_err(|error| failure_of(&error))
    };
    let (mut asked, mut well_at, bar) = (call(!execution.is_dry()).await?, Instant::now(), Bar);
    let report = |node_id, at_us: Option<u64>| NewBaseReport {
        group: group.to_string(),
        node_id,
        at: at_us.map(Stamp),
    };
    if execution.is_dry() {
        return Ok(report(asked.node_id, None));
    }
    loop {
        bar.show("taking a base", 0, 0);
        sleep(ASK_EVERY).await;
        let trouble = match call(false).await {
            Ok(state) if state.last_base_us >= Some(asked.at_us) => {
                return Ok(report(state.node_id, state.last_base_us));
            }
            // The next recorder has not heard the request.
            Ok(state) if state.node_id != asked.node_id => {
                call(true).await.map(|state| asked = state).err().map(|why| why.message)
            }
            Ok(state) => state.trouble,
            Err(failure) => Some(failure.message),
        };
        match trouble {
            None => well_at = Instant::now(),
            Some(why) if well_at.elapsed() > TROUBLE_MAX => {
                let message = format!("n{} has not taken the base: {why}", asked.node_id);
                return Err(Failure::new(Exit::Unknown, message)
                    .remedy(format!("`primacy status {group}` says what to do; the node goes on trying")));
            }
            Some(_) => {}
        }
    }
}

/// Lets the recorder list the store again and try the `suspects`, so that `status` shows what can be restored. Warns if
/// it cannot be told of them.
pub(crate) async fn report_damage(
    group: &GroupName,
    suspects: Vec<String>,
    store: &StoreArgs,
    global: &Global,
) {
    let tell = async {
        let admin = Ask::new(global, Screen::stdout(global.output)).ok()?.client.admin();
        for names in suspects.chunks(SUSPECTS_MAX).chain(suspects.is_empty().then_some(&[][..])) {
            let request = v1::RecorderRequest {
                group: group.to_string(),
                survey: true,
                suspects: names.to_vec(),
                ..Default::default()
            };
            timeout(TOLD_WITHIN, admin.ask_recorder(request)).await.ok()?.ok()?;
        }
        Some(())
    };
    // A store that is named by its address may have nothing to do with a node on this host.
    let has_node = !store.is_named_alone() || global.as_node.is_some() || global.endpoints != [LOCAL_NODE];
    let is_told = has_node && tell.await.is_some();
    if !is_told && !suspects.is_empty() {
        tracing::warn!(
            "no node was told of the unusable objects; if the cluster runs, run `primacy backup verify {group}` through a node"
        );
    }
}
