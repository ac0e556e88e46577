//! The requests that read a backup through a node.

use crate::admin::unary;
use crate::call::RetryPolicy;
use crate::{Admin, ClientError, v1};
use v1::backups_client::BackupsClient;

/// An object is larger than the answers that gRPC accepts by default.
const ANSWER_BYTES_MAX: usize = 16 << 20;

unary! {
    BackupsClient:
    /// What lies directly in a folder of a group's backup.
    list_backup(BackupObjectRequest) -> BackupListing, Read, "backup read";
    /// Asks the node that records a group's backup for a base, or to try objects.
    ask_recorder(RecorderRequest) -> RecorderState, Repeatable, "backup base";
}

impl Admin {
    /// One object of a group's backup, decrypted by the node.
    ///
    /// # Errors
    /// A refusal of the cluster, or a cluster that cannot be reached: see [`ClientError`].
    pub async fn read_backup(
        &self,
        request: v1::BackupObjectRequest,
    ) -> Result<v1::BackupObject, ClientError> {
        let ask = |channel, request| async move {
            BackupsClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX).read_backup(request).await
        };
        self.unary(RetryPolicy::Download, "backup read", request, ask).await
    }
}
