//! Metadata and DescribeCluster: the brokers, the topics, and the broker to call for each partition.

mod acls;
mod brokers;
mod ids;
mod requested;

use kelda_broker::{Location, Visibility};
use kelda_kafka::{
    ErrorCode,
    messages::{
        DescribeClusterRequest, DescribeClusterResponse, DescribeClusterResponseBroker,
        MetadataRequest, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition,
        MetadataResponseTopic,
    },
};
use kelda_machine::catalog::Topic;
use kelda_types::{NodeId, access::Resource};

use crate::{Call, Failure};
pub(crate) use acls::{describe_acls, operations};
pub(crate) use brokers::Brokers;
use brokers::broker_id;
pub(crate) use ids::Ids;

/// Memory that a listed topic, partition or setting takes until its response is encoded, about.
const ELEMENT_BYTES: usize = 300;
/// A longer list counts as this many elements, so that every node has room for it.
const ELEMENTS_COUNTED_MAX: usize = 20_000;

const ENDPOINTS_OF_BROKERS: i8 = 1;
const ENDPOINTS_OF_CONTROLLERS: i8 = 2;

pub(crate) async fn metadata(
    call: &Call,
    request: MetadataRequest,
) -> Result<MetadataResponse, Failure> {
    let admin = call.port.broker.topics();
    let visible = Visibility::of(&call.authorizer);
    let (found, mut topics) = match request.topics {
        Some(asked) if !asked.is_empty() || call.header.version > 0 => {
            requested::find(call, asked, request.allow_auto_topic_creation).await
        }
        _ => {
            // Partitions work without a leader of the catalog, so their clients get what this node knows.
            let _ = admin.catch_up().await;
            (admin.all_served(&visible), Vec::new())
        }
    };
    wait_to_list(call, found.iter().map(|it| 1 + it.partitions.len()).sum()).await;
    let located = admin.locate(&visible, found).await;
    let (brokers, ids) = (Brokers::of(call), Ids::of(call));
    let with_rights = request.include_topic_authorized_operations;
    topics.extend(
        located
            .into_iter()
            .map(|(topic, locations)| MetadataResponseTopic {
                error_code: ErrorCode::NONE,
                name: Some(topic.name.clone()),
                topic_id: ids.topic(topic.id),
                is_internal: requested::INTERNAL.contains(&topic.name.as_str()),
                partitions: partitions(&topic, locations, &brokers),
                topic_authorized_operations: operations(
                    call,
                    with_rights,
                    Resource::Topic(&topic.name),
                ),
            }),
    );
    let controller_id = controller_id(call, &brokers);
    let brokers = brokers.into_all().map(|it| MetadataResponseBroker {
        node_id: it.id,
        host: it.host,
        port: it.port,
        rack: it.rack,
    });
    let with_rights = request.include_cluster_authorized_operations;
    Ok(MetadataResponse {
        brokers: brokers.collect(),
        cluster_id: Some(ids.cluster()),
        controller_id,
        topics,
        cluster_authorized_operations: operations(call, with_rights, Resource::Cluster),
        ..Default::default()
    })
}

pub(crate) async fn describe_cluster(
    call: &Call,
    request: DescribeClusterRequest,
) -> Result<DescribeClusterResponse, Failure> {
    let identified = call.authorizer.require_identity(&[]).await;
    identified.map_err(|it| call.failed(it.into()))?;
    if request.endpoint_type != ENDPOINTS_OF_BROKERS {
        let code = match request.endpoint_type {
            ENDPOINTS_OF_CONTROLLERS => ErrorCode::MISMATCHED_ENDPOINT_TYPE,
            _ => ErrorCode::UNSUPPORTED_ENDPOINT_TYPE,
        };
        return Err(call.refuse(
            code,
            "Kelda has only brokers: connect with bootstrap.servers",
        ));
    }
    let brokers = Brokers::of(call);
    let controller_id = controller_id(call, &brokers);
    // `kelda doctor` tells by the order which node an address leads to.
    let brokers = brokers
        .into_own_first()
        .map(|it| DescribeClusterResponseBroker {
            broker_id: it.id,
            host: it.host,
            port: it.port,
            rack: it.rack,
            is_fenced: false,
        });
    let with_rights = request.include_cluster_authorized_operations;
    Ok(DescribeClusterResponse {
        cluster_id: Ids::of(call).cluster(),
        controller_id,
        brokers: brokers.collect(),
        cluster_authorized_operations: operations(call, with_rights, Resource::Cluster),
        ..Default::default()
    })
}

/// Waits until the answer budget has room for a response that is much larger than its request.
pub(crate) async fn wait_to_list(call: &Call, elements: usize) {
    call.answer
        .hold(elements.min(ELEMENTS_COUNTED_MAX) * ELEMENT_BYTES)
        .await;
}

/// Clients send their changes of topics to this broker, although any would do.
fn controller_id(call: &Call, brokers: &Brokers) -> i32 {
    brokers
        .serving(call.port.broker.status().catalog_leader())
        .id
}

fn partitions(
    topic: &Topic,
    locations: Vec<Location>,
    brokers: &Brokers,
) -> Vec<MetadataResponsePartition> {
    let ids = |nodes: &[NodeId]| nodes.iter().copied().map(broker_id).collect();
    let numbered = (0..).zip(topic.partitions.iter().zip(locations));
    let described = numbered.map(|(partition_index, (placed, location))| {
        let (error_code, leader_id) = match location.leader {
            Some(_) => (ErrorCode::NONE, brokers.serving(location.leader).id),
            None => (ErrorCode::LEADER_NOT_AVAILABLE, -1),
        };
        MetadataResponsePartition {
            error_code,
            partition_index,
            leader_id,
            // Committed records are never truncated, so clients have no epoch to check.
            leader_epoch: -1,
            replica_nodes: ids(&placed.replicas),
            isr_nodes: ids(&location.in_sync),
            offline_replicas: ids(&location.offline),
        }
    });
    described.collect()
}
