//! Finds out which objects cannot be used, and keeps that knowledge for the next recorder.
//!
//! The problem: the names of objects say what can be restored, also if an object is damaged or its key is gone. Reading all
//! of them takes hours. The idea: a command that meets a fault names the object, and the recorder tries that one itself. It also
//! tries one object of each chain and base, because each has one key. A note in the store lists the damaged objects.

use crate::catalogue::Span;
use crate::format::content::Header;
use crate::format::names::{CHAINS, NOTES, WriterId};
use crate::{Backup, Base, Catalogue, Error, Fault, Result};
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use primacy_runtime::{random_u64, wall};
use std::collections::{BTreeMap, BTreeSet};

const READS_MAX: usize = 4;

/// What a recorder knows of the objects that cannot be used.
#[derive(Debug, Default)]
pub struct Damage {
    faults: BTreeMap<String, Fault>,
    /// The objects that stand for their chain or base, and have opened.
    sound: BTreeSet<String>,
    /// The objects that a note in the store names. None until the notes were read.
    noted: Option<BTreeSet<String>>,
}

impl Damage {
    /// The names of the objects and chains that a catalogue must leave out.
    pub fn unusable(&self) -> Vec<String> {
        let name = |(name, fault): (&String, &Fault)| {
            let chain: String = name.split_inclusive('/').take(2).collect();
            let of_chain =
                self.faults.range(chain.clone()..).take_while(|(other, _)| other.starts_with(&chain));
            // One segment alone may name an unknown key because it is damaged.
            let lacks_key = matches!(fault, Fault::UnknownKey(_))
                && name.starts_with(CHAINS)
                && of_chain.filter(|(_, other)| *other == fault).nth(1).is_some();
            if lacks_key { chain } else { name.clone() }
        };
        self.faults.iter().map(name).collect()
    }

    /// Each object that is damaged, and each that is missing behind a moment that can be restored.
    pub fn faults(&self, catalogue: &Catalogue) -> Vec<Error> {
        let matters = |error: &Error| !matches!(error, Error::Object { name, fault: Fault::Missing, reachable: None } if name.starts_with(CHAINS));
        self.all_faults(catalogue).into_iter().filter(matters).map(|error| error.reaching(None)).collect()
    }

    /// Each object that is damaged or missing.
    pub fn all_faults(&self, catalogue: &Catalogue) -> Vec<Error> {
        let known = self.faults.iter().map(|(name, fault)| fault.clone().of(name));
        let is_news = |error: &Error| {
            let start = error.object().map(|name| name.trim_end_matches('*'));
            start.is_some_and(|start| !self.faults.keys().any(|it| it.starts_with(start)))
        };
        known.chain(catalogue.missing().into_iter().filter(is_news)).collect()
    }
}

impl Backup {
    /// Like [`Backup::inspect`], and notes new damage in the store.
    pub fn survey<'a>(
        &'a self,
        damage: &'a mut Damage,
        suspects: &'a BTreeSet<String>,
    ) -> BoxFuture<'a, Result<Catalogue>> {
        Box::pin(async move {
            let catalogue = self.inspect(damage, suspects).await?;
            self.write_note(damage).await;
            Ok(catalogue)
        })
    }

    /// Lists the store without what cannot be used. Tries the `suspects`, and all that has failed before.
    pub fn inspect<'a>(
        &'a self,
        damage: &'a mut Damage,
        suspects: &'a BTreeSet<String>,
    ) -> BoxFuture<'a, Result<Catalogue>> {
        Box::pin(async move {
            let mut names: BTreeSet<String> = damage.faults.keys().chain(suspects).cloned().collect();
            let noted = match &damage.noted {
                Some(noted) => noted.clone(),
                None => self.read_notes().await.inspect(|noted| names.extend(noted.iter().cloned()))?,
            };
            (damage.faults, damage.noted) = (self.faults_among(&names).await?, Some(noted));
            loop {
                let catalogue = self.catalogue_without(&damage.unusable()).await?;
                let firsts = catalogue.spans.iter().map(|span| Span::first(span).name());
                let samples: BTreeSet<_> = firsts.chain(catalogue.bases.iter().map(Base::name)).collect();
                // The newest object comes first. It shows that the store works, if that refuses old ones.
                let newest = catalogue.spans.iter().map(|span| &span.last).max_by_key(|last| last.until);
                let mut found = self.faults_among(&newest.iter().map(|last| last.name()).collect()).await?;
                found.append(&mut self.faults_among(&(&samples - &damage.sound)).await?);
                damage.sound = samples.into_iter().filter(|name| !found.contains_key(name)).collect();
                if found.is_empty() {
                    return Ok(catalogue);
                }
                damage.faults.append(&mut found);
            }
        })
    }

    /// A listing shows what is missing, so that is no fault here. A name that is none of an object is ignored.
    async fn faults_among(&self, names: &BTreeSet<String>) -> Result<BTreeMap<String, Fault>> {
        let read = |name: String| async move {
            match self.content(&name).await {
                Ok(_) | Err(Error::Object { fault: Fault::Missing, .. } | Error::Config(_)) => Ok(None),
                Err(Error::Object { name, fault, .. }) => Ok(Some((name, fault))),
                Err(error) => Err(error),
            }
        };
        let reads = stream::iter(names.clone()).map(read).buffered(READS_MAX);
        Ok(reads.try_collect::<Vec<_>>().await?.into_iter().flatten().collect())
    }

    async fn read_notes(&self) -> Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        for entry in self.objects().list(NOTES).await? {
            match self.content(&format!("{NOTES}{}", entry.name)).await {
                Ok(note) => names.extend(String::from_utf8_lossy(&note.payload).lines().map(str::to_owned)),
                Err(error) if error.object().is_some() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(names)
    }

    /// A store that takes no note must not hide the damage, so a failure only leaves the note to the next survey.
    async fn write_note(&self, damage: &mut Damage) {
        let noted = damage.noted.get_or_insert_default();
        let new: Vec<_> = damage.faults.keys().filter(|name| !noted.contains(*name)).cloned().collect();
        if new.is_empty() {
            return;
        }
        let name = WriterId { time: crate::stamp(wall()), random: random_u64() }.note();
        let stored =
            async { self.put(&self.seal(&name, Header::default(), new.join("\n").into()).await?.1).await };
        match stored.await {
            Ok(()) => noted.extend(new),
            Err(error) => tracing::warn!(%error, "the next recorder may not know of the damaged objects"),
        }
    }
}
