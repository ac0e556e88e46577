//! Light servers: many in one process, which is this program with a hidden option. They speak the protocol of
//! Redis, and replicate as it does.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use primacy_testbed::{Process, ProcessSpec, wait_for};
use tokio::net::{TcpListener, TcpStream};

const START_DEADLINE: Duration = Duration::from_secs(30);

/// The port and the configuration of a server.
pub(crate) type Server = (u16, String);

/// Starts one process with these servers, and waits until they listen.
pub(crate) async fn start(name: &str, dir: &Path, servers: &[Server]) -> Result<Process> {
    let file = dir.join(format!("{name}.json"));
    std::fs::write(&file, serde_json::to_vec(servers)?)?;
    let process = Process::start(&ProcessSpec {
        name: format!("light servers {name}"),
        program: std::env::current_exe()?,
        args: vec!["--light".into(), file.into()],
        env: vec![("TOKIO_WORKER_THREADS".into(), "1".into())],
        log: dir.join(format!("{name}.log")),
        dir: dir.to_owned(),
    })?;
    let (last, _) = servers.last().context("a process needs a server")?;
    let listens = async || Ok(TcpStream::connect((Ipv4Addr::LOCALHOST, *last)).await.map(drop)?);
    wait_for("the light servers to listen", START_DEADLINE, listens).await?;
    Ok(process)
}

/// Runs the servers of a file that [`start`] has written, until the process is killed.
pub(crate) async fn run(file: &Path) -> Result<()> {
    for (port, conf) in serde_json::from_slice::<Vec<Server>>(&std::fs::read(file)?)? {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
        let listener = listener
            .with_context(|| format!("cannot listen at port {port}; `ulimit -n` must be 12,000 or more"))?;
        tokio::spawn(primacy_cluster_sim::serve_light(listener, conf));
    }
    std::future::pending().await
}
