//! The read-only port for clients that ask for the address of a primary.

use primacy_config::NodeConfig;
use primacy_node_api::Node;
use primacy_testbed::{ports, wait_for};
use primacy_wire::v1;
use primacy_wire::v1::admin_client::AdminClient;
use primacy_wire::v1::directory_client::DirectoryClient;
use std::time::Duration;
use tonic::Code;
use tonic::transport::Endpoint;

#[tokio::test(flavor = "multi_thread")]
async fn the_directory_port_answers_reads_and_offers_no_admin_service() {
    let dir = tempfile::tempdir().unwrap();
    let [listen, directory] = ports::free_many::<2>().unwrap();
    let text = format!(
        "[node]\nid = 1\nsite = \"east\"\ndata_dir = \"data\"\nlisten = \"127.0.0.1:{listen}\"\n\
         directory = \"127.0.0.1:{directory}\"\n[cluster]\nname = \"alone\"\n\
         [[cluster.peer]]\nid = 1\nsite = \"east\"\naddress = \"127.0.0.1:{listen}\"\n"
    );
    let node = Node::start(NodeConfig::parse(&text, dir.path()).unwrap()).await.unwrap().0;
    let dial =
        async |port: u16| Endpoint::from_shared(format!("http://127.0.0.1:{port}")).unwrap().connect().await;
    let channel = dial(directory).await.unwrap();

    let consistency = v1::Consistency::Linearizable.into();
    let list = v1::ListGroupsRequest { consistency };
    wait_for("an answer", Duration::from_secs(20), async || {
        Ok(DirectoryClient::new(channel.clone()).list_groups(list).await?)
    })
    .await
    .unwrap();
    let asked = v1::ClusterStatusRequest {};
    let refused = AdminClient::new(channel).cluster_status(asked).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unimplemented);
    AdminClient::new(dial(listen).await.unwrap()).cluster_status(asked).await.unwrap();
    node.run_until(Box::pin(async {})).await.unwrap();
}
