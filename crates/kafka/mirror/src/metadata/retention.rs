//! How often to repeat what the standby's brokers forget after some days: the offsets of groups without
//! members, and transactional ids.
//!
//! The problem: a standby has no consumers, and most offsets rarely change. If they were written only once,
//! they could expire soon after the active cluster is lost. The idea: the mirror writes them again long before
//! that. It reads from a broker how long this cluster keeps them.
//!
//! That needs DescribeConfigs on the cluster, which matters if they are kept for less than a day. A mirror that
//! starts after the loss of the source renews no offsets.

use super::deletions::pairings_groups;
use crate::context::Context;
use futures::future::try_join_all;
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use primacy_kafka::calls::{WITHIN, commit, committed, text};
use primacy_kafka::link::{Cluster, LinkError, TopicSelection};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The resource type of a broker.
const BROKER: i8 = 4;

const OFFSETS_MINUTES: &str = "offsets.retention.minutes";
const IDS_MS: &str = "transactional.id.expiration.ms";

/// Kafka's default for both.
const DEFAULT: Duration = Duration::from_hours(7 * 24);

/// Renewals are this many times more frequent than the expiry. So after an outage of both sites, the standby
/// still keeps the data nearly as long as it is configured to.
const TIMES: u32 = 10;

/// The pause before the first renewal, and after one that failed.
const RENEW_AGAIN_AFTER: Duration = Duration::from_secs(5);

/// How often to renew what expires on the standby. Each interval is a small part of the time to expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RenewalIntervals {
    /// How often to write offsets that did not change.
    pub(crate) offsets: Duration,
    /// How often to ask for a producer.
    pub(crate) producer: Duration,
}

/// Writes again what the mirror saves once, until it is dropped: the pairings on both clusters, and the progress from
/// the time when the source was a standby. A replaced cluster needs that progress, however long it is away.
pub(crate) async fn renew(context: Arc<Context>) {
    let progress = context.plan.exports.is_some().then(|| context.own_name());
    tokio::join!(
        renew_groups(&context, &context.target, None),
        renew_groups(&context, &context.source, progress)
    );
}

async fn renew_groups(context: &Context, cluster: &Cluster, progress: Option<String>) {
    let (group, mut pause) = (&context.plan.group, RENEW_AGAIN_AFTER);
    loop {
        tokio::time::sleep(pause).await;
        let renew = |name: String| async move {
            let offsets = committed(cluster, &name).await?;
            context.may_write()?;
            commit(cluster, &name, &offsets).await
        };
        let pairings =
            async { try_join_all(pairings_groups(cluster, group).await?.into_iter().map(renew)).await };
        let (pairings, progress, intervals) =
            tokio::join!(pairings, try_join_all(progress.clone().map(renew)), renewal_intervals(cluster));
        // Without that right there are no pairings.
        let pairings = pairings.or_else(|e| if e.is_refused_right() { Ok(Vec::new()) } else { Err(e) });
        let renewed = pairings
            .and(progress)
            .and(intervals)
            .inspect_err(|e| tracing::debug!(group, "renewing the mirror's own offsets: {e}"));
        pause = renewed.map_or(RENEW_AGAIN_AFTER, |intervals| intervals.offsets);
    }
}

/// Reads the settings of a broker. If our user may not read them, or this node does not reach that broker, the
/// defaults count.
///
/// # Errors
/// The connection or the request fails.
pub(crate) async fn renewal_intervals(cluster: &Cluster) -> Result<RenewalIntervals, LinkError> {
    let brokers = cluster.topology(TopicSelection::None).await?.brokers;
    let broker = brokers.into_keys().next().unwrap_or(0);
    let keys = [OFFSETS_MINUTES, IDS_MS].map(text).to_vec();
    let resource = DescribeConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name(text(&broker.to_string()))
        .with_configuration_keys(Some(keys));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let Ok(connection) = cluster.broker(broker).await else { return Ok(of(&BTreeMap::new())) };
    let answer = connection.call(&request, WITHIN).await?;
    let settings = answer.results.into_iter().flat_map(|result| result.configs);
    Ok(of(&settings.filter_map(|c| Some((c.name.to_string(), c.value?.parse().ok()?))).collect()))
}

fn of(settings: &BTreeMap<String, u64>) -> RenewalIntervals {
    let retention = |key: &str, unit_ms: u64| {
        settings.get(key).map_or(DEFAULT, |value| Duration::from_millis(value.saturating_mul(unit_ms)))
    };
    RenewalIntervals {
        offsets: retention(OFFSETS_MINUTES, 60_000) / TIMES,
        producer: retention(IDS_MS, 1) / TIMES,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_standby_that_forgets_sooner_is_written_to_more_often() {
        let hours = |hours: f64| Duration::from_secs_f64(hours * 3_600.0);
        assert_eq!(of(&BTreeMap::new()), RenewalIntervals { offsets: hours(16.8), producer: hours(16.8) });
        let set = BTreeMap::from([(OFFSETS_MINUTES.to_owned(), 600), (IDS_MS.to_owned(), 36_000_000)]);
        assert_eq!(of(&set), RenewalIntervals { offsets: hours(1.0), producer: hours(1.0) });
    }
}
