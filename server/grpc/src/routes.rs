//! Finds the service of a call by its name.
//!
//! Every generated service has the same response and the same boxed future, so a match is all it takes: no further
//! box, no clone of a table, and no path parameters that nobody reads.

use std::{
    convert::Infallible,
    future,
    sync::Arc,
    task::{Context, Poll},
};

use futures::future::BoxFuture;
use http::{Request, Response};
use kelda_admission::{Pool, ReceiveBody};
use kelda_broker::Broker;
use kelda_proto::{
    limits::{GROUP_REQUEST_BYTES_MAX, REQUEST_BYTES_MAX},
    v1::{
        auth_service_server::{self, AuthServiceServer},
        backup_service_server::{self, BackupServiceServer},
        cluster_service_server::{self, ClusterServiceServer},
        consume_service_server,
        group_service_server::{self, GroupServiceServer},
        job_service_server, produce_service_server,
        schema_service_server::{self, SchemaServiceServer},
        stats_service_server::{self, StatsServiceServer},
        table_service_server,
        topic_service_server::{self, TopicServiceServer},
        transaction_service_server,
    },
};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic_health::pb::health_server::{self, HealthServer};
use tower::Service;

use super::{
    Options,
    auth::Auth,
    backup::Backup,
    cluster::Cluster,
    consume::Consume,
    groups::ConsumerGroupService,
    health::HealthService,
    health_list::{self, HealthList},
    jobs::JobApi,
    measured::measured,
    produce::Produce,
    reflection::{self, Boxed},
    schemas::Schemas,
    stats::StatsApi,
    status::unimplemented,
    tables::TableApi,
    topics::Topics,
    transactions::TransactionApi,
};

/// Names of reflection's services.
pub(super) const REFLECTION_V1: &str = "grpc.reflection.v1.ServerReflection";
pub(super) const REFLECTION_V1ALPHA: &str = "grpc.reflection.v1alpha.ServerReflection";

/// The services that health knows.
const SERVICE_NAMES: [&str; 12] = [
    produce_service_server::SERVICE_NAME,
    consume_service_server::SERVICE_NAME,
    group_service_server::SERVICE_NAME,
    topic_service_server::SERVICE_NAME,
    cluster_service_server::SERVICE_NAME,
    backup_service_server::SERVICE_NAME,
    auth_service_server::SERVICE_NAME,
    stats_service_server::SERVICE_NAME,
    schema_service_server::SERVICE_NAME,
    job_service_server::SERVICE_NAME,
    table_service_server::SERVICE_NAME,
    transaction_service_server::SERVICE_NAME,
];

/// All gRPC services of a node. A clone costs one reference.
#[derive(Clone)]
pub(super) struct Routes {
    services: Arc<Services>,
}

struct Services {
    produce: Produce,
    consume: Consume,
    groups: GroupServiceServer<ConsumerGroupService>,
    topics: TopicServiceServer<Topics>,
    cluster: ClusterServiceServer<Cluster>,
    backup: BackupServiceServer<Backup>,
    auth: AuthServiceServer<Auth>,
    stats: StatsServiceServer<StatsApi>,
    schemas: SchemaServiceServer<Schemas>,
    tables: Arc<TableApi>,
    jobs: Arc<JobApi>,
    transactions: Arc<TransactionApi>,
    health: HealthServer<HealthService>,
    health_list: HealthList,
    reflection_v1: Boxed,
    reflection_v1alpha: Boxed,
}

impl Routes {
    pub(super) fn new(
        broker: &Broker,
        stopping: &CancellationToken,
        partitions: Arc<Pool>,
        options: &Options,
    ) -> Self {
        let names = SERVICE_NAMES.to_vec();
        let (reflection_v1, reflection_v1alpha) = reflection::services(kelda_proto::DESCRIPTORS)
            .expect("the descriptors were compiled by our own build");
        let produce = Produce {
            producer: Arc::clone(broker.producer()),
            quotas: Arc::clone(broker.quotas()),
            stopping: stopping.clone(),
        };
        let consume = Consume {
            reader: broker.reader().clone(),
            quotas: Arc::clone(broker.quotas()),
            consumer_groups: Arc::clone(broker.consumer_groups()),
            stopping: stopping.clone(),
            partitions,
            unread_timeout: options.unread_timeout,
        };
        let groups = ConsumerGroupService {
            consumer_groups: Arc::clone(broker.consumer_groups()),
            reader: broker.reader().clone(),
            quotas: Arc::clone(broker.quotas()),
            stopping: stopping.clone(),
        };
        let backup = BackupServiceServer::new(Backup {
            groups: groups.clone(),
            topics: Arc::clone(broker.topics()),
            restorer: Arc::clone(broker.restorer()),
            schemas: Arc::clone(broker.schemas()),
        });
        let auth = AuthServiceServer::new(Auth {
            access: Arc::clone(broker.access()),
        });
        let health_list = HealthList {
            services: names.clone(),
            readiness: broker.readiness(),
        };
        let health = HealthService::server(names, broker.readiness(), stopping.clone());
        let cluster = Cluster {
            status: Arc::clone(broker.status()),
            placement: Arc::clone(broker.placement()),
            quotas: Arc::clone(broker.quotas()),
            catalog: broker.catalog().clone(),
            stopping: stopping.clone(),
        };
        Self {
            services: Arc::new(Services {
                tables: Arc::new(TableApi::new(broker, &consume)),
                transactions: TransactionApi::new(broker),
                produce,
                consume,
                auth: auth.max_decoding_message_size(REQUEST_BYTES_MAX),
                backup: backup.max_decoding_message_size(REQUEST_BYTES_MAX),
                groups: GroupServiceServer::new(groups)
                    .max_decoding_message_size(GROUP_REQUEST_BYTES_MAX),
                // As GetStatus says to all clients; tonic would take less.
                topics: TopicServiceServer::new(topics(broker))
                    .max_decoding_message_size(REQUEST_BYTES_MAX),
                cluster: ClusterServiceServer::new(cluster)
                    .max_decoding_message_size(REQUEST_BYTES_MAX),
                stats: StatsApi::server(broker.stats()),
                schemas: Schemas::server(broker.schemas()),
                jobs: JobApi::new(broker),
                health,
                health_list,
                reflection_v1,
                reflection_v1alpha,
            }),
        }
    }
}

fn topics(broker: &Broker) -> Topics {
    Topics {
        consumer_groups: Arc::clone(broker.consumer_groups()),
        topics: Arc::clone(broker.topics()),
        schemas: Arc::clone(broker.schemas()),
        reader: broker.reader().clone(),
        catalog: broker.catalog().clone(),
    }
}

impl Service<Request<ReceiveBody<Body>>> for Routes {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        // All services are always ready.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<ReceiveBody<Body>>) -> Self::Future {
        let services = &self.services;
        let small = |request| measured(request, GROUP_REQUEST_BYTES_MAX);
        let large = |request| measured(request, REQUEST_BYTES_MAX);
        match service_name(request.uri().path()) {
            produce_service_server::SERVICE_NAME => services.produce.call(request),
            consume_service_server::SERVICE_NAME => services.consume.serve(request),
            table_service_server::SERVICE_NAME => services.tables.serve(request),
            transaction_service_server::SERVICE_NAME => services.transactions.serve(request),
            group_service_server::SERVICE_NAME => services.groups.clone().call(small(request)),
            topic_service_server::SERVICE_NAME => services.topics.clone().call(large(request)),
            job_service_server::SERVICE_NAME => services.jobs.serve(request),
            auth_service_server::SERVICE_NAME => services.auth.clone().call(large(request)),
            backup_service_server::SERVICE_NAME => services.backup.clone().call(large(request)),
            stats_service_server::SERVICE_NAME => services.stats.clone().call(small(request)),
            schema_service_server::SERVICE_NAME => services.schemas.clone().call(large(request)),
            cluster_service_server::SERVICE_NAME => services.cluster.clone().call(large(request)),
            _ if request.uri().path() == health_list::PATH => services.health_list.call(request),
            health_server::SERVICE_NAME => services.health.clone().call(request),
            REFLECTION_V1 => services.reflection_v1.clone().call(request),
            REFLECTION_V1ALPHA => services.reflection_v1alpha.clone().call(request),
            _ => Box::pin(future::ready(Ok(unimplemented().into_http()))),
        }
    }
}

/// The service in `/package.Service/Method`; empty if there is none.
pub(super) fn service_name(path: &str) -> &str {
    path.strip_prefix('/')
        .and_then(|path| path.split_once('/'))
        .map_or("", |(service, _method)| service)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_service_is_found_in_the_path() {
        assert_eq!(service_name("/a.B/C"), "a.B");
        for path in ["", "/", "a.B/C", "/a.B"] {
            assert_eq!(service_name(path), "", "{path}");
        }
    }

    #[test]
    fn the_names_of_reflection_are_those_of_its_descriptors() {
        let methods = kelda_admission::Methods::from_descriptors(&reflection::DESCRIPTORS);
        let methods = methods.unwrap();
        for service in [REFLECTION_V1, REFLECTION_V1ALPHA] {
            let path = format!("/{service}/ServerReflectionInfo");
            assert!(methods.get(&path).streaming, "{path}");
        }
    }
}
