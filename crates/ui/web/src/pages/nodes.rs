//! The coordinator nodes, with their versions and certificates.

use crate::attention;
use crate::layout::Page;
use crate::parts::{badge, either, named, or_dash, table};
use crate::visit::Visit;
use maud::{Html, html};
use primacy_show::cluster::NodeReport;
use primacy_show::recovery::date;
use primacy_show::screen::table::Tone;
use primacy_show::screen::units::{count, millis};

const COLUMNS: [&str; 10] = [
    "Node",
    "Site",
    "Address",
    "Role",
    "State",
    "Last heard",
    "Log index",
    "Version",
    "TLS",
    "Certificate ends",
];

pub(super) fn page(visit: &Visit) -> Page {
    let cluster = &visit.snapshot.cluster;
    let rows = html! {
        @for node in &cluster.nodes {
            tr {
                th scope="row" { "n" (node.id) }
                td { (named("site", &node.site)) }
                td { (node.address) }
                td { (or_dash(visit.has_leader().then(|| node.role().to_owned()))) }
                td { (state(node)) }
                td { (or_dash(node.last_heard_ms.map(|ms| millis(ms as f64) + " ago"))) }
                td { (or_dash(node.matched_index.map(count))) }
                td { (or_dash(node.version.clone())) }
                td { (or_dash(node.tls.clone())) }
                td {
                    (or_dash(node.certificate_ends_at.map(date)))
                    @match node.certificate_ends_at.map(|at| at.0.checked_sub(visit.now_us)) {
                        Some(Some(left_us)) => { span.soft { " · in " (millis(left_us as f64 / 1e3)) } },
                        Some(None) => { " " (badge(Tone::Bad, "ended")) },
                        None => {},
                    }
                }
            }
        }
    };
    let body = html! {
        div.heading {
            h1 { "Nodes" }
            @if let Some(leader) = cluster.leader.as_ref().filter(|_| visit.has_leader()) {
                span.soft { "n" (leader.id) " leads in term " (leader.term) }
            }
        }
        (attention::cluster_notices(visit))
        (table("Nodes", &COLUMNS, "This node knows no cluster yet.", &rows))
    };
    Page { title: "Nodes".to_owned(), body }
}

pub(super) fn state(node: &NodeReport) -> Html {
    either(node.reachable, "up", "unreachable")
}
