//! `primacy.v1.Backups`. Any node with the store answers, also without a leader.

use super::trail::{Operation, Requester};
use super::{Api, refuse};
use futures::future::join_all;
use parking_lot::Mutex;
use primacy_backup_store::{Backup, Error, FamilyKey, Versions};
use primacy_config::NodeConfig;
use primacy_core::{AccessRole, GroupName, GroupSpec, Moment, NodeId, Scope};
use primacy_runtime::{blocking, now, timeout};
use primacy_wire::v1::backups_client::BackupsClient;
use primacy_wire::v1::backups_server::{Backups, BackupsServer};
use primacy_wire::{Refusal, v1};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

/// The name in the audit trail.
pub(crate) const ACTION: &str = "backup read";
pub(crate) const BASE_ACTION: &str = "backup base";
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// A restore reads thousands of objects. One entry covers those of one caller for so long.
const AUDITED_EVERY: Duration = Duration::from_mins(10);

/// The service.
pub(crate) struct BackupsService {
    api: Arc<Api>,
    /// The backup that was read last keeps its connections, while its configuration stays.
    opened: Mutex<Option<(Arc<NodeConfig>, GroupSpec, Backup)>>,
    audited: Mutex<BTreeMap<(String, GroupName), Moment>>,
}

pub(crate) fn service(api: &Arc<Api>) -> BackupsServer<BackupsService> {
    BackupsServer::new(BackupsService {
        api: api.clone(),
        opened: Mutex::default(),
        audited: Mutex::default(),
    })
}

#[tonic::async_trait]
impl Backups for BackupsService {
    async fn list_backup(
        &self,
        request: Request<v1::BackupObjectRequest>,
    ) -> Result<Response<v1::BackupListing>, Status> {
        let backup = self.open(&Requester::of(request.metadata(), ""), &request.get_ref().group).await?;
        let entries =
            backup.objects().list(&request.get_ref().name).await.map_err(|error| self.unavailable(&error))?;
        let entries =
            entries.into_iter().map(|entry| v1::BackupEntry { name: entry.name, bytes: entry.bytes });
        let FamilyKey { owner, replids } = self.api.services.backup_family(backup.group());
        Ok(Response::new(v1::BackupListing { entries: entries.collect(), owner, replids }))
    }

    async fn read_backup(
        &self,
        request: Request<v1::BackupObjectRequest>,
    ) -> Result<Response<v1::BackupObject>, Status> {
        let requester = Requester::of(request.metadata(), "");
        let backup = self.open(&requester, &request.get_ref().group).await?;
        self.audit(&requester, backup.group())?;
        let object = match backup.objects().read(&request.get_ref().name).await {
            Ok(content) => v1::BackupObject { content: content.into(), fault: None },
            Err(Error::Object { fault, .. }) => {
                v1::BackupObject { content: Vec::new(), fault: Some(fault.to_string()) }
            }
            Err(error) => return Err(self.unavailable(&error)),
        };
        Ok(Response::new(object))
    }

    async fn ask_recorder(
        &self,
        request: Request<v1::RecorderRequest>,
    ) -> Result<Response<v1::RecorderState>, Status> {
        let (metadata, _, request) = request.into_parts();
        let (requester, name) =
            (Requester::of(&metadata, &request.requested_by), refuse::name(&request.group, "group")?);
        self.api.guard.permit(&requester.caller, AccessRole::Operator, Scope::Group(&name), BASE_ACTION)?;
        self.api.backed_up(&name)?;
        let operation = Operation::new(BASE_ACTION, vec![name.clone()], "asks for a base".to_owned());
        if request.take_base && !self.api.trail.note_read(&requester, &operation) {
            return Err(Refusal::Unavailable {
                message: "too many entries wait for the audit trail".to_owned(),
            }
            .into());
        }
        let message = format!(
            "no node that answers records the backup of {name}, or that node is older than 0.6.0; see `primacy status {name}`"
        );
        Ok(Response::new(
            self.api
                .ask_recorders(&name, &request)
                .await
                .ok_or_else(|| Refusal::rule("no_recorder", message))?,
        ))
    }

    async fn ask_recorder_here(
        &self,
        request: Request<v1::RecorderRequest>,
    ) -> Result<Response<v1::RecorderState>, Status> {
        let request = request.into_inner();
        let state = self.api.services.ask_recorder(&refuse::name(&request.group, "group")?, request);
        Ok(Response::new(state.ok_or_else(|| {
            Refusal::rule("no_recorder", "this node does not record that group".to_owned())
        })?))
    }
}

impl Api {
    /// Asks every node, because that needs no leader. While two record, both get the task.
    pub(crate) async fn ask_recorders(
        &self,
        group: &GroupName,
        request: &v1::RecorderRequest,
    ) -> Option<v1::RecorderState> {
        let ask = |(id, address): (NodeId, String)| async move {
            if id == self.services.me {
                return self.services.ask_recorder(group, request.clone());
            }
            let mut client = BackupsClient::new(self.services.peers.channel(&address)?);
            Some(
                timeout(ANSWER_WITHIN, client.ask_recorder_here(request.clone()))
                    .await
                    .ok()?
                    .ok()?
                    .into_inner(),
            )
        };
        let nodes = self.consensus.membership().nodes.into_iter().map(|(id, node)| (id, node.address));
        join_all(nodes.map(ask)).await.into_iter().flatten().min_by_key(|state| state.trouble.is_some())
    }

    /// Lets the recorder try the objects that a restore could not read. A hole shows only as a failure.
    pub(crate) async fn report_damage(&self, backup: &Backup, has_failed: bool) {
        let (group, suspects) = (backup.group(), backup.take_suspects());
        if has_failed || !suspects.is_empty() {
            let request = v1::RecorderRequest {
                group: group.to_string(),
                survey: true,
                suspects,
                ..Default::default()
            };
            self.ask_recorders(group, &request).await;
        }
    }
}

impl BackupsService {
    async fn open(&self, requester: &Requester, group: &str) -> Result<Backup, Status> {
        let name: GroupName = refuse::name(group, "group")?;
        self.api.guard.permit(&requester.caller, AccessRole::Admin, Scope::Group(&name), ACTION)?;
        let spec = self.api.spec_to_read(&name);
        let (config, spec) = (self.api.services.latest(), spec.ok_or_else(|| refuse::unknown_group(&name))?);
        if spec.backup().is_none() {
            let message =
                format!("{name} has no backup_store; name the store of an earlier backup by --store");
            return Err(Refusal::rule("no_backup", message).into());
        }
        if let Some((with, of, backup)) = &*self.opened.lock()
            && Arc::ptr_eq(with, &config)
            && *of == spec
        {
            return Ok(backup.clone());
        }
        let opened = blocking(move || {
            config.backup.open(&spec, Versions::Current).map(|backup| (config, spec, backup))
        })
        .await;
        let opened =
            opened.map_err(|error| self.unavailable(&error))?.map_err(|why| self.unavailable(&why))?;
        Ok(self.opened.lock().insert(opened).2.clone())
    }

    fn audit(&self, requester: &Requester, group: &GroupName) -> Result<(), Status> {
        let (mut audited, key) = (self.audited.lock(), (requester.by.clone(), group.clone()));
        audited.retain(|_, at| now().since(*at) < AUDITED_EVERY);
        let operation =
            Operation::new(ACTION, vec![group.clone()], format!("through n{}", self.api.services.me));
        if !audited.contains_key(&key) && !self.api.trail.note_read(requester, &operation) {
            return Err(self.unavailable(&"too many entries wait for the audit trail"));
        }
        audited.entry(key).or_insert_with(now);
        Ok(())
    }

    fn unavailable(&self, why: &dyn std::fmt::Display) -> Status {
        Refusal::Unavailable { message: format!("n{} cannot read the backup: {why}", self.api.services.me) }
            .into()
    }
}
