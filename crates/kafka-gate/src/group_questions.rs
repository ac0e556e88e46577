//! Makes a consumer of librdkafka forget a group coordinator at a lost gate.
//!
//! The problem: it keeps that address for as long as the id of the coordinator stays the same, and so never joins its
//! group or commits again. The idea: such a consumer asks for its coordinator again and again. One error makes it forget the id.

use crate::peers::CoordinatorReset;
use crate::pipe::Pipe;
use crate::requests::Request;
use kafka_protocol::messages::ApiKey;
use primacy_core::Moment;
use primacy_runtime::now;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};

/// The library and its bindings name themselves so. Other libraries may pass the error on to the application.
const SOFTWARE: [&[u8]; 2] = [b"librdkafka", b"confluent-kafka"];
/// The correlation id ends within so many bytes of a frame.
const HEAD_BYTES: usize = 12;
/// So many equal questions in a row cause a reset.
const QUESTIONS_MAX: u64 = 4;
/// A consumer that reaches its coordinator asks only every ten minutes.
const APART_MAX: Duration = Duration::from_mins(2);

/// What the client of one connection has asked about the coordinators of groups.
#[derive(Default)]
pub(crate) struct GroupQuestions {
    is_librdkafka: bool,
    last: Option<(Vec<u8>, Moment)>,
    in_a_row: u64,
    /// A reset causes a question for each commit that waits, so further resets might never end.
    was_reset: bool,
}

impl GroupQuestions {
    /// The reset that answers this request, if any. The cursor is before the frame, and stays there.
    pub(crate) async fn reset<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
        &mut self,
        request: &Request,
        pipe: &mut Pipe<R, W>,
    ) -> io::Result<Option<CoordinatorReset>> {
        if request.key == ApiKey::ApiVersions {
            let frame = pipe.peek_some(usize::MAX).await?;
            self.is_librdkafka |=
                SOFTWARE.iter().any(|name| frame.windows(name.len()).any(|part| part == *name));
        }
        let asks = matches!((request.key, request.version), (ApiKey::FindCoordinator, 1..=2));
        if !asks || !self.is_librdkafka || request.peer.is_some() {
            return Ok(None);
        }
        // These versions end with the kind of the coordinator.
        let Some([question @ .., 0]) = pipe.peek_some(usize::MAX).await?.get(HEAD_BYTES..) else {
            return Ok(None);
        };
        Ok(self
            .is_reset(question, request.peer_port.is_some(), now())
            .then_some(CoordinatorReset::Unavailable))
    }

    /// The first question gets a reset too, if the client's gate `is_lost`.
    fn is_reset(&mut self, question: &[u8], is_lost: bool, at: Moment) -> bool {
        let before = self.last.replace((question.to_vec(), at));
        let repeats =
            before.as_ref().is_some_and(|(last, then)| last == question && at.since(*then) <= APART_MAX);
        self.in_a_row = if repeats { self.in_a_row + 1 } else { 1 };
        let is_due = (is_lost && before.is_none()) || self.in_a_row == QUESTIONS_MAX;
        is_due && !std::mem::replace(&mut self.was_reset, true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_client_that_keeps_asking_for_one_group_or_has_lost_its_gate_gets_one_reset() {
        let resets = |groups: &str, is_lost, apart_s: u64| -> String {
            let mut questions = GroupQuestions::default();
            let answer = |(group, n): (u8, u64)| {
                if questions.is_reset(&[group], is_lost, Moment(n * apart_s * 1_000_000)) { 'x' } else { '.' }
            };
            groups.bytes().zip(0..).map(answer).collect()
        };
        assert_eq!(resets("aaaaaaaa", false, 10), "...x....");
        assert_eq!(resets("aaaaaaaa", true, 10), "x.......");
        assert_eq!(resets("aaaaaaaa", false, 600), "........");
        assert_eq!(resets("abcdabcd", false, 0), "........");
    }
}
