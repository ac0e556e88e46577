//! All gRPC services on one port, and the read-only ones on another.

use super::Api;
use super::acceptor::ConnectionAcceptor;
use super::admin::{AccessService, AdminService, DryRunService, RestoreService};
use super::admission;
use super::directory::DirectoryService;
use super::site::SiteService;
use primacy_node_grpc::Silence;
use primacy_tls::Protocol;
use primacy_wire::FILE_DESCRIPTOR_SET;
use primacy_wire::v1::access_server::AccessServer;
use primacy_wire::v1::admin_server::AdminServer;
use primacy_wire::v1::directory_server::{DirectoryServer, SERVICE_NAME as DIRECTORY};
use primacy_wire::v1::dry_runs_server::DryRunsServer;
use primacy_wire::v1::restores_server::RestoresServer;
use primacy_wire::v1::series_server::SeriesServer;
use primacy_wire::v1::site_server::SiteServer;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tonic::service::Routes;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_reflection::server::Builder;
use tower::Layer;
use tower::util::BoxCloneService;

/// The largest request that a client may send.
const REQUEST_BYTES_MAX: usize = 4 << 20;
/// The largest message of another node: it reports the state of every member, and the past offsets of every
/// primary that is down.
const REPORT_BYTES_MAX: usize = 40 << 20;
/// How long a new connection may send nothing.
const FIRST_WORD_WITHIN: Duration = Duration::from_secs(10);

/// The users of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    /// Nodes and operators.
    Nodes,
    /// Clients that ask for the address of a primary.
    Clients,
}

/// The services for nodes and operators, independent of the transport.
pub(crate) fn routes(api: &Arc<Api>) -> Routes {
    api.consensus
        .raft_service()
        .add_service(directory(api))
        .add_service(SeriesServer::new(super::series::SeriesService(api.clone())))
        .add_service(super::archive::service(api))
        .add_service(super::backups::service(api))
        .add_service(AdminServer::new(AdminService(api.clone())).max_decoding_message_size(REQUEST_BYTES_MAX))
        .add_service(
            AccessServer::new(AccessService(api.clone())).max_decoding_message_size(REQUEST_BYTES_MAX),
        )
        .add_service(primacy_wire::v1::recovery_server::RecoveryServer::new(
            super::recovery::RecoveryService(api.clone()),
        ))
        .add_service(DryRunsServer::new(DryRunService(api.clone())))
        .add_service(RestoresServer::new(RestoreService(api.clone())))
        .add_service(SiteServer::new(SiteService(api.clone())).max_decoding_message_size(REPORT_BYTES_MAX))
}

fn directory(api: &Arc<Api>) -> DirectoryServer<DirectoryService> {
    DirectoryServer::new(DirectoryService(api.clone())).max_decoding_message_size(REQUEST_BYTES_MAX)
}

/// Serves until `stop` is done and the current requests have ended.
pub(crate) async fn serve<H: Health>(
    api: Arc<Api>,
    audience: Audience,
    listener: TcpListener,
    health: HealthServer<H>,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), tonic::transport::Error> {
    let reflection = Builder::configure()
        .register_encoded_file_descriptor_set(FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET);
    let (routes, reflection) = match audience {
        Audience::Nodes => (routes(&api), reflection),
        Audience::Clients => {
            let served = [DIRECTORY, tonic_health::pb::health_server::SERVICE_NAME];
            let reflection = served.into_iter().fold(reflection, Builder::with_service_name);
            (Routes::new(directory(&api)), reflection)
        }
    };
    let router = routes.add_service(health);
    let router = match reflection.build_v1() {
        Ok(service) => router.add_service(service),
        Err(error) => {
            tracing::warn!(%error, "the gRPC reflection service cannot be offered");
            router
        }
    };
    let acceptor = ConnectionAcceptor::new(
        listener,
        &api,
        "grpc",
        Protocol::Grpc,
        Silence::BeforePreface(FIRST_WORD_WITHIN),
        None,
    );
    let incoming = futures::stream::unfold(acceptor, |mut acceptor| async move {
        let connection = acceptor.next().await;
        Some((connection, acceptor))
    });
    let services = admission::layer(api.guard.clone()).layer(router.prepare());
    primacy_node_grpc::serve(BoxCloneService::new(services), Box::pin(incoming), Box::pin(stop)).await
}
