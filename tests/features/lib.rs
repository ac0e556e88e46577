//! Names every library of the workspace, with every feature that a crate asks of it. No crate depends on this one.
//!
//! Cargo gives a library the features that the selected packages ask for. So `cargo test -p primacy-core` would build
//! many libraries again. With `-p primacy-features` beside it, every selection uses the same builds.
