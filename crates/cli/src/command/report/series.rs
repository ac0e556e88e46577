//! Fetches the time series of a report.

use crate::command::Ask;
use crate::screen::Format;
use crate::show::recovery::{self, RecoveryReport, SeriesReport};
use primacy_client::ClientError;
use primacy_wire::v1;
use std::io::{self, Write};

/// The most groups that a request may name.
const GROUPS_MAX: usize = 1_000;
/// As many as a chart can show.
const CHART_POINTS: u32 = 120;

/// No verdict depends on the series, so a report goes without them if they cannot be read.
pub(super) async fn add_to(mut report: RecoveryReport, ask: &Ask) -> io::Result<RecoveryReport> {
    if let Err(error) = fill(&mut report, ask).await {
        let why = match error {
            ClientError::Other(status) if status.code() == tonic::Code::Unimplemented => {
                "the node that was asked keeps none; update it".to_owned()
            }
            error => error.to_string(),
        };
        writeln!(io::stderr(), "warning: the report lacks time series: {why}")?;
    }
    Ok(report)
}

async fn fill(report: &mut RecoveryReport, ask: &Ask) -> Result<(), ClientError> {
    let (since_us, until_us) = (report.since.0, Some(report.until.0));
    let read = async |groups: Vec<String>, points_max| {
        let answer = ask
            .client
            .admin()
            .read_series(v1::ReadSeriesRequest { groups, since_us, until_us, points_max })
            .await?;
        Ok::<_, ClientError>(answer.groups.into_iter().filter_map(SeriesReport::new))
    };
    for groups in report.groups.chunks(GROUPS_MAX) {
        report.series.extend(read(groups.iter().map(|group| group.group.clone()).collect(), 1).await?);
    }
    if ask.screen.format == Format::Html {
        for fine in read(recovery::charted(report), CHART_POINTS).await? {
            if let Some(coarse) = report.series.iter_mut().find(|series| series.group == fine.group) {
                *coarse = fine;
            }
        }
    }
    Ok(())
}
