//! The directory of `primacy init`: `SITE/` for the host of each site, `SITE-2/` for a second one, and `former/NAME-ID/`
//! for those before.

use super::host_of;
use crate::command::cert::{self, unwritten};
use crate::command::init::hosts::{self, File, PUBLIC};
use crate::command::{invalid_file, now_us};
use crate::exit::Failure;
use primacy_config::{NodeConfig, NodeSection, Peer, read_text, rewrite};
use primacy_core::{GroupSpec, NodeId, Settings, SiteName, WallTime};
use primacy_tls::NodeNames;
use std::fs;
use std::path::{Path, PathBuf};

pub(super) const ADMIN: &str = "admin";
pub(super) const FORMER: &str = "former";
/// An empty file in the directory of a new host. It becomes [`JOINED`] after the last step.
pub(super) const JOINING: &str = ".joining";
const JOINED: &str = ".joined";
/// A new directory is written here first, so that an interruption leaves no half of one.
const DRAFT: &str = ".draft";

/// The default has no hosts, and stands for a deployment without such a directory.
#[derive(Default)]
pub(super) struct InitDirectory {
    pub(super) path: PathBuf,
    pub(super) present: Vec<HostDirectory>,
    pub(super) former: Vec<HostDirectory>,
    /// Two commands must not choose the same id.
    lock: Option<fs::File>,
}

pub(super) struct HostDirectory {
    /// The name that the directory has, or had while it was a present one.
    pub(super) name: SiteName,
    pub(super) path: PathBuf,
    pub(super) node: NodeSection,
    pub(super) names: NodeNames,
    pub(super) stage: HostStage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HostStage {
    /// `primacy init` or a person has written the directory.
    Original,
    Joining,
    Joined,
}

impl InitDirectory {
    /// Waits until no other command writes there, and keeps others waiting until [`InitDirectory::unlock`].
    pub(super) fn open(path: &Path) -> Result<InitDirectory, Failure> {
        let foreign = || {
            Failure::usage(format!("{} is not a directory that `primacy init` has written", path.display()))
                .remedy("name that one: --dir; for other deployments see `primacy cluster --help`")
        };
        let lock = fs::File::open(path).map_err(|_| foreign())?;
        // Some network file systems have no locks.
        let _ = lock.lock();
        let mut present = hosts_in(path)?;
        present.retain(|host| host.path.ends_with(host.name.as_str()));
        if present.is_empty() {
            return Err(foreign());
        }
        Ok(InitDirectory {
            path: path.to_owned(),
            present,
            former: hosts_in(&path.join(FORMER))?,
            lock: Some(lock),
        })
    }

    pub(super) fn unlock(&self) {
        // The directory may never have been locked.
        let _ = self.lock.as_ref().map(fs::File::unlock);
    }

    pub(super) fn admin(&self) -> PathBuf {
        self.path.join(ADMIN)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &HostDirectory> {
        self.present.iter().chain(&self.former)
    }

    pub(super) fn of(&self, name: &SiteName) -> Option<&HostDirectory> {
        self.present.iter().find(|host| host.name == *name)
    }

    /// The name of a node's directory. A node without one counts as the first host of its site.
    pub(super) fn name_of<'a>(&'a self, node: &'a Peer) -> &'a SiteName {
        self.all().find(|host| host.node.id == node.id).map_or(&node.site, |host| &host.name)
    }

    /// Writes the directory of a host.
    pub(super) fn write(&self, name: &SiteName, files: &[File]) -> Result<(), Failure> {
        let draft = self.path.join(DRAFT);
        // Only an interruption leaves one.
        let _ = fs::remove_dir_all(&draft);
        hosts::write(&draft, files)?;
        self.install(name, &draft.join(name.as_str()))?;
        fs::remove_dir(&draft).map_err(|error| unwritten(&draft, &error))
    }

    /// Makes `from` the directory of a host.
    pub(super) fn install(&self, name: &SiteName, from: &Path) -> Result<(), Failure> {
        self.set_aside(name)?;
        rename(from, &self.path.join(name.as_str()))
    }

    pub(super) fn set_aside(&self, name: &SiteName) -> Result<(), Failure> {
        self.of(name)
            .map_or(Ok(()), |host| rename(&host.path, &self.path.join(former_path(name, host.node.id))))
    }

    /// Gives a node that was installed by hand a former directory. Nothing else names it after its removal.
    pub(super) fn remember(&self, node: &Peer) -> Result<(), Failure> {
        let is_known = self.all().any(|host| host.node.id == node.id);
        let Some(model) = self.present.first().filter(|_| !is_known) else { return Ok(()) };
        let text = rewrite::node(
            &read(&model.path.join("node.toml"))?,
            &model.node,
            node,
            std::slice::from_ref(node),
        );
        hosts::write(
            &self.path,
            &[hosts::file(&format!("{}/node.toml", former_path(&node.site, node.id)), &text, PUBLIC)],
        )
        .map(drop)
    }

    /// The text of groups.toml for these groups.
    pub(super) fn groups_text(&self, groups: &[GroupSpec], settings: &Settings) -> Result<String, Failure> {
        let before = read_text(&self.path.join("groups.toml")).unwrap_or_default();
        rewrite::groups(&before, groups, settings).ok_or_else(|| {
            Failure::failed("a group has a setting that this version cannot write into groups.toml")
                .remedy("use the version of the nodes, and apply your newest groups.toml with it")
        })
    }

    /// Returns a line if groups.toml changes. A copy keeps edits that were never applied.
    pub(super) fn write_groups(
        &self,
        groups: &[GroupSpec],
        settings: &Settings,
    ) -> Result<Option<String>, Failure> {
        let (file, text) = (self.path.join("groups.toml"), self.groups_text(groups, settings)?);
        if read(&file).is_ok_and(|before| before == text) {
            return Ok(None);
        }
        let copy = cert::keep_copy(&file, WallTime(now_us()))?
            .map(|copy| format!("; the file from before is {copy}"));
        Ok(Some(format!("wrote {}{}", cert::write(&file, &text, PUBLIC)?, copy.unwrap_or_default())))
    }
}

impl HostDirectory {
    pub(super) fn host(&self) -> String {
        host_of(&self.node.advertise)
    }

    pub(super) fn peer(&self) -> Peer {
        Peer { id: self.node.id, site: self.node.site.clone(), address: self.node.advertise.clone() }
    }

    pub(super) fn certificate(&self) -> Option<PathBuf> {
        Some(self.path.join(format!("certs/node-{}.crt", self.node.id))).filter(|file| file.exists())
    }

    pub(super) fn note_joined(&self) -> Result<(), Failure> {
        match self.stage {
            HostStage::Joining => rename(&self.path.join(JOINING), &self.path.join(JOINED)),
            HostStage::Original | HostStage::Joined => Ok(()),
        }
    }
}

pub(super) fn read(file: &Path) -> Result<String, Failure> {
    read_text(file).map_err(|error| Failure::usage(format!("{} cannot be read: {error}", file.display())))
}

fn former_path(name: &SiteName, id: NodeId) -> String {
    format!("{FORMER}/{name}-{id}")
}

/// The site, unless the directory at `path` is that of a further host.
fn name_in(path: &Path, node: &NodeSection) -> SiteName {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_former = path.parent().is_some_and(|parent| parent.ends_with(FORMER));
    let name = name.strip_suffix(&format!("-{}", node.id)).filter(|_| is_former).unwrap_or(&name);
    let number = name.strip_prefix(&format!("{}-", node.site)).and_then(|number| number.parse::<u8>().ok());
    number.and_then(|_| name.parse().ok()).unwrap_or_else(|| node.site.clone())
}

/// The host directories in `dir`, in the order of their node ids.
fn hosts_in(dir: &Path) -> Result<Vec<HostDirectory>, Failure> {
    let mut hosts = Vec::new();
    for path in fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()) {
        let file = path.join("node.toml");
        if file.exists() {
            let (node, names) =
                NodeConfig::load_names(&file).map_err(|problems| invalid_file(&file, &problems))?;
            let marks = [(JOINING, HostStage::Joining), (JOINED, HostStage::Joined)];
            let stage = marks
                .into_iter()
                .find(|(mark, _)| path.join(mark).exists())
                .map_or(HostStage::Original, |(_, stage)| stage);
            hosts.push(HostDirectory { name: name_in(&path, &node), path, node, names, stage });
        }
    }
    hosts.sort_by_key(|host| host.node.id);
    Ok(hosts)
}

fn rename(from: &Path, to: &Path) -> Result<(), Failure> {
    to.parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| fs::rename(from, to))
        .map_err(|error| unwritten(to, &error))
}
