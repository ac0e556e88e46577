//! The objects that lead to the moment of a restore, and what they need of a server.

use crate::Moment;
use crate::commands::{Chunks, Commands};
use crate::error::{Error, Result};
use crate::fit::Version;
use crate::moment::Located;
use futures::future::BoxFuture;
use primacy_backup_store::{Backup, BaseInfo, Catalogue, Plan, Point, ServerVersion, ShardSlots};
use primacy_base::WallTime;

/// A moment of a backup, with the base and the stream that give its data.
#[derive(Clone, Debug)]
pub struct Recipe {
    /// The base and the moment.
    pub plan: Plan,
    /// What the base needs of a server. It has the version and the clock of the stream, where that has them.
    pub base: BaseInfo,
    /// The time of the moment, or of the command after it.
    pub time: WallTime,
    /// Set if the writes from this time on were recorded late, so that some from before `time` may be left out.
    pub untimed_from: Option<WallTime>,
    /// Set if the search for a command has not read the stream up to this time.
    pub searched_from: Option<WallTime>,
    pub(crate) backup: Backup,
    /// The backup of the group, if the moment is in another history or in the backup of another shard.
    own: Option<Backup>,
    /// The catalogue as it was when the moment was found.
    catalogue: Catalogue,
    /// The objects that could not be read.
    damaged: Vec<String>,
}

impl Recipe {
    /// Looks for the moment. It reads the stream only for a moment before a command.
    ///
    /// Only a branch, or a time from before the group's own history began, leads into another history.
    pub fn find<'a>(own: &'a Backup, moment: &'a Moment) -> BoxFuture<'a, Result<Recipe>> {
        Box::pin(async move {
            let other = match moment {
                Moment::At(_, Some(branch)) => own.other_family_of_branch(branch).await?,
                Moment::At(time, None) | Moment::Before(_, Some(time), _) => {
                    own.former_family_at(*time).await?
                }
                Moment::Latest | Moment::Before(_, None, _) | Moment::BeforeRestore(_) => None,
            };
            let backup = other.as_ref().unwrap_or(own);
            let Located { catalogue, point, time, searched_from } = moment.locate(backup).await?;
            let recipe = match Recipe::of(backup, &catalogue, catalogue.plan(&point)?).await {
                Ok(recipe) => recipe,
                Err(error) => Recipe::avoiding(backup, &point, vec![], error).await?,
            };
            Ok(Recipe {
                time,
                untimed_from: point.untimed_from,
                searched_from,
                own: other.map(|_| own.clone()),
                ..recipe
            })
        })
    }

    /// The same moment for a restore into the group that writes into `own`.
    #[must_use]
    pub fn for_group(self, own: &Backup) -> Recipe {
        if own.group() == self.backup.group() { self } else { Recipe { own: Some(own.clone()), ..self } }
    }

    /// The slots that a shard had at the moment. None for a plain group, and for a backup of version 0.5.0.
    pub fn slots(&self) -> BoxFuture<'_, Result<Option<ShardSlots>>> {
        Box::pin(async move {
            let mut catalogue = self.catalogue.clone();
            self.backup.refresh(&mut catalogue).await?;
            Ok(self.backup.slots_at(&catalogue, &self.plan, self.time).await?)
        })
    }

    /// What a restore reads.
    pub fn bytes(&self) -> u64 {
        self.base.rdb_bytes + self.plan.stream_bytes()
    }

    pub(crate) async fn of(backup: &Backup, catalogue: &Catalogue, plan: Plan) -> Result<Recipe> {
        let (mut base, provenance) =
            (backup.base_info(&plan.base).await?, backup.provenance(catalogue, &plan).await?);
        // An older server would skip the commands of a newer primary.
        for ServerVersion { server, version } in provenance.primaries {
            if !Version::named(&base.server, &base.version).runs(Version::named(&server, &version)) {
                (base.server, base.version) = (server, version);
            }
        }
        if plan.stream_bytes() > 0 {
            base.clock_ahead_ms = provenance.clock_ahead_ms;
        }
        Ok(Recipe {
            time: plan.point.time,
            untimed_from: None,
            searched_from: None,
            plan,
            base,
            backup: backup.clone(),
            own: None,
            catalogue: catalogue.clone(),
            damaged: vec![],
        })
    }

    /// A recipe for the same moment without the object that caused `error`: an older base may do. Fails if none does.
    pub(crate) async fn after(&self, error: Error) -> Result<Recipe> {
        let recipe = Recipe::avoiding(&self.backup, &self.plan.point, self.damaged.clone(), error).await?;
        Ok(Recipe { own: self.own.clone(), ..recipe })
    }

    /// The backup into which the group writes.
    pub(crate) fn own_backup(&self) -> &Backup {
        self.own.as_ref().unwrap_or(&self.backup)
    }

    /// What [`Recipe::own_backup`] has now. Only the newest folders are listed again.
    pub(crate) async fn catalogue(&self) -> Result<Catalogue> {
        if let Some(own) = &self.own {
            return Ok(own.catalogue_since(WallTime(u64::MAX)).await?);
        }
        let mut catalogue = self.catalogue.clone();
        self.backup.refresh(&mut catalogue).await?;
        Ok(catalogue)
    }

    pub(crate) fn base_chunks(&self) -> Chunks {
        self.backup.read_base(&self.plan.base)
    }

    pub(crate) fn commands(&self) -> Commands {
        Commands::new(self.backup.read_stream(&self.plan))
    }

    async fn avoiding(
        backup: &Backup,
        point: &Point,
        mut damaged: Vec<String>,
        mut error: Error,
    ) -> Result<Recipe> {
        loop {
            let Error::Backup(cause) = &error else { return Err(error) };
            let Some(name) = cause.object().map(str::to_owned).filter(|name| !damaged.contains(name)) else {
                return Err(error);
            };
            damaged.push(name);
            let catalogue = backup.catalogue_without(&damaged).await?;
            let Ok(plan) = catalogue.plan(point) else { return Err(error) };
            tracing::warn!(%error, "the restore goes on with other objects");
            match Recipe::of(backup, &catalogue, plan).await {
                Ok(recipe) => return Ok(Recipe { damaged, ..recipe }),
                Err(next) => error = next,
            }
        }
    }
}
