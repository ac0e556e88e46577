//! A connection that speaks RESP.
//!
//! A library would hide which replies of a pipeline arrived before the connection ended, and when.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use crate::history::encode;

/// Longer than a gate lets a request wait for a primary, and longer than any fault.
const PATIENCE: Duration = Duration::from_secs(20);
/// The kernel would let the buffer grow until it hides a slow client from the gate.
const RECEIVE_BUFFER_BYTES: u32 = 64 << 10;

pub(super) struct Connection(BufReader<TcpStream>);

impl Connection {
    pub(super) async fn open(address: &str) -> Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
        let stream = timeout(PATIENCE, socket.connect(address.parse()?)).await??;
        stream.set_nodelay(true)?;
        Ok(Self(BufReader::new(stream)))
    }

    pub(super) async fn send(&mut self, commands: &str) -> Result<()> {
        Ok(timeout(PATIENCE, self.0.write_all(commands.as_bytes())).await??)
    }

    /// Sends one command, and returns its reply.
    pub(super) async fn ask(&mut self, words: &[&str]) -> Result<Vec<String>> {
        self.send(&encode(words)).await?;
        self.receive().await
    }

    /// Waits without a time limit for a reply to begin, or for the connection to end. It may be cancelled.
    pub(super) async fn readable(&mut self) -> Result<()> {
        Ok(self.0.fill_buf().await.map(drop)?)
    }

    /// The strings of the next reply, without its arrays. Any other value keeps its type, as in `-ERR`.
    pub(super) async fn receive(&mut self) -> Result<Vec<String>> {
        let (mut words, mut missing) = (Vec::new(), 1_usize);
        while missing > 0 {
            missing -= 1;
            let line = self.line().await?;
            match line.split_at_checked(1).map(|(kind, rest)| (kind, rest.parse::<usize>())) {
                Some(("*", Ok(length))) => missing += length,
                Some(("$", Ok(length))) => words.push(self.bulk(length).await?),
                Some(_) => words.push(line),
                None => bail!("an empty line is no reply"),
            }
        }
        Ok(words)
    }

    async fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        timeout(PATIENCE, self.0.read_line(&mut line)).await??;
        ensure!(line.ends_with("\r\n"), "the connection was closed");
        line.truncate(line.len() - 2);
        Ok(line)
    }

    async fn bulk(&mut self, length: usize) -> Result<String> {
        let mut bytes = vec![0; length + 2];
        timeout(PATIENCE, self.0.read_exact(&mut bytes)).await??;
        bytes.truncate(length);
        Ok(String::from_utf8(bytes)?)
    }
}
