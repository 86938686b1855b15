//! Finds the handler of a call by its path.

use std::{
    collections::HashMap,
    convert::Infallible,
    future,
    sync::Arc,
    task::{Context, Poll},
};

use http::Response;
use kelda_admission::Pool;
use kelda_broker::Broker;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic_health::pb::health_server;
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
    methods::*,
    produce::Produce,
    reflection,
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

/// The gRPC services of a port. It is one type for all ports, so the stack around it is compiled once. A clone costs one
/// reference.
#[derive(Clone)]
pub(super) struct Routes(pub(super) Arc<dyn Fn(Incoming) -> Answering + Send + Sync>);

impl Routes {
    pub(super) fn new(
        broker: &Broker,
        stopping: &CancellationToken,
        partitions: Arc<Pool>,
        options: &Options,
    ) -> Self {
        let consume = Consume {
            reader: broker.reader().clone(),
            quotas: Arc::clone(broker.quotas()),
            consumer_groups: Arc::clone(broker.consumer_groups()),
            stopping: stopping.clone(),
            partitions,
            unread_timeout: options.unread_timeout,
        };
        let contract = contract(broker, stopping, consume, options);
        let (reflection_v1, reflection_v1alpha) = reflection::services(kelda_proto::DESCRIPTORS);
        let names = SERVICE_NAMES.to_vec();
        let health_list = HealthList {
            services: names.clone(),
            readiness: broker.readiness(),
        };
        let health = HealthService::server(names, broker.readiness(), stopping.clone());
        Self(Arc::new(move |request| {
            let path = request.uri().path();
            if let Some(route) = contract.get(path) {
                return route(request);
            }
            match service_name(path) {
                _ if path == health_list::PATH => health_list.call(request),
                health_server::SERVICE_NAME => health.clone().call(request),
                REFLECTION_V1 => reflection_v1.clone().call(request),
                REFLECTION_V1ALPHA => reflection_v1alpha.clone().call(request),
                _ => Box::pin(future::ready(Ok(unimplemented().into_http()))),
            }
        }))
    }
}

fn contract(
    broker: &Broker,
    stopping: &CancellationToken,
    consume: Consume,
    options: &Options,
) -> HashMap<&'static str, Route> {
    let produce = Produce {
        producer: Arc::clone(broker.producer()),
        quotas: Arc::clone(broker.quotas()),
        stopping: stopping.clone(),
    };
    let topics = Topics {
        consumer_groups: Arc::clone(broker.consumer_groups()),
        topics: Arc::clone(broker.topics()),
        schemas: Arc::clone(broker.schemas()),
        reader: broker.reader().clone(),
        catalog: broker.catalog().clone(),
    };
    let groups = ConsumerGroupService {
        consumer_groups: Arc::clone(broker.consumer_groups()),
        reader: broker.reader().clone(),
        quotas: Arc::clone(broker.quotas()),
        stopping: stopping.clone(),
    };
    let backup = Backup {
        groups: groups.clone(),
        topics: Arc::clone(broker.topics()),
        cuts: Arc::clone(broker.cuts()),
        restorer: Arc::clone(broker.restorer()),
        schemas: Arc::clone(broker.schemas()),
    };
    let cluster = Cluster {
        status: Arc::clone(broker.status()),
        placement: Arc::clone(broker.placement()),
        quotas: Arc::clone(broker.quotas()),
        catalog: broker.catalog().clone(),
        stopping: stopping.clone(),
    };
    let access = Arc::clone(broker.access());
    let mut routes = HashMap::new();
    Auth { access }.add_to(&mut routes);
    JobApi::new(broker).add_to(&mut routes);
    Schemas(Arc::clone(broker.schemas())).add_to(&mut routes);
    StatsApi(Arc::clone(broker.stats())).add_to(&mut routes);
    TableApi::new(broker, stopping, options).add_to(&mut routes);
    TransactionApi::new(broker).add_to(&mut routes);
    backup.add_to(&mut routes);
    cluster.add_to(&mut routes);
    consume.add_to(&mut routes);
    groups.add_to(&mut routes);
    produce.add_to(&mut routes);
    topics.add_to(&mut routes);
    routes
}

impl Service<Incoming> for Routes {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Answering;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        // All services are always ready.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Incoming) -> Answering {
        self.0(request)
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
