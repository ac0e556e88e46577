//! Finds Kafka where `scripts/setup` installed it, and starts its programs.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::binary;
use crate::process::ProcessSpec;

/// A version that `scripts/setup` installs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KafkaVersion {
    /// 4.4.0, which every test may use.
    V4_4,
    /// 3.9.2, of the last series that supports ZooKeeper. A test first requires [`crate::Tool::Kafka3`].
    V3_9,
}

impl KafkaVersion {
    /// The full version number.
    pub fn number(self) -> &'static str {
        match self {
            Self::V4_4 => "4.4.0",
            Self::V3_9 => "3.9.2",
        }
    }

    /// Whether `scripts/setup` installed it.
    pub fn is_installed(self) -> bool {
        self.home().is_ok_and(|home| home.join("complete").exists())
    }

    /// The file in a new data directory that names the features of the cluster.
    pub(super) fn first_records(self) -> &'static str {
        match self {
            Self::V4_4 => "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint",
            Self::V3_9 => "bootstrap.checkpoint",
        }
    }

    pub(super) fn home(self) -> Result<PathBuf> {
        Ok(binary::cache()?.join(format!("kafka-{}", self.number())))
    }
}

/// Memory and compiler of a Java program.
#[derive(Clone, Debug)]
pub struct Jvm {
    /// The options of the JVM, which come before the class path.
    pub options: Vec<String>,
    /// Whether the JVM loads classes from the shared archive, which works only with the serial collector.
    pub archive: bool,
}

impl Jvm {
    /// Starts quickly and needs little memory: for tests.
    pub fn small() -> Self {
        let options = [
            "-Xmx256m",
            "-XX:+UseSerialGC",
            "-XX:TieredStopAtLevel=1",
            "-XX:MetaspaceSize=128m",
            "-XX:+UnlockDiagnosticVMOptions",
            "-XX:-BytecodeVerificationRemote",
            "-XX:-PrintWarnings",
        ];
        Self { options: options.map(str::to_owned).to_vec(), archive: true }
    }

    /// Uses the compiler that makes a broker fast: for benchmarks.
    pub fn fast(heap_mebibytes: u32) -> Self {
        Self { options: vec![format!("-Xmx{heap_mebibytes}m")], archive: false }
    }
}

/// The command that runs `main_class` of this version with `args` in `dir`, and appends its output to `log`.
///
/// # Errors
/// When Java or this version is not installed.
pub fn java(
    version: KafkaVersion,
    jvm: &Jvm,
    main_class: &str,
    args: Vec<OsString>,
    dir: &Path,
    log: &Path,
) -> Result<ProcessSpec> {
    let home = version.home()?;
    if !home.join("complete").exists() {
        bail!(
            "Kafka {} is not installed ({} is missing or not complete): run scripts/setup",
            version.number(),
            home.display()
        );
    }
    let class_path = std::fs::read_to_string(home.join("classpath"))
        .with_context(|| format!("{} cannot be read: run scripts/setup", home.join("classpath").display()))?;
    let mut words: Vec<OsString> = jvm.options.iter().map(OsString::from).collect();
    let archive = home.join("classes.jsa");
    if jvm.archive && archive.exists() {
        let mut option = OsString::from("-XX:SharedArchiveFile=");
        option.push(archive);
        // The JVM ignores an archive that does not fit, without a message, and starts more slowly.
        words.extend([option, "-Xshare:auto".into(), "-Xlog:disable".into()]);
    }
    words.extend(["-cp".into(), class_path.trim().into(), main_class.into()]);
    words.extend(args);
    Ok(ProcessSpec {
        name: main_class.rsplit('.').next().unwrap_or(main_class).to_owned(),
        program: binary::find("PRIMACY_JAVA", "java")?,
        args: words,
        env: Vec::new(),
        dir: dir.to_owned(),
        log: log.to_owned(),
    })
}
