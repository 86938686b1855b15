//! The APIs of the members of a consumer group.

use bytes::Bytes;

use crate::ErrorCode;
use crate::wire::structs;

structs! {
    /// Joins the next generation of a consumer group.
    JoinGroupRequest {
        group_id: String;
        session_timeout_ms: i32;
        rebalance_timeout_ms: i32 = -1, in 1..;
        member_id: String;
        /// Only a static member has one.
        group_instance_id: Option<String>, in 5..;
        protocol_type: String;
        protocols: Vec<JoinGroupRequestProtocol>;
    }

    /// An element of [`JoinGroupRequest::protocols`].
    JoinGroupRequestProtocol {
        name: String;
        metadata: Bytes;
    }

    /// The response to [`JoinGroupRequest`].
    JoinGroupResponse {
        throttle_time_ms: i32, in 2..;
        error_code: ErrorCode;
        generation_id: i32 = -1;
        protocol_type: Option<String>, in 7..;
        protocol_name: Option<String>, null from 7;
        leader: String;
        member_id: String;
        /// Empty except for the leader.
        members: Vec<JoinGroupResponseMember>;
    }

    /// An element of [`JoinGroupResponse::members`].
    JoinGroupResponseMember {
        member_id: String;
        group_instance_id: Option<String>, in 5..;
        metadata: Bytes;
    }

    /// Asks for the assignment of a member; the leader brings all of them.
    SyncGroupRequest {
        group_id: String;
        generation_id: i32;
        member_id: String;
        group_instance_id: Option<String>, in 3..;
        protocol_type: Option<String>, in 5..;
        protocol_name: Option<String>, in 5..;
        assignments: Vec<SyncGroupRequestAssignment>;
    }

    /// An element of [`SyncGroupRequest::assignments`].
    SyncGroupRequestAssignment {
        member_id: String;
        assignment: Bytes;
    }

    /// The response to [`SyncGroupRequest`].
    SyncGroupResponse {
        throttle_time_ms: i32, in 1..;
        error_code: ErrorCode;
        protocol_type: Option<String>, in 5..;
        protocol_name: Option<String>, in 5..;
        assignment: Bytes;
    }

    /// Keeps the session of a member alive.
    HeartbeatRequest {
        group_id: String;
        generation_id: i32;
        member_id: String;
        group_instance_id: Option<String>, in 3..;
    }

    /// The response to [`HeartbeatRequest`].
    HeartbeatResponse {
        throttle_time_ms: i32, in 1..;
        error_code: ErrorCode;
    }

    /// Removes members from a consumer group.
    LeaveGroupRequest {
        group_id: String;
        member_id: String, in 0..=2;
        members: Vec<LeaveGroupRequestMember>, in 3..;
    }

    /// An element of [`LeaveGroupRequest::members`].
    LeaveGroupRequestMember {
        member_id: String;
        group_instance_id: Option<String>;
    }

    /// The response to [`LeaveGroupRequest`].
    LeaveGroupResponse {
        throttle_time_ms: i32, in 1..;
        error_code: ErrorCode;
        members: Vec<LeaveGroupResponseMember>, in 3..;
    }

    /// An element of [`LeaveGroupResponse::members`].
    LeaveGroupResponseMember {
        member_id: String;
        group_instance_id: Option<String>;
        error_code: ErrorCode;
    }
}
