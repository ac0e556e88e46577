//! A gate at a limit serves the clients that it has, and `status` says that it takes no others.

use super::*;
use primacy_testbed::ports;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

const FINDING: &str = "New clients cannot use the gate";

#[tokio::test(flavor = "multi_thread")]
async fn a_gate_with_too_many_clients_or_open_files_is_named_while_that_lasts() {
    let d = harness::start_with_placed_leader(with_gates()).await;
    let (node, small) = (d.cluster.node(3).unwrap(), format!("127.0.0.1:{}", ports::free().unwrap()));
    reload(node, |text| {
        format!("{text}\n[[gate]]\ngroup = \"{GROUP}\"\nlisten = \"{small}\"\nconnections_max = 1\n")
    });
    let only_client = writer(&small).await;
    status_says(&d, "it has connections_max clients", true).await;
    drop(only_client);
    status_says(&d, FINDING, false).await;

    let mut client = writer(node.gate(GROUP).unwrap()).await;
    let pid = Pid::from_raw(node.process().pid().cast_signed());
    let no_more_files = Rlimit { current: Some(3), ..getrlimit(Resource::Nofile) };
    let usual = prlimit(pid, Resource::Nofile, no_more_files).unwrap();
    status_says(&d, "n3 has reached its limit of open files", true).await;
    assert_eq!(ask(&mut client, "SET k v").await.unwrap(), "+OK\r\n");
    prlimit(pid, Resource::Nofile, usual).unwrap();
    status_says(&d, FINDING, false).await;
}
