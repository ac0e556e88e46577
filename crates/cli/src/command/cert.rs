use super::{invalid_file, now_us};
use crate::args::duration;
use crate::exit::Failure;
use crate::screen::Screen;
use crate::show::Stamp;
use crate::show::access::CertificateReport;
use clap::{Args, Subcommand};
use primacy_config::NodeConfig;
use primacy_core::{Address, Identity, WallTime};
use primacy_tls::issue::{Authority, IssueError, IssuedCertificate};
use std::fs::{DirBuilder, OpenOptions};
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Creates and revokes the certificates of nodes and clients
///
/// These commands work on files alone. Keep ca.key away from the nodes: it can create any identity. To renew a
/// certificate, create it again. A node takes up its new files within a second.
#[derive(Debug, Subcommand)]
#[command(after_long_help = "Examples:
  primacy cert create-ca
  primacy cert create-node -c east/node.toml
  primacy cert create-client alice
  primacy cert revoke certs/client-alice.crt")]
pub(crate) enum CertCommand {
    CreateCa(CreateCaArgs),
    CreateNode(CreateNodeArgs),
    CreateClient(CreateClientArgs),
    Revoke(RevokeArgs),
}

#[derive(Debug, Args)]
struct Place {
    /// The directory of the authority and the new files
    #[arg(long, value_name = "DIR", default_value = "certs")]
    dir: PathBuf,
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
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "1y")]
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
    let (report, next) = match command {
        CertCommand::CreateCa(args) => create_ca(&args, now)?,
        CertCommand::CreateNode(args) => create_node(args, now)?,
        CertCommand::CreateClient(args) => create_client(&args, now)?,
        CertCommand::Revoke(args) => revoke(&args, now)?,
    };
    if screen.json() {
        return Ok(screen.object(&report)?);
    }
    Ok(screen.line(&format!("{}\n{next}", report.text()))?)
}

/// What was written, and what to do next.
type CertResult = Result<(CertificateReport, String), Failure>;

fn create_ca(args: &CreateCaArgs, now: WallTime) -> CertResult {
    let dir = &args.place.dir;
    if let Some(file) = ["ca.key", "ca.crt"].map(|name| dir.join(name)).iter().find(|file| file.exists()) {
        let message =
            format!("{} exists, and its certificates would be worthless without it", file.display());
        return Err(Failure::usage(message).remedy("name another directory: --dir"));
    }
    DirBuilder::new().recursive(true).mode(0o755).create(dir).map_err(|e| unwritten(dir, &e))?;
    let issued = Authority::create(now, args.valid)?;
    let list = Authority::open(&issued.certificate, &issued.key)?.revoke(None, None, now)?;
    let mut report = args.place.save("ca", &issued, vec![])?;
    report.files.push(write(&dir.join("ca.crl"), &list, 0o644)?);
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
    let next = format!(
        "Copy both, ca.crt and ca.crl to certs/ beside its node.toml, and add there:\n\n[tls]\nca_file   = \"certs/ca.crt\"\n\
         crl_file  = \"certs/ca.crl\"\ncert_file = \"certs/{stem}.crt\"\nkey_file  = \"certs/{stem}.key\"\n\n\
         In a cluster that runs without TLS, begin with mode = \"allow\"."
    );
    Ok((args.place.save(&stem, &issued, hosts)?, next))
}

fn create_client(args: &CreateClientArgs, now: WallTime) -> CertResult {
    let Identity::Client(name) = &args.name else {
        return Err(Failure::usage(format!("{} is the name of a token or a node", args.name))
            .remedy("choose another name"));
    };
    let stem = format!("client-{}", name.replace(|c: char| !c.is_alphanumeric() && !".@_-".contains(c), "_"));
    let report = args.place.save(
        &stem,
        &args.place.authority()?.issue(name, &[], now, args.valid)?,
        vec![name.clone()],
    )?;
    let dir = std::path::absolute(&args.place.dir)?;
    let dir = dir.display();
    let next = format!(
        "An admin gives it a role with `primacy access grant`. To use it:\n\nexport PRIMACY_CA_FILE='{dir}/ca.crt'\n\
         export PRIMACY_CERT_FILE='{dir}/{stem}.crt'\nexport PRIMACY_KEY_FILE='{dir}/{stem}.key'"
    );
    Ok((report, next))
}

fn revoke(args: &RevokeArgs, now: WallTime) -> CertResult {
    let (authority, file) = (args.place.authority()?, args.place.dir.join("ca.crl"));
    let before = file.exists().then(|| read(&file)).transpose()?;
    let list = authority.revoke(before.as_deref(), Some(&read(&args.file)?), now)?;
    let report = CertificateReport { files: vec![write(&file, &list, 0o644)?], names: vec![], ends_at: None };
    Ok((
        report,
        "Copy it to crl_file of every node. The nodes then close the connections of that certificate."
            .to_owned(),
    ))
}

impl Place {
    fn authority(&self) -> Result<Authority, Failure> {
        let remedy = "run `primacy cert create-ca` first, or name the directory of the authority: --dir";
        let read = |name| read(&self.dir.join(name)).map_err(|failure| failure.remedy(remedy));
        Ok(Authority::open(&read("ca.crt")?, &read("ca.key")?)?)
    }

    fn save(
        &self,
        stem: &str,
        issued: &IssuedCertificate,
        names: Vec<String>,
    ) -> Result<CertificateReport, Failure> {
        let key = write(&self.dir.join(format!("{stem}.key")), &issued.key, 0o600)?;
        let certificate = write(&self.dir.join(format!("{stem}.crt")), &issued.certificate, 0o644)?;
        Ok(CertificateReport { files: vec![certificate, key], names, ends_at: Some(Stamp(issued.ends_at.0)) })
    }
}

fn read(file: &Path) -> Result<String, Failure> {
    std::fs::read_to_string(file)
        .map_err(|e| Failure::usage(format!("{} cannot be read: {e}", file.display())))
}

/// Replaces a file in one step, and keeps its owner: a node may read it at any time, as another user.
pub(super) fn write(file: &Path, text: &str, mode: u32) -> Result<String, Failure> {
    let new = file.with_added_extension(format!("{}.new", std::process::id()));
    let written =
        OpenOptions::new().write(true).create_new(true).mode(mode).open(&new).and_then(|mut opened| {
            opened.write_all(text.as_bytes())?;
            if let Ok(before) = file.metadata() {
                std::os::unix::fs::fchown(&opened, Some(before.uid()), Some(before.gid()))?;
            }
            opened.sync_all()?;
            std::fs::rename(&new, file)
        });
    written.map(|()| file.display().to_string()).map_err(|error| {
        // It may not exist.
        let _ = std::fs::remove_file(&new);
        unwritten(file, &error)
    })
}

fn unwritten(file: &Path, error: &std::io::Error) -> Failure {
    Failure::failed(format!("{} cannot be written: {error}", file.display()))
        .remedy("name a directory that you may write: --dir")
}

impl From<IssueError> for Failure {
    fn from(error: IssueError) -> Failure {
        Failure::usage(error.to_string())
    }
}
