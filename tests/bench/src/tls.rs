//! A cluster that requires TLS, compared with an open one.

use std::path::Path;

use anyhow::Result;
use futures::future::try_join;
use primacy_client::{Client, v1};

use crate::closed_loop::{self, Call};
use crate::fault::{FailoverSystem, Fault, PrimacyDeployment, Writers, cost, options};
use crate::figure::{Figure, Goal};
use crate::locate::{SdkLocate, client};
use crate::plan::Plan;
use crate::{outage, progress};

const CLIENTS: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Work {
    Commit,
    Read,
    Failover,
    Switchover,
}

/// Compares a deployment with TLS and one without. The two take turns in beginning a round.
pub(crate) async fn figures(binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    progress!("tls: starting a deployment with TLS and one without");
    let mut closed = options(binary, &[]);
    closed.cluster.tls = true;
    let mut sides: [PrimacyDeployment; 2] =
        Box::pin(try_join(PrimacyDeployment::start_with(closed), PrimacyDeployment::start(binary, &[])))
            .await?
            .into();
    let (rate, time) = (("1/s", Goal::RatioAtLeast(0.9)), ("ms", Goal::RatioAtMost(1.1)));
    let mut figures = Vec::new();
    for (work, rounds, name, title, (unit, goal)) in [
        (Work::Commit, plan.rate_rounds, "tls.commits", "commits/s, 16 clients", rate),
        (Work::Read, plan.rate_rounds, "tls.reads", "linearizable reads/s, 16 clients", rate),
        (
            Work::Failover,
            plan.failover_rounds,
            "tls.failover",
            "primary killed: time to the next record",
            time,
        ),
        (
            Work::Switchover,
            plan.switchover_rounds,
            "tls.switchover",
            "switchover: longest wait of a writer",
            time,
        ),
    ] {
        let mut values = [vec![], vec![]];
        for round in 0..rounds {
            for side in [round % 2, 1 - round % 2] {
                values[side].push(measure(&mut sides[side], work, format!("{work:?}-{round}"), plan).await?);
            }
            progress!("{title}: {:.1}, plain {:.1}", values[0][round], values[1][round]);
        }
        let [ours, plain] = values;
        figures.push(
            Figure::of(name, format!("TLS: {title}"), unit, ours, goal)?.compared_with("plain", plain)?,
        );
    }
    Ok(figures)
}

async fn measure(side: &mut PrimacyDeployment, work: Work, key: String, plan: &Plan) -> Result<f64> {
    let primary = side.ready().await?;
    let (cluster, group) = (&side.deployment.cluster, side.group().name().to_owned());
    let time = match work {
        Work::Commit | Work::Read => {
            let caller = |_| Ok(Caller { client: client(cluster)?, group: group.clone(), work });
            let callers = (0..CLIENTS).map(caller).collect::<Result<_>>()?;
            return Ok(closed_loop::run(callers, plan.rate_bounds).await?.per_second);
        }
        Work::Failover => {
            side.wait_loss_known().await?;
            cost(side, Fault::Kill, Writers::at_full_speed(), &key).await?.outage
        }
        Work::Switchover => {
            let (locate, admin) = (SdkLocate::new(cluster, &group).await?, client(cluster)?.admin());
            // Opens the connection before the measurement.
            admin.cluster_status(v1::ClusterStatusRequest {}).await?;
            let change = async {
                let mut progress =
                    Box::pin(admin.switchover(v1::SwitchoverRequest { group, ..Default::default() }).await?);
                while futures::TryStreamExt::try_next(&mut progress).await?.is_some() {}
                Ok(())
            };
            outage::measure(&primary, locate, key, change).await?.longest
        }
    };
    Ok(time.as_secs_f64() * 1_000.0)
}

struct Caller {
    client: Client,
    group: String,
    work: Work,
}

impl Call for Caller {
    async fn call(&mut self) -> Result<()> {
        if self.work == Work::Read {
            self.client.get_primary(&self.group, v1::Consistency::Linearizable).await?;
        } else {
            let request = v1::ResumeRequest {
                group: self.group.clone(),
                requested_by: "bench".to_owned(),
                ..Default::default()
            };
            self.client.admin().resume(request).await?;
        }
        Ok(())
    }
}
