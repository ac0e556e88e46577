//! A line about a group. The page shows its topic in bold.

use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remark {
    pub topic: String,
    /// Empty if the topic says everything.
    pub text: String,
}

impl Remark {
    pub fn new(topic: impl Into<String>, text: impl Into<String>) -> Remark {
        Remark { topic: topic.into(), text: text.into() }
    }
}

impl fmt::Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let colon = if self.text.is_empty() { "" } else { ": " };
        write!(f, "{}{colon}{}", self.topic, self.text)
    }
}

/// One line for each remark.
pub fn lines(remarks: &[Remark]) -> String {
    remarks.iter().map(Remark::to_string).collect::<Vec<_>>().join("\n")
}
