mod files;

pub(super) use files::{create, foresee_write, keep_copy, unwritten, write};

use super::dry_run::{self, DryRun};
use super::init::hosts::SERVER_TLS_DIRECTORY;
use super::{invalid_file, now_us};
use crate::args::duration;
use crate::exit::Failure;
use crate::screen::Screen;
use crate::show::Stamp;
use crate::show::access::CertificateReport;
use clap::{Args, Subcommand};
use files::{REPLACED, check_place, replace};
use primacy_config::NodeConfig;
use primacy_core::{Address, Identity, WallTime};
use primacy_tls::issue::{Authority, IssueError, IssuedCertificate};
use primacy_tls::{Certificate, Revocations, Unusable, pem};
use std::collections::BTreeSet;
use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Creates and revokes the certificates of nodes, Redis servers and clients
///
/// These commands work on files alone. Keep ca.key away from the nodes: it can create any identity. To renew a
/// certificate, create it again. A node takes up its new files within a second.
#[derive(Debug, Subcommand)]
#[command(after_long_help = "Examples:
  primacy cert create-ca
  primacy cert create-node -c east/node.toml
  primacy cert create-server 10.0.0.1
  primacy cert create-client alice
  primacy cert revoke certs/client-alice.crt")]
pub(crate) enum CertCommand {
    CreateCa(CreateCaArgs),
    CreateNode(CreateNodeArgs),
    CreateServer(CreateServerArgs),
    CreateClient(CreateClientArgs),
    Revoke(RevokeArgs),
}

#[derive(Debug, Args)]
struct Place {
    /// The directory of the authority and the new files
    #[arg(long, value_name = "DIR", default_value = "certs")]
    dir: PathBuf,

    #[command(flatten)]
    dry_run: DryRun,
}

/// Creates an authority: ca.crt, ca.key, and the empty list of revoked certificates ca.crl
#[derive(Debug, Args)]
pub(crate) struct CreateCaArgs {
    #[command(flatten)]
    place: Place,

    /// How long it is valid
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "10y")]
    valid: Duration,
}

/// Creates node-ID.crt and node-ID.key, with the names from a node.toml
#[derive(Debug, Args)]
pub(crate) struct CreateNodeArgs {
    /// The node's configuration
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,

    /// Further names or addresses by which clients reach the node
    #[arg(long, value_name = "HOST,...", value_delimiter = ',')]
    host: Vec<String>,

    #[command(flatten)]
    place: Place,

    /// How long it is valid
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "10y")]
    valid: Duration,
}

/// Creates server-HOST.crt and server-HOST.key for the Redis servers of a host
#[derive(Debug, Args)]
pub(crate) struct CreateServerArgs {
    /// The host, as the addresses in groups.toml have it
    #[arg(value_name = "HOST", value_parser = super::init::host)]
    host: Address,

    #[command(flatten)]
    place: Place,

    /// How long it is valid
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "10y")]
    valid: Duration,
}

/// Creates client-NAME.crt and client-NAME.key for a person or a program
#[derive(Debug, Args)]
pub(crate) struct CreateClientArgs {
    /// The identity, which `primacy access grant` gives a role
    #[arg(value_name = "NAME")]
    name: Identity,

    #[command(flatten)]
    place: Place,

    /// How long it is valid
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "1y")]
    valid: Duration,
}

/// Adds a certificate to ca.crl
#[derive(Debug, Args)]
pub(crate) struct RevokeArgs {
    /// The certificate
    #[arg(value_name = "FILE")]
    file: PathBuf,

    #[command(flatten)]
    place: Place,
}

pub(crate) fn run(command: CertCommand, screen: Screen) -> Result<(), Failure> {
    let now = WallTime(now_us());
    let (dry_run, (report, next)) = match command {
        CertCommand::CreateCa(args) => (args.place.dry_run, create_ca(&args, now)?),
        CertCommand::CreateNode(args) => (args.place.dry_run, create_node(args, now)?),
        CertCommand::CreateServer(args) => (args.place.dry_run, create_server(&args, now)?),
        CertCommand::CreateClient(args) => (args.place.dry_run, create_client(&args, now)?),
        CertCommand::Revoke(args) => (args.place.dry_run, revoke(&args, now)?),
    };
    if dry_run.is_set {
        let verb = |file: &str| if Path::new(file).exists() { "replace" } else { "write" };
        let files = report.files.iter().map(|file| format!("would {} {file}", verb(file)));
        return dry_run::show(files.chain(report.details()).collect(), screen);
    }
    if screen.json() {
        return Ok(screen.object(&report)?);
    }
    Ok(screen.line(&format!("{}\n{next}", report.text()))?)
}

/// What was written, and what to do next.
type CertResult = Result<(CertificateReport, String), Failure>;

fn create_ca(args: &CreateCaArgs, now: WallTime) -> CertResult {
    let dir = &args.place.dir;
    let _lock = if args.place.dry_run.is_set {
        dry_run::check_creatable(dir).map_err(|e| unwritten(dir, &e))?;
        None
    } else {
        DirBuilder::new().recursive(true).mode(0o755).create(dir).map_err(|e| unwritten(dir, &e))?;
        Some(args.place.lock()?)
    };
    if let Some(file) = ["ca.key", "ca.crt"].map(|name| dir.join(name)).iter().find(|file| file.exists()) {
        let message =
            format!("{} exists, and its certificates would be worthless without it", file.display());
        return Err(Failure::usage(message).remedy("name another directory: --dir"));
    }
    let issued = Authority::create(now, args.valid)?;
    // The list of an earlier authority stays in the file.
    let list = args.place.lists(&Authority::open(&issued.certificate, &issued.key)?, None, now)?;
    let mut report = args.place.save("ca", &issued, vec![], now)?;
    report.files.push(args.place.put(&dir.join("ca.crl"), &list, 0o644)?);
    Ok((report, "Next, for each node: primacy cert create-node -c node.toml".to_owned()))
}

fn create_node(args: CreateNodeArgs, now: WallTime) -> CertResult {
    let (node, names) =
        NodeConfig::load_names(&args.config).map_err(|problems| invalid_file(&args.config, &problems))?;
    let advertised = node.advertise.parse::<Address>().map(|address| address.host).into_iter();
    let listening =
        [Some(node.listen), node.http, node.directory, node.sentinel].into_iter().flatten().map(|at| at.ip());
    let listening = listening.filter(|ip| !ip.is_unspecified()).map(|ip| ip.to_string());
    let (name, mut hosts) = (names.of(node.id), Vec::new());
    let local = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
    for host in [name.clone()].into_iter().chain(advertised).chain(listening).chain(args.host).chain(local) {
        if !hosts.contains(&host) {
            hosts.push(host);
        }
    }
    let stem = format!("node-{}", node.id);
    let issued = args.place.authority()?.issue(&name, &hosts, now, args.valid)?;
    let _lock = args.place.lock()?;
    let next = format!(
        "Copy {stem}.crt, {stem}.key, ca.crt and ca.crl to certs/ beside the node's node.toml.\n\
         Add these lines to node.toml, unless it has them:\n\n[tls]\nca_file   = \"certs/ca.crt\"\n\
         crl_file  = \"certs/ca.crl\"\ncert_file = \"certs/{stem}.crt\"\nkey_file  = \"certs/{stem}.key\"\n\n\
         In a cluster that runs without TLS, begin with mode = \"allow\"."
    );
    Ok((args.place.save(&stem, &issued, hosts, now)?, next))
}

fn create_server(args: &CreateServerArgs, now: WallTime) -> CertResult {
    let (stem, hosts) = (format!("server-{}", args.host.host), with_loopback(&[&args.host.host]));
    let issued = args.place.authority()?.issue(&stem, &hosts, now, args.valid)?;
    let _lock = args.place.lock()?;
    let next = format!(
        "Copy {stem}.crt, {stem}.key and ca.crt to that host, as server.crt, server.key and ca.crt in {SERVER_TLS_DIRECTORY}.\n\
         The server reads them when it starts; deploy/manual/tls.md has the steps."
    );
    Ok((args.place.save(&stem, &issued, hosts, now)?, next))
}

/// These hosts and the names of loopback, each once.
pub(super) fn with_loopback(hosts: &[&str]) -> Vec<String> {
    let all: BTreeSet<&str> = hosts.iter().copied().chain(["localhost", "127.0.0.1", "::1"]).collect();
    all.into_iter().map(str::to_owned).collect()
}

fn create_client(args: &CreateClientArgs, now: WallTime) -> CertResult {
    let Identity::Client(name) = &args.name else {
        return Err(Failure::usage(format!("{} is the name of a token or a node", args.name))
            .remedy("choose another name"));
    };
    let issued = args.place.authority()?.issue(name, &[], now, args.valid)?;
    let _lock = args.place.lock()?;
    let stem = args.place.stem_of_client(name);
    let report = args.place.save(&stem, &issued, vec![name.clone()], now)?;
    let dir = std::path::absolute(&args.place.dir)?;
    let dir = dir.display();
    let next = format!(
        "An admin gives it a role with `primacy access grant`. To use it:\n\nexport PRIMACY_CA_FILE='{dir}/ca.crt'\n\
         export PRIMACY_CERT_FILE='{dir}/{stem}.crt'\nexport PRIMACY_KEY_FILE='{dir}/{stem}.key'"
    );
    Ok((report, next))
}

fn revoke(args: &RevokeArgs, now: WallTime) -> CertResult {
    let (authority, _lock) = (args.place.authority()?, args.place.lock()?);
    let list = args.place.lists(&authority, Some(&args.file), now)?;
    let file = args.place.dir.join("ca.crl");
    let is_new = !file.exists();
    let files = vec![args.place.put(&file, &list, 0o644)?];
    let mut lines = vec![
        "Copy it to crl_file of every node. The nodes then close the connections of that certificate."
            .to_owned(),
        "The roles, tokens and waiting requests of its holder stay: see primacy access list, and primacy approve.".to_owned(),
    ];
    lines.extend(is_new.then(|| {
        "There was no list, so this one has no earlier revocation. Append it to crl_file.".to_owned()
    }));
    let others = args.place.valid_namesakes(&args.file, &list, now);
    lines.extend(
        others.iter().map(|file| format!("{} has the same name, and is still valid.", file.display())),
    );
    Ok((CertificateReport { files, names: vec![], ends_at: None, kept: vec![] }, lines.join("\n")))
}

/// The authority in `dir`.
pub(super) fn authority_in(dir: PathBuf) -> Result<Authority, Failure> {
    Place::at(dir).authority()
}

/// Adds a certificate to the ca.crl in `dir`, with the valid ones of the same name that were created there.
pub(super) fn revoke_with_namesakes(dir: PathBuf, file: PathBuf) -> Result<(), Failure> {
    let (mut args, now) = (RevokeArgs { file, place: Place::at(dir) }, WallTime(now_us()));
    revoke(&args, now)?;
    for file in args.place.valid_namesakes(&args.file, &read(&args.place.dir.join("ca.crl"))?, now) {
        args.file = file;
        revoke(&args, now)?;
    }
    Ok(())
}

impl Place {
    fn at(dir: PathBuf) -> Place {
        Place { dir, dry_run: DryRun::default() }
    }

    /// Writes or replaces a file, unless this is a dry run. Returns its path.
    fn put(&self, file: &Path, text: &str, mode: u32) -> Result<String, Failure> {
        if !self.dry_run.is_set {
            return replace(file, text, mode);
        }
        if self.dir.exists() { check_place(file) } else { Ok(file.display().to_string()) }
    }

    fn authority(&self) -> Result<Authority, Failure> {
        let remedy = "run `primacy cert create-ca` first, or name the directory of the authority: --dir";
        let read = |name| read(&self.dir.join(name)).map_err(|failure| failure.remedy(remedy));
        let opened = Authority::open(&read("ca.crt")?, &read("ca.key")?);
        opened.map_err(|error| {
            naming(error, |key| self.dir.join(if key == "key_file" { "ca.key" } else { "ca.crt" }))
        })
    }

    /// Two commands at once could lose a revocation, or leave a key beside the certificate of another.
    fn lock(&self) -> Result<File, Failure> {
        let dir = File::open(&self.dir).map_err(|error| unwritten(&self.dir, &error))?;
        // Some network file systems have no locks.
        let _ = dir.lock();
        Ok(dir)
    }

    /// The next content of ca.crl.
    fn lists(&self, authority: &Authority, revoked: Option<&Path>, now: WallTime) -> Result<String, Failure> {
        let file = self.dir.join("ca.crl");
        let (before, certificate) =
            (file.exists().then(|| read(&file)).transpose()?, revoked.map(read).transpose()?);
        let lists = authority.revoke(before.as_deref(), certificate.as_deref(), now);
        lists.map_err(|error| {
            naming(error, |key| revoked.filter(|_| key == "cert_file").unwrap_or(&file).to_owned())
        })
    }

    /// Two names can give the same name of a file. The later one gets a number.
    fn stem_of_client(&self, name: &str) -> String {
        let plain =
            format!("client-{}", name.replace(|c: char| !c.is_alphanumeric() && !".@_-".contains(c), "_"));
        let is_taken = |stem: &str| {
            certificate_in(&self.dir.join(format!("{stem}.crt")))
                .is_some_and(|other| other.name.as_deref() != Some(name))
        };
        let (mut stem, mut number) = (plain.clone(), 1);
        while is_taken(&stem) {
            number += 1;
            stem = format!("{plain}-{number}");
        }
        stem
    }

    /// The files with a certificate of the same name as that in `file` that has not ended and is not in `lists`.
    fn valid_namesakes(&self, file: &Path, lists: &str, now: WallTime) -> Vec<PathBuf> {
        let (name, revoked) = (
            certificate_in(file).and_then(|revoked| revoked.name),
            Revocations::from_lists(lists.as_bytes()).unwrap_or_default(),
        );
        let is_valid = |der: &[u8]| {
            Certificate::read(der).is_some_and(|other| other.name == name && other.ends_at > now)
                && !revoked.contains(der)
        };
        let entries =
            [self.dir.clone(), self.dir.join(REPLACED)].into_iter().flat_map(std::fs::read_dir).flatten();
        let files = entries
            .flatten()
            .map(|entry| entry.path())
            .filter(|file| file.extension() == Some("crt".as_ref()));
        let mut files: Vec<PathBuf> =
            files.filter(|file| der_in(file).is_some_and(|der| is_valid(&der))).collect();
        files.sort();
        files
    }

    /// Copies the former files first: a certificate stays valid until it is revoked, and that needs its file.
    fn save(
        &self,
        stem: &str,
        issued: &IssuedCertificate,
        names: Vec<String>,
        now: WallTime,
    ) -> Result<CertificateReport, Failure> {
        let [certificate, key] = ["crt", "key"].map(|end| self.dir.join(format!("{stem}.{end}")));
        let keep = |file: &Path| if self.dry_run.is_set { Ok(None) } else { keep_copy(file, now) };
        let kept = [keep(&certificate)?, keep(&key)?].into_iter().flatten().collect();
        let key = self.put(&key, &issued.key, 0o600)?;
        let files = vec![self.put(&certificate, &issued.certificate, 0o644)?, key];
        Ok(CertificateReport { files, names, ends_at: Some(Stamp(issued.ends_at.0)), kept })
    }
}

fn read_pem(file: &Path) -> std::io::Result<Vec<u8>> {
    Ok(primacy_core::text::decode_pem(std::fs::read(file)?)?)
}

fn der_in(file: &Path) -> Option<Vec<u8>> {
    Some(pem::certificates("cert_file", &read_pem(file).ok()?).ok()?.first()?.to_vec())
}

fn certificate_in(file: &Path) -> Option<Certificate> {
    Certificate::read(&der_in(file)?)
}

/// The failure, with the path in the place of the key of node.toml.
fn naming(error: IssueError, file_of: impl Fn(&str) -> PathBuf) -> Failure {
    let IssueError::File(Unusable { key, reason, remedy }) = error else { return error.into() };
    Failure::usage(format!("{}: {reason}", file_of(key).display())).remedy(remedy)
}

/// Reads a PEM file. The error for a binary one says how to convert it.
fn read(file: &Path) -> Result<String, Failure> {
    let bytes =
        read_pem(file).map_err(|e| Failure::usage(format!("{} cannot be read: {e}", file.display())))?;
    String::from_utf8(bytes).or_else(|binary| {
        let text = String::from_utf8_lossy(binary.as_bytes()).into_owned();
        match pem::certificates("cert_file", binary.as_bytes()) {
            Err(unusable) if !text.contains("-----BEGIN ") => {
                Err(naming(unusable.into(), |_| file.to_owned()))
            }
            Ok(_) | Err(_) => Ok(text),
        }
    })
}

impl From<IssueError> for Failure {
    fn from(error: IssueError) -> Failure {
        Failure::usage(error.to_string())
    }
}
