//! Fetches the time series of a report.

use crate::command::Ask;
use crate::show::recovery::RecoveryReport;
use std::io::{self, Write};

/// No verdict depends on the series, so a report goes without them if they cannot be read.
pub(super) async fn add_to(mut report: RecoveryReport, ask: &Ask) -> io::Result<RecoveryReport> {
    let read = |request| async move { ask.client.admin().read_series(request).await };
    if let Err(error) = primacy_show::pages::series(&mut report, ask.screen.format, read).await {
        writeln!(io::stderr(), "warning: the report lacks time series: {error}")?;
    }
    Ok(report)
}
