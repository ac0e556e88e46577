//! Makes librdkafka forget a coordinator at a lost gate (ADR 0078).
//!
//! The problem: it keeps that address for as long as the id of the coordinator stays the same. The idea: such a client
//! asks for its coordinator again and again, and one other answer makes it forget the id.

mod groups;
mod transactions;

use crate::library::ClientLibrary;
use crate::peers::BROKER_ID_MIN;
use crate::pipe::Pipe;
use crate::requests::Request;
use groups::GroupQuestions;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{ApiKey, BrokerId, FindCoordinatorResponse};
use primacy_runtime::now;
use std::io;
use tokio::io::{AsyncRead, AsyncWrite};
use transactions::TransactionQuestions;

/// The correlation id ends within so many bytes of a frame.
const HEAD_BYTES: usize = 12;
/// The kinds of coordinators. Versions 1 and 2 of the question end with one.
const GROUP: u8 = 0;
const TRANSACTION: u8 = 1;

/// An answer that makes librdkafka forget the address of a coordinator.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CoordinatorReset {
    /// An id that no metadata lists. The client also asks for the brokers again.
    Unlisted,
    /// The error that every client repeats its question after.
    Unavailable,
}

impl CoordinatorReset {
    pub(crate) fn apply(self, body: &mut FindCoordinatorResponse) {
        (body.node_id, body.error_code) = match self {
            Self::Unlisted => (BrokerId(BROKER_ID_MIN), 0),
            Self::Unavailable => (BrokerId(-1), ResponseError::CoordinatorNotAvailable.code()),
        };
    }
}

/// What the client of one connection has asked so far.
#[derive(Default)]
pub(crate) struct CoordinatorQuestions {
    has_metadata: bool,
    groups: GroupQuestions,
    transactions: TransactionQuestions,
}

impl CoordinatorQuestions {
    /// The reset that answers this request, if any. The cursor is before the frame, and stays there.
    pub(crate) async fn reset<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
        &mut self,
        request: &Request,
        library: Option<ClientLibrary>,
        pipe: &mut Pipe<R, W>,
    ) -> io::Result<Option<CoordinatorReset>> {
        // KafkaJS names no library. It needs no reset, because it asks before each step of a transaction.
        if library.is_none() || request.peer.is_some() {
            return Ok(None);
        }
        self.has_metadata |= request.key == ApiKey::Metadata;
        if !matches!((request.key, request.version), (ApiKey::FindCoordinator, 1..=2)) {
            return Ok(None);
        }
        let is_lost = request.peer_port.is_some();
        Ok(match pipe.peek_some(usize::MAX).await?.get(HEAD_BYTES..) {
            // Other libraries may pass the error on to the application.
            Some([question @ .., GROUP]) if library == Some(ClientLibrary::Librdkafka) => {
                self.groups.is_reset(question, is_lost, now()).then_some(CoordinatorReset::Unavailable)
            }
            Some([.., TRANSACTION]) => {
                let lacks_brokers = is_lost && !self.has_metadata;
                let reset =
                    if lacks_brokers { CoordinatorReset::Unlisted } else { CoordinatorReset::Unavailable };
                self.transactions.is_reset(is_lost).then_some(reset)
            }
            _ => None,
        })
    }
}
