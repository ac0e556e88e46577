//! The pages that show the cluster. Each is a function of a visit.

pub(crate) mod approvals;
mod audit;
mod events;
mod group;
mod history;
mod nodes;
mod overview;
mod recovery;
mod redis_cluster;
pub(crate) mod report;
pub(crate) mod run;
pub(crate) mod site;
mod topology;

use crate::layout::Page;
use crate::problem::Problem;
use crate::visit::Visit;
use futures::future::BoxFuture;

/// A page that is kept up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Screen {
    Overview,
    Group,
    Site,
    Recovery,
    Run,
    Approvals,
    Audit,
    Nodes,
}

impl Screen {
    pub(crate) fn render(self, visit: &Visit) -> BoxFuture<'_, Result<Page, Problem>> {
        Box::pin(async move {
            match self {
                Screen::Overview => Ok(overview::page(visit)),
                Screen::Group => group::page(visit).await,
                Screen::Site => site::page(visit),
                Screen::Recovery => Ok(recovery::page(visit).await),
                Screen::Run => run::page(visit).await,
                Screen::Approvals => Ok(approvals::page(visit)),
                Screen::Audit => audit::page(visit).await,
                Screen::Nodes => Ok(nodes::page(visit)),
            }
        })
    }
}
