//! The APIs that describe the cluster.

use crate::wire::structs;
use crate::{ErrorCode, Uuid};

structs! {
    /// Asks for brokers, topics and leaders.
    MetadataRequest {
        /// `None` asks for all, and so does an empty list in version 0.
        topics: Option<Vec<MetadataRequestTopic>>, null from 1;
        allow_auto_topic_creation: bool = true, in 4..;
        include_cluster_authorized_operations: bool, in 8..=10;
        include_topic_authorized_operations: bool, in 8..;
    }

    /// An element of [`MetadataRequest::topics`].
    MetadataRequestTopic {
        topic_id: Uuid, in 10..;
        name: Option<String>, null from 10;
    }

    /// The response to [`MetadataRequest`].
    MetadataResponse {
        throttle_time_ms: i32, in 3..;
        brokers: Vec<MetadataResponseBroker>;
        cluster_id: Option<String>, in 2..;
        controller_id: i32 = -1, in 1..;
        topics: Vec<MetadataResponseTopic>;
        cluster_authorized_operations: i32 = i32::MIN, in 8..=10;
    }

    /// An element of [`MetadataResponse::brokers`].
    MetadataResponseBroker {
        node_id: i32;
        host: String;
        port: i32;
        rack: Option<String>, in 1..;
    }

    /// An element of [`MetadataResponse::topics`].
    MetadataResponseTopic {
        error_code: ErrorCode;
        name: Option<String>, null from 12;
        topic_id: Uuid, in 10..;
        is_internal: bool, in 1..;
        partitions: Vec<MetadataResponsePartition>;
        topic_authorized_operations: i32 = i32::MIN, in 8..;
    }

    /// An element of [`MetadataResponseTopic::partitions`].
    MetadataResponsePartition {
        error_code: ErrorCode;
        partition_index: i32;
        leader_id: i32;
        leader_epoch: i32 = -1, in 7..;
        replica_nodes: Vec<i32>;
        isr_nodes: Vec<i32>;
        offline_replicas: Vec<i32>, in 5..;
    }

    /// Asks for the brokers alone.
    DescribeClusterRequest {
        include_cluster_authorized_operations: bool;
        endpoint_type: i8 = 1, in 1..;
        include_fenced_brokers: bool, in 2..;
    }

    /// The response to [`DescribeClusterRequest`].
    DescribeClusterResponse {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
        endpoint_type: i8 = 1, in 1..;
        cluster_id: String;
        controller_id: i32 = -1;
        brokers: Vec<DescribeClusterResponseBroker>;
        cluster_authorized_operations: i32 = i32::MIN;
    }

    /// An element of [`DescribeClusterResponse::brokers`].
    DescribeClusterResponseBroker {
        broker_id: i32;
        host: String;
        port: i32;
        rack: Option<String>;
        is_fenced: bool, in 2..;
    }

    /// Asks which broker coordinates a consumer group.
    FindCoordinatorRequest {
        key: String;
        /// 0 for a consumer group, 1 for a transactional id.
        key_type: i8, in 1..;
    }

    /// The response to [`FindCoordinatorRequest`].
    FindCoordinatorResponse {
        throttle_time_ms: i32, in 1..;
        error_code: ErrorCode;
        error_message: Option<String>, in 1..;
        node_id: i32;
        host: String;
        port: i32;
    }

    /// Lists access rules; MirrorMaker calls it.
    DescribeAclsRequest {
        resource_type_filter: i8;
        resource_name_filter: Option<String>;
        pattern_type_filter: i8 = 3;
        principal_filter: Option<String>;
        host_filter: Option<String>;
        operation: i8;
        permission_type: i8;
    }

    /// The response to [`DescribeAclsRequest`].
    DescribeAclsResponse {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
        resources: Vec<DescribeAclsResponseResource>;
    }

    /// An element of [`DescribeAclsResponse::resources`].
    DescribeAclsResponseResource {
        /// 2 for a topic, 4 for a broker or the cluster.
        resource_type: i8;
        resource_name: String;
        pattern_type: i8 = 3;
        acls: Vec<DescribeAclsResponseAcl>;
    }

    /// An element of [`DescribeAclsResponseResource::acls`].
    DescribeAclsResponseAcl {
        principal: String;
        host: String;
        operation: i8;
        permission_type: i8;
    }
}
