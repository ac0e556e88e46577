//! The origin of a transition.

use primacy_core::Cause;

/// Who requested a transition, and on which terms.
pub(crate) struct Origin {
    pub(crate) cause: Cause,
    pub(crate) planned: bool,
    pub(crate) requested_by: Option<String>,
    pub(crate) reason: Option<String>,
    pub(crate) loss_accepted: bool,
}

impl Origin {
    /// A rule starts it, not an operator.
    pub(crate) fn by_rule(cause: Cause) -> Origin {
        Origin { cause, planned: false, requested_by: None, reason: None, loss_accepted: false }
    }
}
