//! A client of Redis that sends and reads in separate steps.

use primacy_resp::{Decoder, Limits, Value, command};
use std::io;
use std::net::SocketAddr;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

pub struct Resp {
    stream: BufReader<TcpStream>,
    decoder: Decoder,
}

impl Resp {
    pub async fn connect(address: SocketAddr) -> io::Result<Resp> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Resp { stream: BufReader::new(stream), decoder: Decoder::new(&Limits::REPLIES) })
    }

    pub async fn send(&mut self, words: &[&str]) -> io::Result<()> {
        self.stream.write_all(&command(words)).await
    }

    pub async fn call(&mut self, words: &[&str]) -> io::Result<Value> {
        self.send(words).await?;
        self.reply().await
    }

    pub async fn reply(&mut self) -> io::Result<Value> {
        while !self.stream.fill_buf().await?.is_empty() {
            let mut rest = self.stream.buffer();
            let reply = self.decoder.value(&mut rest).map_err(io::Error::other)?;
            let used = self.stream.buffer().len() - rest.len();
            self.stream.consume(used);
            if let Some(reply) = reply {
                return Ok(reply);
            }
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}
