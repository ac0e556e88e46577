//! Clients that are led to a member which is no longer the primary.

use super::{ask, deployment};
use crate::harness::{self, GROUP, PATIENCE};
use anyhow::{Result, ensure};
use primacy_testbed::{Haproxy, RedisAddress, Tool, wait_for};
use redis::aio::MultiplexedConnection;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

async fn connect(address: &str) -> MultiplexedConnection {
    RedisAddress::new(address).connect().await.unwrap()
}

/// Sends the commands in one write.
async fn send(connection: &MultiplexedConnection, commands: &str) -> redis::RedisResult<()> {
    let mut pipe = redis::pipe();
    for command in commands.split("; ") {
        pipe.add_command(redis::Cmd::new()).arg(command.split(' ').collect::<Vec<_>>());
    }
    pipe.exec_async(&mut connection.clone()).await
}

/// Repeats the commands, which a standby refuses, until the connection is closed.
async fn is_closed(connection: MultiplexedConnection, commands: &str) {
    wait_for(commands, PATIENCE, async || {
        let error = send(&connection, commands).await.unwrap_err();
        ensure!(error.is_io_error(), "{error}");
        Ok(())
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_former_primary_closes_the_connections_of_writers_however_late_and_keeps_those_of_readers() {
    Tool::Haproxy.require();
    let d = deployment(|_| {}).await;
    let old = d.group.member("east-a").unwrap().address();
    // A load balancer that never notices the change.
    let haproxy = Haproxy::start(old).await.unwrap();
    let early = connect(haproxy.address()).await;
    harness::ok(&d, "switchover features").await;
    wait_for("the old primary to close its connections", PATIENCE, async || {
        ensure!(send(&early, "PING").await.is_err(), "it is open");
        Ok(())
    })
    .await
    .unwrap();
    harness::at_rest(&d).await;

    let reader = connect(old).await;
    send(&reader, "GET a").await.unwrap();
    for commands in ["SET a 1", "MULTI; INCR a; EXEC", "EVAL redis.call('DEL','a') 0", "BLPOP a 1"] {
        is_closed(connect(haproxy.address()).await, commands).await;
        send(&reader, "GET a").await.unwrap();
    }
    // The last command of this client never shows the write.
    is_closed(connect(haproxy.address()).await, "SET a 1; GET a").await;
}

/// All that comes back until the other side closes, which it does after `QUIT`.
async fn until_closed(stream: &mut TcpStream, requests: &str) -> Result<String> {
    let mut answer = String::new();
    stream.write_all(requests.as_bytes()).await?;
    timeout(PATIENCE, stream.read_to_string(&mut answer)).await??;
    Ok(answer)
}

#[tokio::test(flavor = "multi_thread")]
async fn no_gate_passes_on_a_redirect_of_valkey() {
    const CAPA: &str = "CLIENT CAPA redirect\r\n";
    let program = Tool::Valkey.require();
    let mut d = deployment(|options| {
        (options.member_program, options.cluster.gates) = (Some(program), vec![GROUP.to_owned()]);
    })
    .await;
    let gate = &d.cluster.node(2).unwrap().gate(GROUP).unwrap().to_owned();
    let value = "-REDIRECT 10.0.0.1:6379\r\n".repeat(20_000);
    wait_for("the gate", PATIENCE, async || {
        let mut connection = RedisAddress::new(gate).connect().await?;
        let (read,): (String,) =
            redis::pipe().set("a", &value).ignore().get("a").query_async(&mut connection).await?;
        assert!(read == value, "the value has changed");
        Ok(())
    })
    .await
    .unwrap();
    let mut blocked = TcpStream::connect(gate).await.unwrap();
    blocked.write_all(format!("{CAPA}BLPOP jobs 0\r\n").as_bytes()).await.unwrap();
    blocked.read_exact(&mut [0; 5]).await.unwrap();

    // Valkey redirects a blocked client when it becomes a replica. The gate moves that client.
    harness::ok(&d, "switchover features --to north-a").await;
    ask::<u64>(gate, "RPUSH jobs x").await.unwrap();
    let said = until_closed(&mut blocked, "QUIT\r\n").await.unwrap();
    assert_eq!(said, "*2\r\n$4\r\njobs\r\n$1\r\nx\r\n+OK\r\n");

    // A gate that needs no lease goes on leading to a primary that has restarted as a replica.
    let file = d.groups_toml().unwrap();
    let text =
        std::fs::read_to_string(&file).unwrap().replace("[[redis]]\n", "[[redis]]\ndurability = \"async\"\n");
    std::fs::write(&file, text).unwrap();
    harness::at_rest(&d).await;
    harness::ok(&d, &format!("apply -f {}", file.display())).await;
    harness::ok(&d, "pause features").await;
    d.group.member_mut("north-a").unwrap().restart().await.unwrap();
    let requests = format!("{CAPA}SET a 1\r\nQUIT\r\n");
    let mut direct = TcpStream::connect(d.group.member("north-a").unwrap().address()).await.unwrap();
    assert!(until_closed(&mut direct, &requests).await.unwrap().contains("-REDIRECT"));
    // The gate may try again on a new connection, which it has not told about redirects.
    let refused = "+OK\r\n-READONLY You can't write against a read only replica.\r\n+OK\r\n";
    wait_for("the gate to lead to the replica", PATIENCE, async || ask::<()>(gate, "PING").await)
        .await
        .unwrap();
    let mut through = TcpStream::connect(gate).await.unwrap();
    let said = until_closed(&mut through, &requests).await.unwrap();
    assert!(["+OK\r\n", refused].contains(&said.as_str()), "{said:?}");
}
