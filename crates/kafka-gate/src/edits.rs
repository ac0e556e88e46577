//! What changes in one Produce request besides the producer ids of the epoch.

use crate::fields::Fields;
use crate::pipe::Pipe;
use crate::scope::{Question, Scope, deny_partition};
use crate::switchover::Alias;
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};

/// The name of a topic has at most 249 bytes, and its length comes first.
const NAME_BYTES_MAX: usize = 256;

/// Its methods are called with the cursor before the part that they are named after. The cursor stays.
#[derive(Default)]
pub(crate) struct ProduceEdits {
    scope: Option<Arc<Scope>>,
    alias: Option<Arc<Alias>>,
    topic: String,
    partition: i32,
    is_denied: bool,
    has_denied: bool,
}

impl ProduceEdits {
    pub(crate) fn new(scope: Option<Arc<Scope>>, alias: Option<Arc<Alias>>) -> ProduceEdits {
        ProduceEdits { scope, alias, ..ProduceEdits::default() }
    }

    pub(crate) async fn topic<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
        &mut self,
        pipe: &mut Pipe<R, W>,
        flexible: bool,
    ) -> io::Result<()> {
        if self.scope.is_some() || self.alias.is_some() {
            let name = Fields(pipe.peek_some(NAME_BYTES_MAX).await?).string(flexible);
            self.is_denied =
                self.scope.as_ref().is_some_and(|scope| name.is_none_or(|name| !scope.has_topic(name)));
            self.has_denied |= self.is_denied;
            name.unwrap_or_default().clone_into(&mut self.topic);
        }
        Ok(())
    }

    pub(crate) fn partition(&mut self, number: &mut [u8; 4]) {
        if self.is_denied {
            deny_partition(number);
        }
        self.partition = i32::from_be_bytes(*number);
    }

    /// The records of a transaction are one batch for each partition.
    pub(crate) async fn records<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
        &self,
        pipe: &mut Pipe<R, W>,
        bytes: usize,
    ) -> io::Result<()> {
        let Some(alias) = self.alias.as_ref().filter(|_| bytes >= Alias::HEADER_BYTES) else { return Ok(()) };
        alias.rename((self.topic.clone(), self.partition), pipe.peek().await?, bytes)
    }

    pub(crate) fn question(&self) -> Question {
        if self.has_denied { Question::DeniedWrite } else { Question::Other }
    }
}
