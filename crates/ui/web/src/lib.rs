//! The web page of a node.
//!
//! The problem: during an incident several persons must see the same present state, and act on exactly that. The
//! idea: the node renders each page whole from its URL, and sends it again after each commit. A small script puts the
//! differences into the document. An action is a form that shows its dry run, and becomes a gRPC request of the visitor.
//!
//! This crate must not decide anything, and sees the node only through [`Backend`]. All paths have one segment and all
//! links are relative, so the page needs no knowledge of a proxy's prefix.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod action;
mod attention;
mod backend;
mod cache;
mod layout;
mod live;
mod login;
mod pages;
mod params;
mod parts;
mod problem;
mod security;
mod snapshot;
mod visit;

pub use backend::{Backend, Committed, Options, Visitor};

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::http::header;
use axum::middleware::from_fn_with_state;
use axum::routing::{MethodRouter, get, post};
use pages::Screen;
use primacy_show::recovery::RecoveryReport;
use std::sync::Arc;
use tokio::sync::Semaphore;

const FORM_BYTES_MAX: usize = 16 << 10;

/// What all requests share.
struct Web {
    backend: Box<dyn Backend>,
    options: Options,
    sessions: login::Sessions,
    snapshots: snapshot::Snapshots,
    reports: cache::Cache<Arc<RecoveryReport>>,
    fragments: cache::Cache<maud::Html>,
    streams: Arc<Semaphore>,
}

/// All routes of the page.
pub fn router(backend: Box<dyn Backend>, options: Options) -> Router {
    let web = Arc::new(Web {
        backend,
        options,
        sessions: login::Sessions::default(),
        snapshots: snapshot::Snapshots::default(),
        reports: cache::Cache::new(),
        fragments: cache::Cache::new(),
        streams: Arc::new(Semaphore::new(live::STREAMS_MAX)),
    });
    let page = |screen| get(move |visit| live::serve(screen, visit));
    Router::new()
        .route("/", page(Screen::Overview))
        .route("/group", page(Screen::Group))
        .route("/site", page(Screen::Site))
        .route("/recovery", page(Screen::Recovery))
        .route("/run", page(Screen::Run))
        .route("/approvals", page(Screen::Approvals))
        .route("/audit", page(Screen::Audit))
        .route("/nodes", page(Screen::Nodes))
        .route("/report", get(pages::report::serve))
        .route("/act", get(action::preview).post(action::perform))
        .route("/login", get(login::form).post(login::log_in))
        .route("/logout", post(login::log_out))
        .route("/page.css", asset("text/css; charset=utf-8", include_str!("../assets/page.css")))
        .route("/page.js", asset("text/javascript; charset=utf-8", include_str!("../assets/page.js")))
        .route("/icon.svg", asset("image/svg+xml", include_str!("../assets/icon.svg")))
        .route_layer(DefaultBodyLimit::max(FORM_BYTES_MAX))
        .route_layer(from_fn_with_state(web.clone(), security::protect))
        .with_state(web)
}

fn asset(kind: &'static str, text: &'static str) -> MethodRouter<Arc<Web>> {
    get(move || async move { ([(header::CONTENT_TYPE, kind)], text) })
}
