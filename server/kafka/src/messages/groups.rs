//! The APIs that manage consumer groups.

use bytes::Bytes;

use crate::ErrorCode;
use crate::wire::structs;

structs! {
    /// Lists consumer groups.
    ListGroupsRequest {
        states_filter: Vec<String>, in 4..;
    }

    /// The response to [`ListGroupsRequest`].
    ListGroupsResponse {
        throttle_time_ms: i32, in 1..;
        error_code: ErrorCode;
        groups: Vec<ListGroupsResponseGroup>;
    }

    /// An element of [`ListGroupsResponse::groups`].
    ListGroupsResponseGroup {
        group_id: String;
        protocol_type: String;
        group_state: String, in 4..;
    }

    /// Asks for the state and the members of consumer groups.
    DescribeGroupsRequest {
        groups: Vec<String>;
        include_authorized_operations: bool, in 3..;
    }

    /// The response to [`DescribeGroupsRequest`].
    DescribeGroupsResponse {
        throttle_time_ms: i32, in 1..;
        groups: Vec<DescribeGroupsResponseGroup>;
    }

    /// An element of [`DescribeGroupsResponse::groups`].
    DescribeGroupsResponseGroup {
        error_code: ErrorCode;
        group_id: String;
        group_state: String;
        protocol_type: String;
        /// The name of the chosen protocol.
        protocol_data: String;
        members: Vec<DescribeGroupsResponseMember>;
        authorized_operations: i32 = i32::MIN, in 3..;
    }

    /// An element of [`DescribeGroupsResponseGroup::members`].
    DescribeGroupsResponseMember {
        member_id: String;
        group_instance_id: Option<String>, in 4..;
        client_id: String;
        client_host: String;
        member_metadata: Bytes;
        member_assignment: Bytes;
    }

    /// Deletes consumer groups with their offsets.
    DeleteGroupsRequest {
        groups: Vec<String>;
    }

    /// The response to [`DeleteGroupsRequest`].
    DeleteGroupsResponse {
        throttle_time_ms: i32;
        groups: Vec<DeleteGroupsResponseGroup>;
    }

    /// An element of [`DeleteGroupsResponse::groups`].
    DeleteGroupsResponseGroup {
        group_id: String;
        error_code: ErrorCode;
    }
}
