//! The document of `primacy report -o html`.

use crate::params::Period;
use crate::problem::Problem;
use crate::visit::Visit;
use axum::http::header;
use axum::response::{Html as HtmlResponse, IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine};
use primacy_core::{GroupName, WallTime};
use primacy_show::pages;
use primacy_show::recovery::{self, Prices, RecoveryReport};
use primacy_show::screen::Format;
use primacy_wire::v1;
use ring::digest::{SHA256, digest};
use std::time::Duration;

/// The default period, as in the command.
pub(super) const DAYS: u64 = 90;

pub(crate) async fn serve(visit: Visit) -> Result<Response, Problem> {
    let (visit, name) = (&visit, visit.params.text("group"));
    let only = visit
        .params
        .optional("group")
        .map(GroupName::new)
        .transpose()
        .map_err(|_| Problem::missing("group", name))?;
    let mut report = read(visit, only.as_slice(), visit.params.period()?).await?;
    if only.is_some() && report.groups.is_empty() {
        return Err(Problem::missing("record of a group", name));
    }
    let read =
        |request| async move { visit.series().read_series(request).await.map(tonic::Response::into_inner) };
    // No verdict depends on the series.
    if let Err(error) = pages::series(&mut report, Format::Html, read).await {
        tracing::warn!(%error, "a report lacks its time series");
    }
    // The document has its style within it, so that it can be saved as one file.
    let style = BASE64_STANDARD.encode(digest(&SHA256, recovery::STYLE.as_bytes()));
    let policy = format!(
        "default-src 'none'; style-src 'sha256-{style}'; form-action 'none'; base-uri 'none'; frame-ancestors 'none'"
    );
    Ok(([(header::CONTENT_SECURITY_POLICY, policy)], HtmlResponse(recovery::html(&report))).into_response())
}

pub(super) async fn read(
    visit: &Visit,
    only: &[GroupName],
    Period { since_us, until_us }: Period,
) -> Result<RecoveryReport, Problem> {
    if !visit.has_leader() {
        return Err(Problem::unavailable("the record of recoveries needs a leader"));
    }
    let since_us = since_us.unwrap_or(
        WallTime(until_us.unwrap_or(visit.now_us).min(visit.now_us))
            .before(Duration::from_hours(24 * DAYS))
            .0,
    );
    let request = v1::RecordsRequest {
        from_key: 0,
        since_us,
        until_us,
        groups: only.iter().map(ToString::to_string).collect(),
    };
    let read =
        |request| async move { visit.recovery().records(request).await.map(tonic::Response::into_inner) };
    let records = pages::records(request, read).await?;
    let status = visit.admin().status(v1::StatusRequest::default()).await?.into_inner();
    Ok(RecoveryReport::new(records, status, WallTime(since_us), only, Prices::default())?)
}
