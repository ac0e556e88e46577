//! Reads the batches of one partition from an offset on, one fetch at a time.

use super::{Place, WITHIN};
use crate::batch::{self, Aborted, BadBatch, Header};
use crate::link::{Cluster, Lane, LinkError};
use crate::wire::fetch;
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;
use std::collections::BTreeMap;
use std::time::Duration;

/// The most bytes of one fetch response.
const ANSWER_BYTES: i32 = 1 << 20;

/// The shortest pause after a response without the partition.
const THROTTLED_MIN: Duration = Duration::from_millis(100);

/// Why the reader stopped.
#[derive(Debug)]
pub(crate) enum ReadError {
    Link(LinkError),
    Bad(BadBatch, i64),
}

impl From<LinkError> for ReadError {
    fn from(error: LinkError) -> Self {
        ReadError::Link(error)
    }
}

/// A position in a partition.
pub(crate) struct Reader<'a> {
    cluster: &'a Cluster,
    leader: i32,
    place: &'a Place,
    offset: i64,
    rest: BytesMut,
    next: Option<(Header, Bytes)>,
    /// The aborted transactions, if only committed records are read.
    aborted: Option<Aborted>,
    hidden: bool,
    drops_keyless: bool,
    answer_bytes: i32,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(cluster: &'a Cluster, leader: i32, place: &'a Place, offset: i64) -> Reader<'a> {
        Reader {
            cluster,
            leader,
            place,
            offset,
            rest: BytesMut::new(),
            next: None,
            aborted: None,
            hidden: false,
            drops_keyless: false,
            answer_bytes: ANSWER_BYTES,
        }
    }

    /// Fetches one batch at a time. A broker returns one batch, however large it is.
    pub(crate) fn batchwise(self) -> Reader<'a> {
        Reader { answer_bytes: 1, ..self }
    }

    /// Leaves out records without a key, as Kafka's cleaner does.
    pub(crate) fn without_keyless(self) -> Reader<'a> {
        Reader { drops_keyless: true, ..self }
    }

    /// Reads only committed records, and knows which transactions were aborted.
    pub(crate) fn committed(self) -> Reader<'a> {
        Reader { aborted: Some(Aborted::default()), ..self }
    }

    /// Whether the batch at the position belongs to an aborted transaction.
    pub(crate) fn is_hidden(&self) -> bool {
        self.hidden
    }

    /// The batch at the position. None at the current end of the log.
    pub(crate) async fn peek(&mut self) -> Result<Option<&(Header, Bytes)>, ReadError> {
        if self.next.is_none() {
            self.next = self.read().await?;
        }
        Ok(self.next.as_ref())
    }

    /// Moves past the batch at the position.
    pub(crate) fn advance(&mut self) {
        if let Some((header, _)) = self.next.take() {
            self.offset = header.end();
        }
    }

    async fn read(&mut self) -> Result<Option<(Header, Bytes)>, ReadError> {
        loop {
            let bad = |bad| ReadError::Bad(bad, self.offset);
            if let Some(header) = batch::first(&self.rest).map_err(bad)? {
                let bytes = self.rest.split_to(header.size);
                batch::verify(&bytes).map_err(bad)?;
                self.hidden = self.aborted.as_mut().is_some_and(|aborted| aborted.covers(&header));
                if header.end() > self.offset {
                    let (header, bytes) = if self.drops_keyless {
                        batch::drop_keyless(header, bytes).map_err(bad)?
                    } else {
                        (header, bytes)
                    };
                    return Ok(Some((header, bytes.freeze())));
                }
                continue;
            }
            let (records, aborted) = self.fetch().await?;
            self.rest = records;
            if let Some(known) = &mut self.aborted {
                *known = Aborted::new(aborted);
            }
            if self.rest.is_empty() {
                return Ok(None);
            }
            let whole = batch::first(&self.rest).map_err(|bad| ReadError::Bad(bad, self.offset))?;
            if whole.is_none() {
                return Err(ReadError::Bad(BadBatch::Malformed, self.offset));
            }
        }
    }

    /// Fetches from the position on. A broker whose quota is used up leaves the partition out of its
    /// response, so the reader asks again: there may be records.
    async fn fetch(&self) -> Result<(BytesMut, Vec<(i64, i64)>), LinkError> {
        loop {
            let answer = self.ask().await?;
            let doing = || format!("reading {}-{} at {}", self.place.0, self.place.1, self.offset);
            let right = format!("Read on topic {}", self.place.0);
            LinkError::check_right(answer.error, doing(), &right)?;
            if let Some(fetched) = answer.partitions.into_iter().next() {
                LinkError::check_right(fetched.error, doing(), &right)?;
                return Ok((fetched.records, fetched.aborted));
            }
            tokio::time::sleep(answer.throttle.max(THROTTLED_MIN)).await;
        }
    }

    async fn ask(&self) -> Result<fetch::Response, LinkError> {
        let (topic, partition) = self.place;
        let from = fetch::Position { offset: self.offset, leader_epoch: None };
        let request = fetch::Request {
            max_wait_ms: 0,
            bytes_max: self.answer_bytes,
            partition_bytes_max: self.answer_bytes,
            committed: self.aborted.is_some(),
            session_id: 0,
            session_epoch: -1,
            wanted: BTreeMap::from([(&**topic, vec![(*partition, from)])]),
            forgotten: BTreeMap::new(),
        };
        let connection = self.cluster.lane(self.leader, Lane::Fetch(u8::MAX)).await?;
        let answer =
            connection.begin(ApiKey::Fetch, fetch::VERSION, vec![request.encode()], WITHIN).await?.await?;
        fetch::decode(answer).map_err(|_| LinkError::Protocol {
            address: connection.address().into(),
            reason: "a malformed answer to Fetch".into(),
        })
    }
}
