//! Reads the batches of one partition from an offset on, one fetch at a time. Fillers that gates hide are left out.

use super::{TopicPartition, WITHIN};
use crate::batch::{self, AbortedTransactions, BadBatch, Header};
use crate::link::{Cluster, LinkError, TrafficClass};
use crate::wire::fetch;
use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::ApiKey;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The most bytes of one fetch response.
const ANSWER_BYTES: i32 = 1 << 20;

/// The shortest pause after a response without the partition.
const THROTTLED_MIN: Duration = Duration::from_millis(100);

/// How long a broker may take to find records that it cannot read at once, such as those in tiered storage.
const SLOW_READ_WAIT_MS: i32 = 5_000;

/// Why the reader stopped.
#[derive(Debug)]
pub enum ReadError {
    /// The connection or the request failed.
    Link(LinkError),
    /// The batch at this offset is unreadable.
    Bad(BadBatch, i64),
}

impl From<LinkError> for ReadError {
    fn from(error: LinkError) -> Self {
        ReadError::Link(error)
    }
}

/// A position in a partition.
pub struct Reader<'a> {
    cluster: &'a Cluster,
    leader: i32,
    place: &'a TopicPartition,
    offset: i64,
    rest: BytesMut,
    next: Option<(Header, Bytes)>,
    /// The aborted transactions, if only committed records are read.
    aborted: Option<AbortedTransactions>,
    hidden: bool,
    drops_keyless: bool,
    answer_bytes: i32,
}

/// Batches, and the aborted transactions among them.
type FetchedBatches = (BytesMut, Vec<(i64, i64)>);

impl<'a> Reader<'a> {
    /// Reads from broker `leader`, starting at `offset`.
    pub fn new(cluster: &'a Cluster, leader: i32, place: &'a TopicPartition, offset: i64) -> Reader<'a> {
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

    /// Fetches one batch at a time, and only what the broker can read at once. A broker returns one batch,
    /// however large it is.
    pub fn batchwise(self) -> Reader<'a> {
        Reader { answer_bytes: 1, ..self }
    }

    /// Leaves out records without a key, as Kafka's cleaner does.
    pub fn without_keyless(self) -> Reader<'a> {
        Reader { drops_keyless: true, ..self }
    }

    /// Reads only committed records, and knows which transactions were aborted.
    pub fn committed(self) -> Reader<'a> {
        Reader { aborted: Some(AbortedTransactions::default()), ..self }
    }

    /// Whether the batch at the position belongs to an aborted transaction.
    pub fn is_hidden(&self) -> bool {
        self.hidden
    }

    /// The batch at the position. None at the current end of the log.
    pub async fn peek(&mut self) -> Result<Option<&(Header, Bytes)>, ReadError> {
        if self.next.is_none() {
            self.next = self.read().await?;
        }
        Ok(self.next.as_ref())
    }

    /// Moves past the batch at the position.
    pub fn advance(&mut self) {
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
                    let (header, bytes) = batch::drop_fillers(header, bytes).map_err(bad)?;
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
                *known = AbortedTransactions::new(aborted);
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
    /// response, and one with a slow disk names no records before the end. So the reader asks again.
    fn fetch(&self) -> BoxFuture<'_, Result<FetchedBatches, LinkError>> {
        Box::pin(async move {
            let (started, mut max_wait_ms) = (Instant::now(), 0);
            loop {
                let answer = self.ask(max_wait_ms).await?;
                let doing = || format!("reading {}-{} at {}", self.place.0, self.place.1, self.offset);
                let right = format!("Read on topic {}", self.place.0);
                LinkError::check_right(answer.error, doing(), &right)?;
                if let Some(fetched) = answer.partitions.into_iter().next() {
                    LinkError::check_right(fetched.error, doing(), &right)?;
                    let end = if self.aborted.is_some() { fetched.stable_end } else { fetched.end };
                    if !fetched.records.is_empty() || self.offset >= end || self.answer_bytes < ANSWER_BYTES {
                        return Ok((fetched.records, fetched.aborted));
                    }
                    if started.elapsed() >= WITHIN {
                        return Err(LinkError::Api {
                            code: ResponseError::RequestTimedOut.code(),
                            doing: doing(),
                        });
                    }
                    max_wait_ms = SLOW_READ_WAIT_MS;
                }
                tokio::time::sleep(answer.throttle.max(THROTTLED_MIN)).await;
            }
        })
    }

    async fn ask(&self, max_wait_ms: i32) -> Result<fetch::Response, LinkError> {
        let (topic, partition) = self.place;
        let from = fetch::Position { offset: self.offset, leader_epoch: None };
        let request = fetch::Request {
            max_wait_ms,
            bytes_max: self.answer_bytes,
            partition_bytes_max: self.answer_bytes,
            committed: self.aborted.is_some(),
            session_id: 0,
            session_epoch: -1,
            wanted: BTreeMap::from([(&**topic, vec![(*partition, from)])]),
            forgotten: BTreeMap::new(),
        };
        let connection = self.cluster.connection_for(self.leader, TrafficClass::Fetch(u8::MAX)).await?;
        let answer =
            connection.begin(ApiKey::Fetch, fetch::VERSION, vec![request.encode()], WITHIN).await?.await?;
        fetch::decode(answer).map_err(|_| LinkError::Protocol {
            address: connection.address().into(),
            reason: "a malformed answer to Fetch".into(),
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::ClusterAccess;
    use crate::calls::{text, topic_name};
    use kafka_protocol::messages::api_versions_response::ApiVersion;
    use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
    use kafka_protocol::messages::metadata_response::MetadataResponseBroker;
    use kafka_protocol::messages::{ApiVersionsResponse, BrokerId, FetchResponse, MetadataResponse};
    use kafka_protocol::protocol::Encodable;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    const METADATA_VERSION: i16 = 8;

    /// Plays a broker whose partition ends at 3, and that returns its records only for the second fetch.
    async fn serve(mut client: TcpStream, port: u16) {
        let mut fetches = 0;
        while let Ok(size) = client.read_u32().await {
            let mut request = vec![0; size as usize];
            client.read_exact(&mut request).await.unwrap();
            let mut answer = BytesMut::from(&request[4..8]);
            if request[1] == ApiKey::Fetch as u8 {
                fetches += 1;
                let records = (fetches == 2).then(|| batch::filler(0, 3, Some(b"key"), 0).freeze());
                let partition = PartitionData::default().with_high_watermark(3).with_records(records);
                let topic = FetchableTopicResponse::default().with_topic(topic_name("orders"));
                let topics = vec![topic.with_partitions(vec![partition])];
                FetchResponse::default().with_responses(topics).encode(&mut answer, fetch::VERSION).unwrap();
            } else if request[1] == ApiKey::Metadata as u8 {
                let broker = MetadataResponseBroker::default().with_node_id(BrokerId(1));
                let brokers = vec![broker.with_host(text("127.0.0.1")).with_port(port.into())];
                MetadataResponse::default()
                    .with_brokers(brokers)
                    .encode(&mut answer, METADATA_VERSION)
                    .unwrap();
            } else {
                let versions = [(ApiKey::Fetch, fetch::VERSION), (ApiKey::Metadata, METADATA_VERSION)]
                    .map(|(key, max)| ApiVersion::default().with_api_key(key as i16).with_max_version(max));
                ApiVersionsResponse::default().with_api_keys(versions.into()).encode(&mut answer, 2).unwrap();
            }
            client.write_u32(answer.len().try_into().unwrap()).await.unwrap();
            client.write_all(&answer).await.unwrap();
        }
    }

    #[tokio::test]
    async fn an_empty_answer_is_the_end_only_at_the_end_of_the_log() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(serve(client, address.port()));
            }
        });
        let access = ClusterAccess { bootstrap: vec![address.to_string()], ..ClusterAccess::default() };
        let (cluster, place) = (Cluster::new(access).unwrap(), ("orders".into(), 0));
        let mut reader = Reader::new(&cluster, 1, &place, 0);
        assert_eq!(reader.peek().await.unwrap().map(|(header, _)| header.end()), Some(3));
        reader.advance();
        assert!(reader.peek().await.unwrap().is_none());
    }
}
