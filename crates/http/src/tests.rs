#![allow(clippy::unwrap_used)]

use super::*;
use primacy_runtime::{Task, spawn};
use reqwest::Proxy;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket};

/// A server that gives each connection the same answer.
async fn serve(answer: &'static str) -> (String, Task<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let serving = spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            assert_ne!(stream.read(&mut [0; 4096]).await.unwrap(), 0);
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    });
    (address, serving)
}

/// An address that refuses connections while the socket exists.
fn closed_port() -> (String, TcpSocket) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    (socket.local_addr().unwrap().to_string(), socket)
}

async fn get(
    url: String,
    configure: impl FnOnce(ClientBuilder) -> ClientBuilder,
) -> Result<u16, RequestError> {
    Ok(client(RootCertStore::empty(), configure)?.get(url).send().await?.status().as_u16())
}

#[tokio::test]
async fn a_redirect_is_not_followed() {
    let (address, _serving) = serve("HTTP/1.1 307 -\r\nlocation: /elsewhere\r\n\r\n").await;
    let by_name = address.replace("127.0.0.1", "localhost");
    assert_eq!(get(format!("http://{by_name}/"), |client| client).await.unwrap(), 307);
}

#[tokio::test]
async fn an_error_has_its_cause_and_no_path() {
    let (redis, _serving) = serve("-ERR unknown command\r\n").await;
    let (closed, _socket) = closed_port();
    for (server, cause, words) in [
        (format!("http://{closed}"), Cause::Refused, "Connection refused"),
        (format!("https://{redis}"), Cause::Tls, primacy_tls::explain::NO_TLS),
        (format!("http://{redis}"), Cause::Exchange, "invalid HTTP"),
        (format!("ftp://{redis}"), Cause::Invalid, "scheme"),
    ] {
        let error = get(format!("{server}/sesame"), |client| client).await.unwrap_err();
        assert_eq!(error.cause, cause, "{error}");
        assert!(error.to_string().contains(words) && !error.to_string().contains("sesame"), "{error}");
    }
}

#[tokio::test]
async fn an_error_tells_of_the_proxy_without_its_login() {
    let ((strict, _serving), (closed, _socket)) = (serve("HTTP/1.1 407 -\r\n\r\n").await, closed_port());
    for (address, words) in [
        (&strict, "proxy authorization required".to_owned()),
        (&closed, format!("the proxy {closed}: Connection refused")),
    ] {
        let proxy = Proxy::all(format!("http://ops:sesame@{address}")).unwrap();
        let error =
            get("https://localhost:1/sesame".to_owned(), |client| client.proxy(proxy)).await.unwrap_err();
        assert!(error.to_string().contains(&words) && !error.to_string().contains("sesame"), "{error}");
    }
}
