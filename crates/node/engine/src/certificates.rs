//! Takes up renewed certificates while the node runs, and reports handshakes that fail.
//!
//! A node remembers each revocation. So an older list, or that of another authority, lets no certificate back in.

use crate::observe::Neighbours;
use crate::site::SiteServices;
use futures::future::BoxFuture;
use metrics::{counter, gauge};
use parking_lot::Mutex;
use primacy_config::{NodeConfig, TlsSection};
use primacy_core::Moment;
use primacy_redis::Server;
use primacy_rules::report::assess::NodeFacts;
use primacy_runtime::{Stream, blocking, now, sleep, wall};
use primacy_tls::{Pems, Revocations, Tls};
use ring::digest::{SHA256, digest};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};
use tokio_rustls::TlsAcceptor;

const READ_EVERY: Duration = Duration::from_secs(1);
const RENEW_EVERY: Duration = Duration::from_secs(5);
/// Any caller can cause a failed handshake, and must not be able to fill the log.
const LOGGED_EVERY: Duration = Duration::from_secs(1);

/// The file in the data directory with every revocation that this node has seen.
const REVOKED_FILE: &str = "revoked";

/// Reads the files of `[tls]` regularly. Files that cannot be used leave the ones before in use. The first time is
/// before this function returns, so that the node serves no certificate that it knows as revoked.
pub(crate) fn follow(config: &NodeConfig, neighbours: Arc<Neighbours>) -> impl Future<Output = ()> + use<> {
    gauge!("primacy_cluster_open").set(f64::from(u8::from(!config.is_closed())));
    let revoked_file = config.node.data_dir.join(REVOKED_FILE);
    let mut files =
        config.tls.clone().map(|tls| FollowedFiles { tls, revoked_file, neighbours, in_use: None }.read());
    async move {
        while let Some(present) = files {
            sleep(READ_EVERY).await;
            files = blocking(move || present.read()).await.ok();
        }
    }
}

struct FollowedFiles {
    tls: TlsSection,
    revoked_file: PathBuf,
    neighbours: Arc<Neighbours>,
    /// The files, and the text of the remembered revocations.
    in_use: Option<(Pems, String)>,
}

impl FollowedFiles {
    fn read(mut self) -> FollowedFiles {
        let problem = self.take_up().err();
        if self.neighbours.note_tls_problem(problem.clone())
            && let Some(problem) = problem
        {
            tracing::warn!("the certificates from before stay in use: {problem}");
        }
        gauge!("primacy_certificate_left_seconds")
            .set(self.tls.present.ends_at().since(wall()).as_secs_f64());
        self
    }

    fn take_up(&mut self) -> Result<(), String> {
        let (tls, of_key) = (&self.tls, |problem| format!("tls.{problem}"));
        let pems = tls.files.read().map_err(of_key)?;
        // A disk that fails must not keep a new revocation or a renewed certificate from being used.
        let (remembered, mut problem) = match fs::read_to_string(&self.revoked_file) {
            Ok(text) => (text, None),
            Err(error) if error.kind() == io::ErrorKind::NotFound => (String::new(), None),
            Err(error) => (self.in_use.as_ref().map_or_default(|(_, text)| text.clone()), Some(error)),
        };
        if self.in_use.as_ref().is_some_and(|in_use| (&in_use.0, &in_use.1) == (&pems, &remembered)) {
            return Ok(());
        }
        let next = Tls::remembering(&pems, Revocations::from_text(&remembered), wall()).map_err(of_key)?;
        next.check_node(tls.node, &tls.names, wall()).map_err(of_key)?;
        tls.present.replace(&next);
        tracing::info!(ends_at = %next.ends_at(), "the certificates are in use");
        let mut text = next.revocations_text();
        self.neighbours.note_revoked_certificates(lowest_hashes(&text));
        if problem.is_none() && text != remembered {
            problem = replace(&self.revoked_file, &text).err();
        }
        if problem.is_some() {
            text = remembered;
        }
        let file = self.revoked_file.display();
        let problem = problem
            .map(|error| format!("{file} cannot be used, so only crl_file revokes certificates: {error}"));
        self.neighbours.note_file_problem(REVOKED_FILE, problem);
        self.in_use = Some((pems, text));
        Ok(())
    }
}

/// What the nodes compare of their revocations.
fn lowest_hashes(revocations: &str) -> Vec<u32> {
    let hash =
        |line: &str| digest(&SHA256, line.as_bytes()).as_ref().first_chunk().copied().map(u32::from_be_bytes);
    let hashes: BTreeSet<u32> = revocations.lines().filter_map(hash).collect();
    hashes.into_iter().take(NodeFacts::REVOKED_MAX).collect()
}

fn replace(file: &Path, text: &str) -> io::Result<()> {
    let draft = file.with_extension("new");
    fs::write(&draft, text)?;
    fs::File::open(&draft)?.sync_all()?;
    fs::rename(draft, file)
}

/// A Redis server reads its certificate only when it is told to. So after each reload this tells those at this site that
/// share the file with the node. Runs until it is dropped.
pub(crate) async fn renew_at_servers(services: Arc<SiteServices>) {
    let mut renewed: Option<Arc<NodeConfig>> = None;
    loop {
        sleep(RENEW_EVERY).await;
        let config = services.latest();
        if renewed.as_ref().is_some_and(|renewed| Arc::ptr_eq(renewed, &config)) {
            continue;
        }
        let mut servers = Vec::new();
        services.consensus.read(|state| {
            for spec in state.groups.values().map(|group| &group.spec).filter(|spec| spec.is_redis()) {
                let file =
                    config.redis.of(&spec.name).tls.as_ref().and_then(|tls| Some(&tls.files.own.as_ref()?.0));
                for member in spec.members.iter().filter(|member| member.site == config.node.site) {
                    servers.extend(file.map(|file| (spec.name.clone(), member.clone(), file.clone())));
                }
            }
        });
        renewed = Some(config);
        for (group, member, file) in servers {
            let server = Server::new(&services.links, &group, &member.name, &member.address);
            if let Err(error) = server.read_certificate_again(&file).await {
                tracing::warn!(%group, member = %member.name, %error, "the server has not read its certificate again");
                renewed = None;
            }
        }
    }
}

/// The certificate of `[sentinel]` in the last node.toml. It identifies no client.
pub struct PortCertificate {
    services: Arc<SiteServices>,
    at_start: Arc<rustls::ServerConfig>,
}

impl PortCertificate {
    /// None if that port has the certificate of the node.
    pub fn for_sentinel_port(services: &Arc<SiteServices>) -> Option<PortCertificate> {
        let at_start = services.config.sentinel.as_ref()?.own_tls.clone()?;
        Some(PortCertificate { services: services.clone(), at_start })
    }

    /// The handshake with a client.
    pub fn accept(&self, stream: impl Stream + 'static) -> BoxFuture<'static, io::Result<Box<dyn Stream>>> {
        let latest = self.services.latest().sentinel.as_ref().and_then(|section| section.own_tls.clone());
        let handshake = TlsAcceptor::from(latest.unwrap_or_else(|| self.at_start.clone())).accept(stream);
        Box::pin(async move { Ok(Box::new(handshake.await?) as Box<dyn Stream>) })
    }
}

/// Counts a failed handshake, and logs some.
pub fn note_failed_handshake(port: &'static str, peer: &dyn Display, error: &dyn Display) {
    static LOGGED_AT: Mutex<Option<Moment>> = Mutex::new(None);
    counter!("primacy_handshakes_failed_total", "port" => port).increment(1);
    let mut logged_at = LOGGED_AT.lock();
    if logged_at.is_none_or(|at| now().since(at) >= LOGGED_EVERY) {
        *logged_at = Some(now());
        tracing::warn!(port, %peer, "a TLS handshake has failed: {error}");
    }
}
