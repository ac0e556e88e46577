//! A client that takes commands as text, and shows replies as text.

use primacy_resp::{Decoder, Limits, Protocol, Value, command};
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// A limit for steps that take milliseconds unless something is broken.
pub(crate) const SOON: Duration = Duration::from_secs(20);
pub(crate) const CLOSED: &str = "(closed)";
const LIMITS: Limits = Limits { protocol: Protocol::Resp3, ..Limits::REPLIES };

pub(crate) struct Client {
    pub(crate) stream: BufReader<TcpStream>,
    decoder: Decoder,
}

/// Commands are separated by `; `, and words by spaces. `~` is a space inside a word.
pub(crate) fn encode(commands: &str) -> Vec<u8> {
    let words = |text: &str| text.split(' ').map(|word| word.replace('~', " ")).collect::<Vec<_>>();
    commands.split("; ").flat_map(|text| command(&words(text))).collect()
}

impl Client {
    pub(crate) async fn connect(address: &str) -> Client {
        let stream = TcpStream::connect(address).await.unwrap();
        stream.set_nodelay(true).unwrap();
        Client { stream: BufReader::new(stream), decoder: Decoder::new(&LIMITS) }
    }

    /// Sends the commands in one write.
    pub(crate) async fn send(&mut self, commands: &str) {
        // A closed connection shows in the reply.
        let _ = self.stream.write_all(&encode(commands)).await;
    }

    /// Sends the commands and the end in one packet, however busy the machine is.
    pub(crate) async fn send_and_close(&mut self, commands: &str) {
        rustix::net::sockopt::set_tcp_cork(self.stream.get_ref(), true).unwrap();
        self.send(commands).await;
        self.stream.shutdown().await.unwrap();
    }

    pub(crate) async fn ask(&mut self, commands: &str) -> String {
        self.send(commands).await;
        self.replies(commands.split("; ").count()).await
    }

    pub(crate) async fn replies(&mut self, count: usize) -> String {
        let mut replies = Vec::new();
        for _ in 0..count {
            replies.push(self.reply().await);
        }
        replies.join("; ")
    }

    pub(crate) async fn reply(&mut self) -> String {
        tokio::time::timeout(SOON, self.next()).await.expect("waited in vain for a reply")
    }

    /// Whether nothing arrives for a time in which a wrong gate would answer many times.
    pub(crate) async fn is_silent(&mut self) -> bool {
        tokio::time::timeout(Duration::from_millis(100), self.stream.fill_buf()).await.is_err()
    }

    async fn next(&mut self) -> String {
        while self.stream.fill_buf().await.is_ok_and(|read| !read.is_empty()) {
            let mut rest = self.stream.buffer();
            let reply = self.decoder.value(&mut rest).unwrap();
            let used = self.stream.buffer().len() - rest.len();
            self.stream.consume(used);
            if let Some(reply) = reply {
                return show(&reply);
            }
        }
        CLOSED.to_owned()
    }
}

fn show(value: &Value) -> String {
    match value {
        Value::Status(text) | Value::Bulk(text) => String::from_utf8_lossy(text).into_owned(),
        Value::Error(text) if text.starts_with(b"MOVED ") || text.starts_with(b"ASK ") => {
            format!("-{}", String::from_utf8_lossy(text))
        }
        Value::Error(text) => format!("-{}", String::from_utf8_lossy(text).split(' ').next().unwrap()),
        Value::Number(number) => number.to_string(),
        Value::Nil | Value::NilArray => "nil".to_owned(),
        Value::Array(items) | Value::Push(items) => {
            format!("[{}]", items.iter().map(show).collect::<Vec<_>>().join(" "))
        }
        Value::Map(_) => "(map)".to_owned(),
    }
}

pub(crate) async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !holds().await {
        assert!(began.elapsed() < SOON, "waited in vain for {what}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}
