//! The words in which any rule says what is wrong, and what an operator can do about it.

mod finding;
mod kind;
mod remedy;
mod rule;

pub use finding::worst_first;
pub use finding::{Finding, Severity};
pub use kind::FindingKind;
pub use remedy::{ConfigFile, Remedy, capitalised, shell_word, with_remedies};
pub use rule::{Refusal, Rule};
