//! Converts the outlook of a group. It is only ever sent.

use primacy_core::Precision;
use primacy_core::state::findings::Remedy;
use primacy_rules::decide::check::forecast::Forecast;
use primacy_rules::report::record::{AtRisk, LinkDelay, Outlook};
use primacy_wire::v1;

pub(super) fn outlook(outlook: Outlook) -> v1::Outlook {
    let forecast = |Forecast { fault, ms, remedies }| v1::Forecast {
        fault: fault.to_owned(),
        ms,
        remedy: Remedy::any_of(&remedies).unwrap_or_default(),
    };
    let risk = |AtRisk { bytes, records, ms }| v1::AtRisk { bytes, records, ms };
    let link = |link: LinkDelay| v1::LinkDelay {
        member: link.member.to_string(),
        site: link.site.to_string(),
        round_trip_us: link.round_trip.as_micros() as u64,
        processing_us: link.processing.map(|processing| processing.as_micros() as u64),
        trend: link.trend.word().to_owned(),
        at_risk: link.at_risk.map(risk),
        bytes_per_second: link.bytes_per_second,
    };
    v1::Outlook {
        forecasts: outlook.forecasts.into_iter().map(forecast).collect(),
        at_risk: outlook.at_risk.map(risk),
        at_risk_is_exact: outlook.at_risk_precision == Precision::Exact,
        links: outlook.links.into_iter().map(link).collect(),
        problems: outlook.problems.iter().map(ToString::to_string).collect(),
        drill_passed_us: outlook.drill_passed_at.map(|at| at.0),
        drill_failed_us: outlook.drill_failed_at.map(|at| at.0),
        canary_failure: outlook.canary_failure,
        drill_planned_us: outlook.drill_planned_at.map(|at| at.0),
        drill_overdue: outlook.drill_overdue,
        degraded: outlook.degraded.map(|why| why.to_string()),
        would_block: outlook.would_block.map(|would_block| would_block.to_string()),
        failover_pause_ms: outlook.failover_pause.map(|pause| pause.as_millis() as u64),
        outage: outlook.outage.map(|outage| v1::PresentOutage {
            since_us: outage.since.0,
            for_ms: outage.lasted.as_millis() as u64,
            gates_only: outage.cause.gates_only,
            reason: outage.cause.reason,
            remedy: Remedy::any_of(&outage.cause.remedies),
            rto_missed: outage.rto_missed,
        }),
        drill_waits_because: outlook.drill_waits_because,
    }
}
