//! What a node tells a gate about the durability of writes.

use futures::future::BoxFuture;
use primacy_runtime::watch;
use std::io;
use std::time::Duration;

/// The primary's answer about its replication stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamEnd {
    /// The stream ends at this offset.
    At(u64),
    /// Unknown. The primary has run one command for so long that it refuses all others, and it has run no
    /// other meanwhile.
    Busy,
}

/// How often a gate with requests under way calls [`DurabilityTracker::expect_replies`].
pub const EXPECT_EVERY: Duration = Duration::from_secs(1);

/// Tells up to which offset of the primary's replication stream the writes are safe. Held replies wait for
/// that.
///
/// A held reply may pass in two cases: [`Self::covered`] has reached the offset of its barrier and
/// [`Self::is_leased`] is true after that was read, or a [`Self::confirm`] has succeeded that began after its
/// barrier was answered.
///
/// The offsets are those of the primary's stream, so all trackers of one epoch agree on their meaning.
pub trait DurabilityTracker: Send + Sync {
    /// Asks the primary for the end of its stream, after this call. The gate makes one such call at a time.
    /// The call limits its own duration.
    fn barrier(&self) -> BoxFuture<'static, io::Result<StreamEnd>>;

    /// The offset up to which the stream is durable.
    fn covered(&self) -> watch::Receiver<u64>;

    /// Whether this node has a lease on the tracker's epoch now. It is cheap enough for each reply.
    fn is_leased(&self) -> bool;

    /// Ready when every other member has answered a question that was sent after this call: it follows the
    /// primary in this lineage, and has applied the stream up to `offset`. The call waits for a member that is
    /// only behind, fails soon when one cannot confirm, and limits its own duration.
    fn confirm(&self, offset: u64) -> BoxFuture<'static, io::Result<()>>;

    /// Says that replies wait until the stream is durable up to `offset`. The node that copies the stream may
    /// otherwise delay its reads.
    fn want(&self, offset: u64);

    /// Says that replies will wait one round trip from now, as a barrier does too. Otherwise [`Self::covered`] may
    /// stand still until [`Self::want`] is called.
    fn expect_replies(&self) {}

    /// How long replies wait while the durable offset does not advance. After that the gate closes their
    /// connections, so that clients learn that their writes cannot be acknowledged.
    fn patience(&self) -> Duration;
}
