//! The APIs for the settings of topics and brokers.

use crate::ErrorCode;
use crate::wire::structs;

structs! {
    /// Reads settings.
    DescribeConfigsRequest {
        resources: Vec<DescribeConfigsRequestResource>;
        include_synonyms: bool;
        include_documentation: bool, in 3..;
    }

    /// An element of [`DescribeConfigsRequest::resources`].
    DescribeConfigsRequestResource {
        /// 2 for a topic, 4 for a broker or the cluster.
        resource_type: i8;
        resource_name: String;
        /// `None` asks for all.
        configuration_keys: Option<Vec<String>>;
    }

    /// The response to [`DescribeConfigsRequest`].
    DescribeConfigsResponse {
        throttle_time_ms: i32;
        resources: Vec<DescribeConfigsResponseResource>;
    }

    /// An element of [`DescribeConfigsResponse::resources`].
    DescribeConfigsResponseResource {
        error_code: ErrorCode;
        error_message: Option<String>;
        /// 2 for a topic, 4 for a broker or the cluster.
        resource_type: i8;
        resource_name: String;
        configs: Vec<DescribeConfigsResponseConfig>;
    }

    /// An element of [`DescribeConfigsResponseResource::configs`].
    DescribeConfigsResponseConfig {
        name: String;
        value: Option<String>;
        read_only: bool;
        config_source: i8 = -1;
        is_sensitive: bool;
        synonyms: Vec<DescribeConfigsResponseSynonym>;
        config_type: i8, in 3..;
        documentation: Option<String>, in 3..;
    }

    /// An element of [`DescribeConfigsResponseConfig::synonyms`].
    DescribeConfigsResponseSynonym {
        name: String;
        value: Option<String>;
        source: i8;
    }

    /// Replaces all settings of a resource.
    AlterConfigsRequest {
        resources: Vec<AlterConfigsRequestResource>;
        validate_only: bool;
    }

    /// An element of [`AlterConfigsRequest::resources`].
    AlterConfigsRequestResource {
        /// 2 for a topic, 4 for a broker or the cluster.
        resource_type: i8;
        resource_name: String;
        configs: Vec<AlterConfigsRequestConfig>;
    }

    /// An element of [`AlterConfigsRequestResource::configs`].
    AlterConfigsRequestConfig {
        name: String;
        value: Option<String>;
    }

    /// The response to [`AlterConfigsRequest`].
    AlterConfigsResponse {
        throttle_time_ms: i32;
        resources: Vec<AlterConfigsResponseResource>;
    }

    /// An element of [`AlterConfigsResponse::resources`].
    AlterConfigsResponseResource {
        error_code: ErrorCode;
        error_message: Option<String>;
        /// 2 for a topic, 4 for a broker or the cluster.
        resource_type: i8;
        resource_name: String;
    }

    /// Changes only the settings that it names.
    IncrementalAlterConfigsRequest {
        resources: Vec<IncrementalAlterConfigsRequestResource>;
        validate_only: bool;
    }

    /// An element of [`IncrementalAlterConfigsRequest::resources`].
    IncrementalAlterConfigsRequestResource {
        /// 2 for a topic, 4 for a broker or the cluster.
        resource_type: i8;
        resource_name: String;
        configs: Vec<IncrementalAlterConfigsRequestConfig>;
    }

    /// An element of [`IncrementalAlterConfigsRequestResource::configs`].
    IncrementalAlterConfigsRequestConfig {
        name: String;
        /// 0 sets, 1 deletes, 2 adds to a list, and 3 removes from one.
        config_operation: i8;
        value: Option<String>;
    }

    /// The response to [`IncrementalAlterConfigsRequest`].
    IncrementalAlterConfigsResponse {
        throttle_time_ms: i32;
        resources: Vec<IncrementalAlterConfigsResponseResource>;
    }

    /// An element of [`IncrementalAlterConfigsResponse::resources`].
    IncrementalAlterConfigsResponseResource {
        error_code: ErrorCode;
        error_message: Option<String>;
        /// 2 for a topic, 4 for a broker or the cluster.
        resource_type: i8;
        resource_name: String;
    }
}
