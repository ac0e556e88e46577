//! Bootstrap addresses that lead to an old Kafka, or to another server.

use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::metadata_response::MetadataResponseBroker;
use kafka_protocol::messages::{ApiKey, ApiVersionsResponse, BrokerId, MetadataResponse};
use kafka_protocol::protocol::{Encodable, StrBytes};
use primacy_kafka::{ClusterAccess, ClusterAnswer, ClusterProbe, LinkError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// The highest version of Metadata with a plain response header. Kafka 2.3 supports it.
const METADATA: i16 = 8;

/// The answer to a probe of a cluster whose only broker is served by `serve`.
async fn asked<F: Future<Output = ()> + Send + 'static>(
    serve: impl Fn(TcpStream) -> F,
) -> Result<ClusterAnswer, LinkError> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let bootstrap = vec![listener.local_addr().unwrap().to_string()];
    let mut probe = ClusterProbe::new(ClusterAccess { bootstrap, ..ClusterAccess::default() }, None);
    let serving = async {
        loop {
            tokio::spawn(serve(listener.accept().await.unwrap().0));
        }
    };
    tokio::select! {
        answer = probe.ask() => answer,
        () = serving => unreachable!(),
    }
}

/// Answers like a broker of Kafka 2.3, which knows neither topic ids nor DescribeCluster.
async fn old_broker(mut stream: TcpStream) {
    let me = stream.local_addr().unwrap();
    while let Ok(length) = stream.read_i32().await {
        let mut request = vec![0; usize::try_from(length).unwrap()];
        stream.read_exact(&mut request).await.unwrap();
        let mut answer = request[4..8].to_vec();
        let mut body = bytes::BytesMut::new();
        if i16::from_be_bytes([request[0], request[1]]) == ApiKey::ApiVersions as i16 {
            let known = [(ApiKey::Produce, 7), (ApiKey::Metadata, METADATA), (ApiKey::ApiVersions, 2)];
            let known = known.map(|(key, max)| {
                ApiVersion::default().with_api_key(key as i16).with_min_version(0).with_max_version(max)
            });
            ApiVersionsResponse::default().with_api_keys(known.to_vec()).encode(&mut body, 2).unwrap();
        } else {
            let broker = MetadataResponseBroker::default()
                .with_node_id(BrokerId(1))
                .with_host(StrBytes::from_string(me.ip().to_string()))
                .with_port(me.port().into());
            let metadata = MetadataResponse::default()
                .with_cluster_id(Some(StrBytes::from_static_str("old")))
                .with_brokers(vec![broker]);
            metadata.encode(&mut body, METADATA).unwrap();
        }
        answer.extend_from_slice(&body);
        stream.write_i32(i32::try_from(answer.len()).unwrap()).await.unwrap();
        stream.write_all(&answer).await.unwrap();
    }
}

#[tokio::test]
async fn a_cluster_that_is_too_old_is_reported_as_such() {
    let answer = asked(old_broker).await.unwrap();
    assert_eq!((answer.cluster_id.as_str(), answer.version.as_str()), ("old", "before 2.8"));
    assert_eq!(answer.status.problems, ["it is older than 2.8; update its brokers"]);
}

#[tokio::test]
async fn a_web_server_is_not_taken_for_a_broker_that_fails() {
    let web = asked(|mut stream| async move {
        let mut some = [0; 8];
        stream.read_exact(&mut some).await.unwrap();
        stream.write_all(b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n").await.unwrap();
    });
    let refused = web.await.unwrap_err();
    assert!(matches!(refused, LinkError::Protocol { .. }), "{refused}");
    assert!(refused.remedy().contains("must be a Kafka listener"), "{}", refused.remedy());
    let silent = asked(|stream| async move { drop(stream) }).await.unwrap_err();
    assert!(matches!(silent, LinkError::Closed { .. }), "{silent}");
}
