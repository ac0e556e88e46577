//! Reads a backup whole.

use crate::read::PARTS_AHEAD_MAX;
use crate::{Backup, Base, Error, Result, Window};
use futures::TryStreamExt;
use futures::future::BoxFuture;

/// With a wrong key every object is at fault, and reading more tells nothing.
const FAULTS_MAX: usize = 10_000;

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
            let mut faults = Vec::new();
            for base in &catalogue.bases {
                match self.check_base(base, PARTS_AHEAD_MAX).await {
                    Ok(()) => verified.bases += 1,
                    Err(error) if error.object().is_some() => faults.push(error),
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
                        Err(error) if faults.len() < FAULTS_MAX => faults.push(error),
                        Err(error) => return Err(error),
                    }
                    done += segment.stored_bytes;
                    progress(done, total);
                }
            }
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
