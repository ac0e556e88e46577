//! Any text is a configuration or gives a list of problems.

use primacy_config::{GroupsFile, NodeConfig};
use std::path::Path;

/// Parses the text as each configuration file.
pub fn configuration(text: &str) {
    let _ = NodeConfig::parse(text, Path::new("/nowhere"));
    let _ = GroupsFile::parse(text);
}
