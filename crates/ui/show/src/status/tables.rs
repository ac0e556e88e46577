//! The tables of `status`: the plain groups, each Redis Cluster, and the members of a group.

use super::{GroupStatusReport, StatusReport, lag_words};
use crate::fence::FenceReport;
use crate::screen::Screen;
use crate::screen::table::{Table, Tone, left, right};
use crate::screen::units::plural;
use crate::shards::{RedisClusterReport, ShardReport};
use std::collections::BTreeMap;

impl StatusReport {
    pub(super) fn groups_text(&self, now_us: u64, screen: Screen) -> String {
        let plain: Vec<_> = self.groups.iter().filter(|status| status.shard.is_none()).collect();
        let plain =
            (!plain.is_empty()).then(|| screen.text(&groups_table(["GROUP", "KIND"], &plain, now_us)));
        let clusters = RedisClusterReport::all(&self.groups).into_iter().map(|(cluster, shards)| {
            let table = screen.text(&groups_table(["SHARD", "SLOTS"], &shards, now_us));
            // One shard that was asked for says nothing about the whole.
            if shards.len() == 1 {
                return format!("Redis Cluster {}\n{table}", cluster.name);
            }
            format!("Redis Cluster {}: {}\n{table}{}", cluster.name, cluster.words(), site_losses(&shards))
        });
        plain.into_iter().chain(clusters).collect::<Vec<_>>().join("\n")
    }
}

impl GroupStatusReport {
    pub(super) fn members_table(&self) -> Table {
        let columns = [
            left("MEMBER"),
            left("SITE"),
            left("ADDRESS"),
            left("ROLE"),
            left("HEALTH"),
            left("SEEN FROM"),
            right("OFFSET"),
            right("LAG"),
            left("FENCE"),
            right("RTT"),
            left("REMARK"),
        ];
        let mut table = Table::new(columns);
        for member in &self.members {
            table.row(member.cells());
        }
        table
    }
}

/// `if east is lost: a standby takes over (2 shards); the primary goes on (1 shard)`.
fn site_losses(shards: &[&GroupStatusReport]) -> String {
    let mut sites = BTreeMap::<&str, BTreeMap<String, u64>>::new();
    for loss in shards.iter().flat_map(|status| &status.assessment.site_losses) {
        *sites.entry(&loss.site).or_default().entry(loss.words()).or_default() += 1;
    }
    let mut text = String::new();
    for (site, effects) in sites {
        let effects: Vec<_> =
            effects.iter().map(|(words, count)| format!("{words} ({})", plural(*count, "shard"))).collect();
        text.extend(["if ", site, " is lost: ", &effects.join("; "), "\n"]);
    }
    text
}

fn groups_table([name, detail]: [&'static str; 2], groups: &[&GroupStatusReport], now_us: u64) -> Table {
    let columns = [
        left(name),
        left(detail),
        left("PRIMARY"),
        right("EPOCH"),
        left("STATE"),
        left("STANDBYS"),
        right("LAG"),
        right("LEASE"),
        left("LAST CHANGE"),
    ];
    let mut table = Table::new(columns);
    for status in groups {
        let GroupStatusReport { group, members, fence, shard, .. } = status;
        table.row([
            (group.group.clone(), Tone::Plain),
            (shard.as_ref().map_or_else(|| group.kind.to_string(), ShardReport::slots_words), Tone::Plain),
            (group.primary_words(), Tone::Plain),
            (group.epoch_words(), Tone::Plain),
            group.state_cell(),
            (group.standbys_words(), Tone::Plain),
            (lag_words(members), Tone::Plain),
            (fence.as_ref().map_or_else(|| "-".to_owned(), FenceReport::lease_words), Tone::Plain),
            (status.last_words(now_us), Tone::Plain),
        ]);
    }
    table
}
