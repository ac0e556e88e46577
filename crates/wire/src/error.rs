//! The error for a wrong message. Names the field.

use crate::refusal::Refusal;
use tonic::Status;

/// A field is missing or impossible. Its value was not used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {reason}")]
pub struct WireError {
    /// The path of the field, such as `start_transition.evidence[2].finding`.
    pub field: String,
    /// What is wrong with it.
    pub reason: String,
}

impl WireError {
    /// The field has an impossible value.
    pub fn new(field: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { field: field.into(), reason: reason.into() }
    }

    /// A required field is unset. An `oneof` also counts as unset when this version does not know its value.
    pub fn missing(field: impl Into<String>) -> Self {
        Self::new(field, "is missing, or of a kind that this version does not know")
    }

    /// Adds the field of the outer message to the path.
    pub fn within(self, outer: &str) -> Self {
        let field = match self.field.as_str() {
            "" => outer.to_owned(),
            inner => format!("{outer}.{inner}"),
        };
        Self { field, reason: self.reason }
    }
}

impl From<WireError> for Status {
    fn from(error: WireError) -> Status {
        Refusal::from(error).into()
    }
}
