//! Reads a backup whole.

use crate::backup::FAULTS_MAX;
use crate::catalogue::Span;
use crate::read::PARTS_AHEAD_MAX;
use crate::{Backup, Base, Error, Result, Window};
use futures::TryStreamExt;
use futures::future::BoxFuture;

/// What a backup really holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    /// The number of sound bases.
    pub bases: u64,
    /// The number of sound segments.
    pub segments: u64,
    /// The size of the bases and segments in the store.
    pub stored_bytes: u64,
    /// The objects that are missing or cannot be used.
    pub faults: Vec<Error>,
    /// What can be restored without them.
    pub windows: Vec<Window>,
}

impl Backup {
    /// Decrypts every object, and checks its place in its chain. `progress` gets the bytes that are done, and all.
    pub fn verify<'a>(&'a self, progress: &'a (dyn Fn(u64, u64) + Sync)) -> BoxFuture<'a, Result<Verified>> {
        Box::pin(async move {
            let mut catalogue = self.catalogue().await?;
            let (total, mut done) = (catalogue.stored_bytes(), 0);
            let mut verified = Verified { stored_bytes: total, ..Verified::default() };
            let (mut bases, mut segments) = (Vec::new(), Vec::new());
            for base in &catalogue.bases {
                match self.check_base(base, PARTS_AHEAD_MAX).await {
                    Ok(()) => verified.bases += 1,
                    Err(error) if error.object().is_some() => bases.push((base.id(), error)),
                    Err(error) => return Err(error),
                }
                done += base.stored_bytes;
                progress(done, total);
            }
            for span in &catalogue.spans {
                let mut reader = self.reader(self.walk(span, |_| true));
                while let Some((segment, content)) = reader.next().await? {
                    match content {
                        Ok(_) => verified.segments += 1,
                        Err(error) if segments.len() < FAULTS_MAX => segments.push((segment.clone(), error)),
                        Err(error) => return Err(error),
                    }
                    done += segment.stored_bytes;
                    progress(done, total);
                }
            }
            // What was pruned meanwhile is no fault.
            if !(bases.is_empty() && segments.is_empty() && catalogue.missing().is_empty()) {
                catalogue = self.catalogue().await?;
                bases.retain(|(id, _)| catalogue.bases.iter().any(|base| base.id() == *id));
                segments.retain(|(segment, _)| {
                    let mut firsts = catalogue.spans.iter().map(Span::first);
                    firsts.any(|first| first.chain == segment.chain && first.number <= segment.number)
                });
            }
            let mut faults: Vec<_> = bases.into_iter().map(|(_, fault)| fault).collect();
            faults.extend(segments.into_iter().map(|(_, fault)| fault));
            let damaged: Vec<String> = faults.iter().filter_map(Error::object).map(str::to_owned).collect();
            faults.extend(catalogue.missing().into_iter().map(|missing| missing.reaching(None)));
            if faults.is_empty() {
                catalogue.latest()?;
            } else {
                catalogue = self.catalogue_without(&damaged).await?;
            }
            Ok(Verified { faults, windows: catalogue.windows(), ..verified })
        })
    }

    pub(crate) async fn check_base(&self, base: &Base, parts_ahead: usize) -> Result<()> {
        let mut parts = self.parts(base.clone(), parts_ahead);
        while parts.try_next().await?.is_some() {}
        Ok(())
    }
}
