//! Hides the fields of a large type from the compiler.
//!
//! For each method of a gRPC service, rustc proves anew that all it can reach is `Send` and `Sync`. For a whole node
//! that takes two thirds of the time to check this crate. A trait object ends the proof.

use std::borrow::Borrow;
use std::ops::Deref;

/// Behaves like its content.
pub(crate) struct Opaque<T>(Box<dyn Borrow<T> + Send + Sync>);

impl<T: Send + Sync + 'static> From<T> for Opaque<T> {
    fn from(content: T) -> Self {
        Opaque(Box::new(content))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}
