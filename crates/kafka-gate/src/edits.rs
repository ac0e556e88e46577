//! What changes in one Produce request besides the producer ids of the epoch.

use crate::fields::Fields;
use crate::pipe::Pipe;
use crate::scope::{Question, Scope};
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};

/// The name of a topic has at most 249 bytes, and its length comes first.
const NAME_BYTES_MAX: usize = 256;

#[derive(Default)]
pub(crate) struct ProduceEdits {
    scope: Option<Arc<Scope>>,
    has_denied: bool,
}

impl ProduceEdits {
    pub(crate) fn new(scope: Option<Arc<Scope>>) -> ProduceEdits {
        ProduceEdits { scope, has_denied: false }
    }

    /// Whether the topic whose name is at the cursor is outside the scope. The cursor stays.
    pub(crate) async fn denies<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
        &mut self,
        pipe: &mut Pipe<R, W>,
        flexible: bool,
    ) -> io::Result<bool> {
        let Some(scope) = &self.scope else { return Ok(false) };
        let name = Fields(pipe.peek_some(NAME_BYTES_MAX).await?).string(flexible);
        let denies = name.is_none_or(|name| !scope.has_topic(name));
        self.has_denied |= denies;
        Ok(denies)
    }

    pub(crate) fn question(&self) -> Question {
        if self.has_denied { Question::DeniedWrite } else { Question::Other }
    }
}
