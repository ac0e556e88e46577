//! The certificates of a cluster, made by `primacy cert`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// An authority and its directory.
#[derive(Clone, Debug)]
pub struct Certificates {
    pub(super) binary: PathBuf,
    dir: PathBuf,
}

impl Certificates {
    /// The identity that has the role `admin` in a cluster with TLS.
    pub const ADMIN: &str = "admin";

    /// Creates an authority in `dir`, and the certificate of [`Certificates::ADMIN`].
    pub fn create(binary: &Path, dir: PathBuf) -> Result<Self> {
        let certificates = Self { binary: binary.to_owned(), dir };
        certificates.run(["create-ca"])?;
        certificates.run(["create-client", Self::ADMIN])?;
        Ok(certificates)
    }

    /// Runs `primacy cert ARGS` in this directory.
    pub fn run<A: Into<OsString>>(&self, args: impl IntoIterator<Item = A>) -> Result<()> {
        let mut command = Command::new(&self.binary);
        command.arg("cert").args(args.into_iter().map(Into::into)).arg("--dir").arg(&self.dir);
        let output = command.output().with_context(|| format!("cannot start {}", self.binary.display()))?;
        ensure!(output.status.success(), "{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Creates or renews the certificate of the node whose node.toml is in `dir`.
    pub fn create_node(&self, dir: &Path) -> Result<()> {
        self.run([Path::new("create-node"), Path::new("-c"), &dir.join("node.toml")])
    }

    /// The path of a file, such as `ca.crt`.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// The authority, the certificate and the key of `stem`, such as `client-admin` or `node-2`.
    pub fn files(&self, stem: &str) -> [PathBuf; 3] {
        ["ca.crt", &format!("{stem}.crt"), &format!("{stem}.key")].map(|name| self.path(name))
    }

    /// The contents of [`Certificates::files`].
    pub fn pems(&self, stem: &str) -> Result<[String; 3]> {
        let [ca, certificate, key] = self.files(stem).map(std::fs::read_to_string);
        Ok([ca?, certificate?, key?])
    }

    /// The flags that name [`Certificates::files`].
    pub fn login(&self, stem: &str) -> Vec<OsString> {
        let flags = ["--ca-file", "--cert-file", "--key-file"].into_iter().zip(self.files(stem));
        flags.flat_map(|(flag, file)| [flag.into(), file.into()]).collect()
    }

    /// The section `[tls]` of a node.
    pub fn section(&self, node: u64, mode: &str) -> String {
        let [ca, cert, key] = self.files(&format!("node-{node}")).map(|file| file.display().to_string());
        let crl = self.path("ca.crl").display().to_string();
        format!(
            "\n[tls]\nmode = {mode:?}\nca_file = {ca:?}\ncrl_file = {crl:?}\ncert_file = {cert:?}\nkey_file = {key:?}\n"
        )
    }
}
