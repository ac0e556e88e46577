//! A bucket with object lock in MinIO, and the ways to log in.

use crate::history::{Recording, in_store, ms, restore_at};
use anyhow::ensure;
use futures::{StreamExt, stream};
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::HttpRequestBody;
use primacy_backup_store::{Backup, Error, Pruning, Result, Store, Versions};
use primacy_runtime::{Task, spawn, wall};
use primacy_testbed::{
    Process, ProcessSpec, Workdir, minio_server, on_loopback, ports, report_missing, wait_for,
};
use primacy_tls::issue::Authority;
use primacy_tls::pem;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

const USER: &str = "tester";
const SECRET: &str = "secret-of-the-test";
const PREFIX: &str = "/vault/env=test/features";
const LOCK: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
                    <Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";

struct Minio {
    process: Process,
    address: String,
    dir: Workdir,
}

impl Minio {
    async fn start() -> Option<Minio> {
        let Some(program) = minio_server() else {
            report_missing("MinIO", "run scripts/setup");
            return None;
        };
        let (dir, address) = (Workdir::create().unwrap(), format!("127.0.0.1:{}", ports::free().unwrap()));
        let env = [
            ("ROOT_USER", USER),
            ("ROOT_PASSWORD", SECRET),
            ("UPDATE", "off"),
            ("BROWSER", "off"),
            ("CALLHOME_ENABLE", "off"),
        ];
        let spec = ProcessSpec {
            name: "minio".into(),
            program,
            args: ["server", "--quiet", "--certs-dir", "certs", "--address", &address, "data"]
                .map(Into::into)
                .into(),
            env: env.map(|(name, value)| (format!("MINIO_{name}"), value.to_owned())).into(),
            dir: dir.path().into(),
            log: dir.path().join("minio.log"),
        };
        let minio = Minio { process: Process::start(&spec).unwrap(), address, dir };
        wait_for("a bucket", Duration::from_mins(2), || minio.request("PUT", "/vault", "")).await.unwrap();
        minio.request("PUT", "/vault?object-lock=", LOCK).await.unwrap();
        Some(minio)
    }

    /// What another client of the bucket does.
    async fn request(&self, method: &str, target: &str, body: &str) -> anyhow::Result<()> {
        let target = target.replace("env=", "env%3D");
        let request =
            hyper::Request::builder().method(method).uri(format!("http://{}{target}", self.address));
        let request =
            request.header("x-amz-bucket-object-lock-enabled", "true").header("content-length", body.len());
        let mut request = request.body(HttpRequestBody::from(body.to_owned()))?;
        let credential = AwsCredential { key_id: USER.into(), secret_key: SECRET.into(), token: None };
        AwsAuthorizer::new(&credential, "s3", "us-east-1").try_authorize(&mut request, None)?;
        request.headers_mut().insert("host", self.address.parse()?);
        *request.uri_mut() = target.parse()?;
        let stream = hyper_util::rt::TokioIo::new(TcpStream::connect(on_loopback(&self.address)).await?);
        let (mut sender, driver) = hyper::client::conn::http1::handshake(stream).await?;
        let _driver = spawn(driver);
        let status = sender.send_request(request).await?.status();
        ensure!(status.is_success(), "{method} {target}: {status}");
        Ok(())
    }

    fn login(&self, secret: &str) -> String {
        format!(
            "endpoint = 'http://{}'\naccess_key_id = '{USER}'\nsecret_access_key = '{secret}'\n",
            self.address
        )
    }

    /// A port with TLS in front of the server. Its authority is in `ca.crt`.
    async fn behind_tls(&self) -> (String, Task<()>) {
        let day = Duration::from_hours(24);
        let ca = Authority::create(wall(), day).unwrap();
        let own = Authority::open(&ca.certificate, &ca.key)
            .unwrap()
            .issue("s3", &["127.0.0.1".into()], wall(), day / 2)
            .unwrap();
        std::fs::write(self.dir.path().join("ca.crt"), ca.certificate).unwrap();
        let (chain, key) =
            (pem::certificates("", own.certificate.as_bytes()), pem::private_key(own.key.as_bytes()));
        let config = rustls::ServerConfig::builder()
            .with_no_client_auth()
            .with_single_cert(chain.unwrap(), key.unwrap());
        let (acceptor, server) =
            (tokio_rustls::TlsAcceptor::from(Arc::new(config.unwrap())), self.address.clone());
        serve(move |client| {
            let (accepted, server) = (acceptor.accept(client), TcpStream::connect(server.clone()));
            async { tokio::io::copy_bidirectional(&mut accepted.await?, &mut server.await?).await.map(drop) }
        })
        .await
    }
}

async fn serve<F>(answer: impl Fn(TcpStream) -> F + Send + 'static) -> (String, Task<()>)
where
    F: Future<Output = std::io::Result<()>> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let task = spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            spawn(answer(client)).detach();
        }
    });
    (address, task)
}

/// Answers the first line of each request with a status and a body.
async fn serve_http(answer: fn(&str) -> (u16, &'static str)) -> (String, Task<()>) {
    serve(move |client| async move {
        let mut lines = BufReader::new(client).lines();
        let (status, body) = answer(&lines.next_line().await?.unwrap_or_default());
        while lines.next_line().await?.is_some_and(|line| !line.is_empty()) {}
        let head =
            format!("HTTP/1.1 {status} -\r\nconnection: close\r\ncontent-length: {}\r\n\r\n", body.len());
        lines.into_inner().write_all((head + body).as_bytes()).await
    })
    .await
}

fn open(dir: &Workdir, credentials: &str, versions: Versions) -> Result<Backup> {
    let file = dir.path().join("s3.toml");
    std::fs::write(&file, credentials).unwrap();
    Ok(in_store(Store::open(&"s3://vault/env=test/".parse()?, Some(&file), versions)?, "a"))
}

#[tokio::test]
async fn a_locked_bucket_takes_a_backup_and_gives_back_what_was_hidden() {
    let Some(minio) = Minio::start().await else { return };
    let backup = open(&minio.dir, &minio.login("outdated"), Versions::Current).unwrap();
    let said = backup.catalogue().await.unwrap_err().to_string();
    assert!(said.contains("SignatureDoesNotMatch") && !said.contains("outdated"), "{said}");
    // This renews the file under the open store.
    let hidden = open(&minio.dir, &minio.login(SECRET), Versions::Hidden).unwrap();
    let (id, same_id) = tokio::try_join!(backup.store_id(), backup.store_id()).unwrap();
    assert_eq!(id, same_id);

    let mut chain = Recording::start(&backup).await;
    chain.write(&[(10, "SET a 1")]).await;
    let early = chain.data.clone();
    let large: String = (0..150_000).map(|_| primacy_runtime::random_u64().to_string()).collect();
    chain.write(&[(20, &format!("SET a {large}"))]).await;
    let base = chain.base(25).await;
    let last = chain.write(&[(30, "SET a 3")]).await;
    let pruned = backup.prune(Duration::from_secs(1), ms(9_000), Pruning::Delete).await.unwrap();
    assert_eq!((pruned.bases, pruned.segments), (1, 2));
    assert!(matches!(restore_at(&backup, 10).await, Err(Error::Unreachable { .. })));

    let (front, _front) = minio.behind_tls().await;
    let over_tls =
        minio.login(SECRET).replace(&format!("http://{}", minio.address), &format!("https://{front}"));
    let untrusted = open(&minio.dir, &over_tls, Versions::Current).unwrap().catalogue().await.unwrap_err();
    assert!(untrusted.to_string().contains("certificate"), "{untrusted}");
    let trusted = open(&minio.dir, &(over_tls + "ca_file = 'ca.crt'"), Versions::Current).unwrap();
    assert!(restore_at(&trusted, 30).await.unwrap() == chain.data);

    minio.request("PUT", &format!("{PREFIX}/{last}"), "overwritten").await.unwrap();
    assert_eq!(restore_at(&backup, 30).await.unwrap_err().object(), Some(last.as_str()));
    minio.request("DELETE", &format!("{PREFIX}/{}", base.name()), "").await.unwrap();
    assert!(matches!(restore_at(&backup, 30).await, Err(Error::Empty { .. })));
    assert_eq!(restore_at(&hidden, 10).await.unwrap(), early);
    assert!(restore_at(&hidden, 30).await.unwrap() == chain.data);
    assert_eq!(hidden.verify(&|_, _| {}).await.unwrap().faults, []);

    minio.process.kill().unwrap();
    assert!(matches!(backup.catalogue().await, Err(Error::Store { .. })));
}

#[tokio::test]
async fn long_hidden_versions_are_listed_over_several_pages() {
    let Some(minio) = Minio::start().await else { return };
    let with = |versions| open(&minio.dir, &minio.login(SECRET), versions).unwrap();
    let (mut chain, mut targets) = (Recording::start(&with(Versions::Current)).await, vec![]);
    for at in 2..=600 {
        targets.push(format!("{PREFIX}/{}", chain.write(&[(at, "INCR n")]).await));
    }
    stream::iter(&targets)
        .for_each_concurrent(4, async |target| minio.request("PUT", target, "-").await.unwrap())
        .await;
    assert_eq!(restore_at(&with(Versions::Hidden), 600).await.unwrap(), chain.data);
}

#[tokio::test]
async fn a_metadata_service_is_asked_only_for_a_role_and_no_secret_is_shown() {
    let (address, _server) = serve_http(|request| match request.split(' ').nth(1).unwrap_or_default() {
        "/latest/api/token" | "/latest/meta-data/iam/security-credentials/" => (200, "role"),
        "/latest/meta-data/iam/security-credentials/role" => {
            (200, r#"{"AccessKeyId":"a","SecretAccessKey":"b","Token":"hunter2","Expiration":"2099-01-01T00:00:00Z"}"#)
        }
        _ => (403, "<Error><Code>ExpiredToken</Code><Token-0>hunter2</Token-0></Error>"),
    })
    .await;
    let dir = Workdir::create().unwrap();
    let file = format!("endpoint = 'http://{address}'\nmetadata_endpoint = 'http://{address}'\n");
    let with = |lines: &str| open(&dir, &format!("{file}{lines}"), Versions::Current);
    for (lines, expected) in [
        ("", "or a role"),
        ("secret_access_key = 'hunter2'", "or a role"),
        ("secret_access_key = hunter2", "line 3"),
        ("role = 'instance'\naccess_key_id = 'a'", "both"),
    ] {
        let said = with(lines).unwrap_err().to_string();
        assert!(said.contains(expected) && !said.contains("hunter2"), "{said}");
    }
    let said = with("role = 'instance'").unwrap().catalogue().await.unwrap_err().to_string();
    assert!(said.contains("ExpiredToken") && !said.contains("hunter2"), "{said}");
}
