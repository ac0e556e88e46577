//! What is around each page.

use crate::attention;
use crate::pages::Screen;
use crate::visit::Visit;
use axum::response::Html as HtmlResponse;
use maud::{DOCTYPE, Html, html};
use primacy_core::{AccessRole, Scope};
use primacy_runtime::now;
use primacy_show::Stamp;
use primacy_show::recovery::date;

pub(crate) struct Page {
    pub(crate) title: String,
    pub(crate) body: Html,
}

const NAVIGATION: [(&str, &str, &[Screen]); 5] = [
    ("./", "Overview", &[Screen::Overview, Screen::Group, Screen::Site]),
    ("recovery", "Recovery", &[Screen::Recovery, Screen::Run]),
    ("approvals", "Approvals", &[Screen::Approvals]),
    ("audit", "Audit", &[Screen::Audit]),
    ("nodes", "Nodes", &[Screen::Nodes]),
];

/// A page that tells nothing about the cluster.
pub(crate) fn plain(page: &Page) -> HtmlResponse<String> {
    let body = html! {
        header { div.bar { a.brand href="./" { img src="icon.svg" alt=""; "Primacy" } } }
        main.narrow { (page.body) }
    };
    frame(&page.title, &body)
}

/// Only a page with a `screen` is updated. The script owns the elements with `data-script`.
pub(crate) fn document(visit: &Visit, page: &Page, screen: Option<Screen>) -> HtmlResponse<String> {
    let (cluster, me) = (&visit.snapshot.cluster, visit.web.options.node.0);
    let age = now().since(visit.snapshot.at);
    let others = cluster
        .nodes
        .iter()
        .filter(|node| node.id != me)
        .filter_map(|node| Some(format!("{} ({})", node.address.rsplit_once(':')?.0, node.site)));
    let body = html! {
        header {
            a.skip href="#main" { "Skip to the content" }
            div.bar {
                a.brand href="./" { img src="icon.svg" alt=""; "Primacy" span.soft { (cluster.cluster) } }
                (navigation(visit, screen))
                span #age data-script {
                    "As of " (date(Stamp(visit.now_us.saturating_sub(age.as_micros() as u64)))) " UTC"
                }
                (who(visit))
            }
        }
        div #lost role="alert" data-script hidden {
            strong { "This page has lost node n" (me) ". What you see is out of date. " }
            "It keeps trying. Other nodes serve the same page: " (others.collect::<Vec<_>>().join(", ")) "."
        }
        main #main data-age-ms=(age.as_millis())
            data-live[screen.is_some()] data-leaderless[!visit.has_leader()] {
            @if !visit.has_leader() { (attention::without_leader(visit)) }
            div #content { (page.body) }
        }
        footer.soft { "Served by n" (me) " · revision " (cluster.revision) " · times in UTC" }
    };
    frame(&format!("{} · {}", page.title, cluster.cluster), &body)
}

fn navigation(visit: &Visit, screen: Option<Screen>) -> Html {
    let waiting = visit.committed.access.approvals.len();
    html! {
        nav aria-label="Pages" {
            @for (path, name, screens) in NAVIGATION {
                a href=(path) aria-current=[screen.filter(|screen| screens.contains(screen)).map(|_| "page")] {
                    (name)
                    @if screens == [Screen::Approvals] && waiting > 0 { " " span.count { (waiting) } }
                }
            }
        }
    }
}

fn who(visit: &Visit) -> Html {
    let role = AccessRole::ALL.into_iter().rfind(|role| visit.visitor.may(*role, Scope::Some));
    html! {
        div.who {
            @if let Some((identity, role)) = visit.visitor.identity().zip(role) {
                span { (identity) span.soft { " · " (role.word()) } }
                @if visit.has_session { form method="post" action="logout" { button { "Log out" } } }
            } @else {
                span.soft { @if visit.web.options.anonymous_actions { "No login" } @else { "Read-only" } }
                @if visit.web.options.has_logins { a.button href="login" { "Log in" } }
            }
        }
    }
}

fn frame(title: &str, body: &Html) -> HtmlResponse<String> {
    let document = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Primacy" }
                link rel="icon" href="icon.svg";
                link rel="stylesheet" href="page.css";
                script type="module" src="page.js" {}
            }
            body { (body) }
        }
    };
    // These characters would let a reason reverse the text around it.
    HtmlResponse(
        document
            .into_string()
            .replace(|c| matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'), "\u{fffd}"),
    )
}
