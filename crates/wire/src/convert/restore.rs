//! Converts restores in place.

use super::{chosen, mirror, parsed, required};
use crate::{WireError, v1};
use primacy_core::{
    Anchor, LaterWrites, NodeId, Restore, RestoreRequest, RestoreSource, RestoreStage, RestoredData, WallTime,
};

/// The texts of a request are stored in the log.
const TEXT_BYTES_MAX: usize = 500;

mirror!(RestoreStage { Running, Cancelling, Tidying, Ended });

impl From<&RestoreRequest> for v1::RestoreRequest {
    fn from(request: &RestoreRequest) -> Self {
        let RestoreRequest {
            group,
            at,
            anchor,
            keys,
            database,
            source,
            prune,
            allow_data_loss,
            hidden_versions,
        } = request.clone();
        let (branch, before, undoes) = match anchor {
            Anchor::Time(branch) => (branch, None, None),
            Anchor::Command(command) => (None, Some(command), None),
            Anchor::Restore(id) => (None, None, Some(id)),
        };
        Self {
            group: group.to_string(),
            at_us: Some(at.0),
            branch,
            before,
            undoes,
            prune,
            allow_data_loss,
            hidden_versions,
            ..Self::choosing(keys, database, source.as_ref())
        }
    }
}

impl v1::RestoreRequest {
    /// The pattern beside a database or a source. It matches no key. Stored requests have it, and nodes of 0.6.0 demand it.
    const NO_KEYS: &str = "primacy:restore:none";

    /// A request that has only its choice of keys.
    pub fn choosing(mut keys: Option<String>, database: Option<u32>, source: Option<&RestoreSource>) -> Self {
        let mut take_keys = || keys.replace(Self::NO_KEYS.to_owned());
        let database = database.map(|number| v1::RestoredDatabase { number, keys: take_keys() });
        let source = source.map(|RestoreSource { group, slots }| v1::RestoreSource {
            group: group.to_string(),
            slots: Some(slots.into()),
            keys: take_keys(),
        });
        Self { keys, database, source, ..Self::default() }
    }

    /// The pattern that the keys must match, with or without a database or a source.
    pub fn pattern(&self) -> Option<&str> {
        let keys = self.source.as_ref().map_or(&self.keys, |source| &source.keys);
        self.database.as_ref().map_or(keys, |database| &database.keys).as_deref()
    }
}

impl TryFrom<v1::RestoreRequest> for RestoreRequest {
    type Error = WireError;

    fn try_from(request: v1::RestoreRequest) -> Result<Self, WireError> {
        let v1::RestoreRequest {
            group,
            at_us,
            branch,
            before,
            undoes,
            keys,
            prune,
            allow_data_loss,
            hidden_versions,
            database,
            source,
        } = request;
        if (database.is_some() || source.is_some()) && keys.as_deref() != Some(v1::RestoreRequest::NO_KEYS) {
            return Err(WireError::new(
                "keys",
                format!("beside a database or a source it must be {}", v1::RestoreRequest::NO_KEYS),
            ));
        }
        let (keys, source) = match source {
            Some(v1::RestoreSource { group, slots, keys }) => {
                let slots = slots.ok_or_else(|| WireError::missing("slots"))?.into();
                (keys, Some(RestoreSource { group: parsed(&group, "source")?, slots }))
            }
            None => (keys, None),
        };
        let (keys, database) = database.map_or((keys, None), |chosen| (chosen.keys, Some(chosen.number)));
        for (field, text) in [("branch", &branch), ("before", &before), ("keys", &keys)] {
            if text.as_ref().is_some_and(|text| text.trim().is_empty() || text.len() > TEXT_BYTES_MAX) {
                return Err(WireError::new(field, format!("it must have 1 to {TEXT_BYTES_MAX} bytes")));
            }
        }
        let anchor = match (branch, before, undoes) {
            (branch, None, None) => Anchor::Time(branch),
            (None, Some(command), None) => {
                let (name, arguments) = command.split_at(command.find(' ').unwrap_or(command.len()));
                Anchor::Command(name.to_ascii_uppercase() + arguments)
            }
            (None, None, Some(id)) => Anchor::Restore(id),
            _ => return Err(WireError::new("before", "only one of branch, before and undoes may be set")),
        };
        let at = WallTime(at_us.ok_or_else(|| WireError::missing("at_us"))?);
        Ok(Self {
            group: parsed(&group, "group")?,
            at,
            anchor,
            keys,
            database,
            source,
            prune,
            allow_data_loss,
            hidden_versions,
        })
    }
}

impl From<&Restore> for v1::Restore {
    fn from(restore: &Restore) -> Self {
        Self {
            id: restore.id,
            request: Some((&restore.request).into()),
            requested_by: restore.requested_by.clone(),
            reason: restore.reason.clone(),
            started_at_us: restore.started_at.0,
            node_id: restore.node.0,
            attempt: restore.attempt,
            stage: v1::RestoreStage::from(restore.stage).into(),
            rto_ms: restore.rto_ms,
            rpo: restore.rpo.map(|rpo| rpo.to_string()),
            restored: restore.restored().map(|data| v1::RestoredData {
                moment_us: data.moment.0,
                at_us: data.at.0,
                keys: data.keys,
                set_aside: data.set_aside.clone().map(Into::into),
                flaw: data.flaw.clone(),
            }),
            failure: restore.result.clone().and_then(Result::err),
            step: None,
            is_cancelled: restore.is_cancelled,
        }
    }
}

impl TryFrom<v1::Restore> for Restore {
    type Error = WireError;

    fn try_from(restore: v1::Restore) -> Result<Self, WireError> {
        let restored = restore.restored.map(|data| RestoredData {
            moment: WallTime(data.moment_us),
            at: WallTime(data.at_us),
            keys: data.keys,
            set_aside: data.set_aside.map(Into::into),
            flaw: data.flaw,
        });
        Ok(Self {
            id: restore.id,
            request: required(restore.request, "request")?,
            requested_by: restore.requested_by,
            reason: restore.reason,
            started_at: WallTime(restore.started_at_us),
            node: NodeId(restore.node_id),
            attempt: restore.attempt,
            stage: chosen::<v1::RestoreStage, _>(restore.stage, "stage")?,
            is_cancelled: restore.is_cancelled,
            rto_ms: restore.rto_ms,
            rpo: restore.rpo.map(|rpo| parsed(&rpo, "rpo")).transpose()?,
            result: restored.map(Ok).or(restore.failure.map(Err)),
        })
    }
}

impl From<LaterWrites> for v1::LaterWrites {
    fn from(LaterWrites { writes, bytes, commands }: LaterWrites) -> Self {
        let commands = commands.into_iter().map(|(name, count)| v1::CommandCount { name, count });
        Self { writes, bytes, commands: commands.collect() }
    }
}

impl From<v1::LaterWrites> for LaterWrites {
    fn from(v1::LaterWrites { writes, bytes, commands }: v1::LaterWrites) -> Self {
        Self { writes, bytes, commands: commands.into_iter().map(|one| (one.name, one.count)).collect() }
    }
}
