//! Joins the pages of the record and of the time series. The caller says how a page is read.

use crate::recovery::{RecoveryReport, SeriesReport, charted};
use crate::screen::Format;
use primacy_wire::v1;

/// The most groups that a request may name.
const GROUPS_MAX: usize = 1_000;
/// The most points that a chart can show.
const CHART_POINTS: u32 = 120;

/// All pages as one, the oldest record first. Its `now_us` is the end of the period.
pub async fn records<E, F: Future<Output = Result<v1::RecordsResponse, E>>>(
    request: v1::RecordsRequest,
    read: impl Fn(v1::RecordsRequest) -> F,
) -> Result<v1::RecordsResponse, E> {
    let mut all = v1::RecordsResponse { next_key: Some(0), ..Default::default() };
    while let Some(from_key) = all.next_key {
        let request = v1::RecordsRequest { from_key, ..request.clone() };
        let page = read(request).await?;
        all.records.extend(page.records);
        let dropped_until_us = all.dropped_until_us.max(page.dropped_until_us);
        all = v1::RecordsResponse { records: all.records, dropped_until_us, ..page };
    }
    all.records.sort_by_cached_key(|record| {
        let period = record.period.as_ref().map(|period| period.to_us.unwrap_or(u64::MAX));
        (record.transition.as_ref().map(|t| t.epoch), record.run.as_ref().map(|run| run.id), period)
    });
    all.now_us = all.now_us.min(request.until_us.unwrap_or(u64::MAX));
    Ok(all)
}

/// Adds the series of its groups to a report. The charts of HTML need finer ones.
pub async fn series<E, F: Future<Output = Result<v1::ReadSeriesResponse, E>>>(
    report: &mut RecoveryReport,
    format: Format,
    read: impl Fn(v1::ReadSeriesRequest) -> F,
) -> Result<(), E> {
    let (since_us, until_us) = (report.since.0, Some(report.until.0));
    let read = |groups, points_max| read(v1::ReadSeriesRequest { groups, since_us, until_us, points_max });
    for groups in report.groups.chunks(GROUPS_MAX) {
        let answer = read(groups.iter().map(|group| group.group.clone()).collect(), 1).await?;
        report.series.extend(answer.groups.into_iter().filter_map(SeriesReport::new));
    }
    if format == Format::Html {
        for fine in
            read(charted(report), CHART_POINTS).await?.groups.into_iter().filter_map(SeriesReport::new)
        {
            if let Some(coarse) = report.series.iter_mut().find(|series| series.group == fine.group) {
                *coarse = fine;
            }
        }
    }
    Ok(())
}
