//! The files of `primacy init`: one directory for each host, and one for the administrator.

use super::{Host, InitArgs, SERVER_PORT};
use crate::command::redis_conf::USERNAME;
use crate::command::{cert, invalid_file, now_us};
use crate::exit::Failure;
use primacy_config::GroupsFile;
use primacy_core::{GroupSpec, NodeId, SiteName, WallTime};
use primacy_redis::{ConfSecrets, redis_conf, require_password};
use primacy_tls::issue::{Authority, IssuedCertificate, secret};
use std::path::Path;
use std::time::Duration;

/// The unit of the certificates' lifetimes, which match the defaults of `primacy cert`.
const YEAR: Duration = Duration::from_hours(365 * 24);
const APPEND_ONLY: &str =
    "\n# A power cut at all sites loses no acknowledged write.\nappendonly yes\nappendfsync always\n";
/// Where `setup` puts the certificate of a host's servers. They cannot read the key of the node.
pub(in crate::command) const SERVER_TLS_DIRECTORY: &str = "/etc/primacy/server";
pub(in crate::command) const PUBLIC: u32 = 0o644;
pub(in crate::command) const SECRET: u32 = 0o600;

pub(in crate::command) struct File {
    pub(in crate::command) path: String,
    text: String,
    mode: u32,
}

pub(super) fn files(args: &InitArgs, groups: &str, profile: &str) -> Result<Vec<File>, Failure> {
    let specs =
        GroupsFile::parse(groups).map_err(|problems| invalid_file("groups.toml".as_ref(), &problems))?;
    let (of_nodes, of_applications) = (secret()?, secret()?);
    let secrets = ConfSecrets { username: USERNAME.to_owned(), password: Some(of_nodes.as_str().into()) };
    let tls = format!(
        "\n# The server speaks only TLS, and admits only clients with a certificate, such as the gates.\n\
         port 0\ntls-port {SERVER_PORT}\ntls-auth-clients yes\ntls-ca-cert-file {SERVER_TLS_DIRECTORY}/ca.crt\n\
         tls-cert-file {SERVER_TLS_DIRECTORY}/server.crt\ntls-key-file {SERVER_TLS_DIRECTORY}/server.key\n"
    );
    let common = format!(
        "{}# The other sites connect to this server.\nbind * -::*\n{}",
        require_password(&of_applications),
        if args.has_tls_servers() { &tls } else { "" }
    );
    let mut files = vec![
        file("groups.toml", groups, PUBLIC),
        file("app.password", &format!("{of_applications}\n"), SECRET),
    ];
    for (host, id) in args.layout.0.iter().zip(1..) {
        let dir = &host.name;
        files.extend([
            file(&format!("{dir}/node.toml"), &args.node(id, host, profile), PUBLIC),
            file(&format!("{dir}/groups.toml"), groups, PUBLIC),
            file(&format!("{dir}/redis.password"), &format!("{of_nodes}\n"), SECRET),
            file(&format!("{dir}/app.password"), &format!("{of_applications}\n"), SECRET),
            setup(dir),
        ]);
        if !host.is_arbiter {
            files.extend(servers(dir, &host.at.host, &specs, &secrets, &common)?);
        }
    }
    files.extend(args.backup.files(args.layout.with_data().map(|host| &host.name))?);
    if !args.no_tls {
        files.extend(certificates(args)?);
    }
    Ok(files)
}

/// The script that installs the files of the directory `dir`.
pub(in crate::command) fn setup(dir: &SiteName) -> File {
    file(&format!("{dir}/setup"), include_str!("setup.sh"), 0o755)
}

/// The files of the Redis servers on `host`, which all get the lines `common`.
pub(in crate::command) fn servers(
    dir: &SiteName,
    host: &str,
    specs: &[GroupSpec],
    secrets: &ConfSecrets,
    common: &str,
) -> Result<Vec<File>, Failure> {
    // A line of the operator in `common` comes later, and wins.
    let common = &format!("{APPEND_ONLY}{}", common.replace(APPEND_ONLY, ""));
    let mut files = vec![file(&format!("{dir}/redis.conf"), common, SECRET)];
    for spec in specs.iter().filter(|spec| spec.is_redis()) {
        for member in spec.members.iter().filter(|member| member.address.host == host) {
            let lines = redis_conf(spec, &member.name, secrets).map_err(|e| Failure::usage(e.to_string()))?;
            // One group takes the server of the package. `setup` creates one for each further group.
            files.push(match member.address.port {
                SERVER_PORT => file(&format!("{dir}/primacy.conf"), &lines, SECRET),
                port => file(
                    &format!("{dir}/servers/{}.conf", spec.name),
                    &format!(
                        "{lines}{common}{} {port}\n",
                        if member.address.tls { "tls-port" } else { "port" }
                    ),
                    SECRET,
                ),
            });
        }
    }
    Ok(files)
}

pub(in crate::command) fn node_certificate(
    authority: &Authority,
    dir: &SiteName,
    id: NodeId,
    name: &str,
    host: &str,
) -> Result<[File; 2], Failure> {
    let hosts = cert::with_loopback(&[name, host]);
    Ok(pair(
        &format!("{dir}/certs/node-{id}"),
        &authority.issue(name, &hosts, WallTime(now_us()), 10 * YEAR)?,
    ))
}

/// The files for [`SERVER_TLS_DIRECTORY`], but that of the authority.
pub(in crate::command) fn server_certificate(
    authority: &Authority,
    dir: &SiteName,
    host: &str,
) -> Result<[File; 2], Failure> {
    let issued = authority.issue(
        &format!("server-{host}"),
        &cert::with_loopback(&[host]),
        WallTime(now_us()),
        10 * YEAR,
    )?;
    Ok(pair(&format!("{dir}/server/server"), &issued))
}

fn pair(stem: &str, issued: &IssuedCertificate) -> [File; 2] {
    [
        file(&format!("{stem}.crt"), &issued.certificate, PUBLIC),
        file(&format!("{stem}.key"), &issued.key, SECRET),
    ]
}

fn certificates(args: &InitArgs) -> Result<Vec<File>, Failure> {
    let now = WallTime(now_us());
    let ca = Authority::create(now, 10 * YEAR)?;
    let authority = Authority::open(&ca.certificate, &ca.key)?;
    let revoked = authority.revoke(None, None, now)?;
    let mut files = vec![file("admin/ca.crl", &revoked, PUBLIC)];
    files.extend(pair("admin/ca", &ca));
    files.extend(pair("admin/client-admin", &authority.issue("admin", &[], now, YEAR)?));
    if args.has_tls_servers() {
        // It never calls a node, so `status` could not warn of its end.
        files.extend(pair("admin/client-exporter", &authority.issue("exporter", &[], now, 10 * YEAR)?));
        for Host { name: dir, at, .. } in args.layout.with_data() {
            files.extend(server_certificate(&authority, dir, &at.host)?);
        }
    }
    for (Host { name: dir, at, .. }, id) in args.layout.0.iter().zip(1..) {
        let name = format!("node-{id}.prod.primacy");
        files.extend(node_certificate(&authority, dir, NodeId(id), &name, &at.host)?);
        files.push(file(&format!("{dir}/certs/ca.crt"), &ca.certificate, PUBLIC));
        files.push(file(&format!("{dir}/certs/ca.crl"), &revoked, PUBLIC));
    }
    Ok(files)
}

/// Returns a line for each file.
pub(in crate::command) fn write(dir: &Path, files: &[File]) -> Result<Vec<String>, Failure> {
    let write = |file: &File| {
        let path = dir.join(&file.path);
        path.parent().map_or(Ok(()), std::fs::create_dir_all).map_err(|error| {
            Failure::failed(format!("{} cannot be written: {error}", path.display()))
                .remedy("name another directory: --dir")
        })?;
        cert::create(&path, &file.text, file.mode).map(|path| format!("wrote {path}"))
    };
    files.iter().map(write).collect()
}

pub(in crate::command) fn file(path: &str, text: &str, mode: u32) -> File {
    File { path: path.to_owned(), text: text.to_owned(), mode }
}
