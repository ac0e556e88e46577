//! A Redis Cluster as one thing: how many slots are served, and from which sites.

use super::topology;
use crate::attention;
use crate::layout::Page;
use crate::parts::{badge, named, paged, table};
use crate::visit::Visit;
use maud::{Html, html};
use primacy_show::assessment::Condition;
use primacy_show::screen::table::Tone;
use primacy_show::screen::units::{count, plural};
use primacy_show::shards::RedisClusterReport;

/// The section of the overview that lists the Redis Clusters. Empty if there is none.
pub(super) fn section(visit: &Visit) -> Html {
    let all = all(visit);
    html! { @if !all.is_empty() { section #redis-clusters { h2 { "Redis Clusters" } (sums(visit, &all)) } } }
}

/// None if no Redis Cluster has that name.
pub(super) fn page(visit: &Visit, name: &str) -> Option<Page> {
    let cluster = all(visit).into_iter().find(|cluster| cluster.name == name)?;
    let shards: Vec<_> = cluster.shards.iter().filter_map(|shard| visit.group(shard).ok()).collect();
    let (shown, pager) = paged(&shards, &visit.params, "shards");
    let body = html! {
        div.heading { h1 { (name) } span.soft { "Redis Cluster" } }
        div.stack #attention { (attention::group_notices(visit, &shards)) }
        section #slots { h2 { "Slots" } (sums(visit, &[cluster])) }
        section #shards { h2 { "Shards" } (topology::picture(visit, &visit.sites(), shown, "")) (pager) }
    };
    Some(Page { title: name.to_owned(), body })
}

fn all(visit: &Visit) -> Vec<RedisClusterReport> {
    RedisClusterReport::all(visit.groups().map(|group| &group.status))
        .into_iter()
        .map(|(sum, _)| sum)
        .collect()
}

fn sums(visit: &Visit, clusters: &[RedisClusterReport]) -> Html {
    let sites = visit.sites();
    let rows = html! {
        @for cluster in clusters {
            tr {
                th scope="row" { (named("group", &cluster.name)) }
                td { (state(cluster.condition)) }
                td { (cluster.shards.len()) }
                td { (count(cluster.slots_served)) }
                @for site in &sites {
                    td {
                        @if let Some(share) = cluster.sites.iter().find(|share| share.site == *site) {
                            (plural(share.slot_count, "slot")) " in " (plural(share.primaries, "shard"))
                        } @else { "no primary" }
                    }
                }
            }
        }
    };
    table("Slots by site", &[&["Name", "State", "Shards", "Slots served"], &sites[..]].concat(), "", &rows)
}

fn state(condition: Condition) -> Html {
    match condition {
        Condition::Ok => badge(Tone::Good, "serving"),
        Condition::AtRisk => badge(Tone::Busy, "at risk"),
        Condition::Outage => badge(Tone::Bad, "outage"),
    }
}
