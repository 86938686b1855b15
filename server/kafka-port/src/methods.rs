//! How the client stack treats each API.

use std::{sync::LazyLock, time::Duration};

use http::Uri;
use kelda_admission::{Method, auth::Rule, front_end::Class};
use kelda_kafka::{Api, Request};

/// How long a member may wait for its assignment. Its request names no timeout, and the coordinator ends the round by itself.
const SYNC_WAIT: Duration = Duration::from_secs(3600);

pub(crate) fn all() -> Vec<Method> {
    let method = |&api: &Api| Method {
        name: name(api).into(),
        streaming: false,
        client_streaming: false,
        probe: api == Api::ApiVersions,
        rule: rule(api),
    };
    Api::ALL.iter().map(method).collect()
}

fn name(api: Api) -> String {
    format!("kafka/{api}")
}

pub(crate) fn path(api: Api) -> Uri {
    static PATHS: LazyLock<Vec<String>> = LazyLock::new(|| {
        Api::ALL
            .iter()
            .map(|&api| format!("/{}", name(api)))
            .collect()
    });
    let at = Api::ALL.iter().position(|it| *it == api);
    Uri::from_static(&PATHS[at.expect("the table has every API")])
}

fn rule(api: Api) -> Rule {
    match api {
        Api::ApiVersions | Api::SaslHandshake | Api::SaslAuthenticate => Rule::Public,
        Api::Produce
        | Api::InitProducerId
        | Api::AddPartitionsToTxn
        | Api::AddOffsetsToTxn
        | Api::TxnOffsetCommit
        | Api::EndTxn
        | Api::OffsetCommit
        | Api::LeaveGroup => Rule::Write,
        // Metadata is not `Filtered`: clients poll it, and a catch-up would keep the catalog awake.
        Api::Metadata
        | Api::Fetch
        | Api::ListOffsets
        | Api::FindCoordinator
        | Api::JoinGroup
        | Api::SyncGroup
        | Api::Heartbeat
        | Api::OffsetFetch
        | Api::DescribeGroups
        | Api::DescribeConfigs
        | Api::DescribeCluster
        | Api::DescribeAcls => Rule::Revocable,
        Api::ListGroups => Rule::Filtered,
        Api::CreateTopics
        | Api::DeleteTopics
        | Api::CreatePartitions
        | Api::DeleteRecords
        | Api::AlterConfigs
        | Api::IncrementalAlterConfigs
        | Api::DeleteGroups
        | Api::OffsetDelete => Rule::AuditedWrite,
    }
}

pub(crate) fn class(request: &Request) -> Class {
    let long_poll = |ms: i32| Class::LongPoll(Duration::from_millis(ms.try_into().unwrap_or(0)));
    match request {
        Request::Fetch(it) => long_poll(it.max_wait_ms),
        Request::JoinGroup(it) => long_poll(it.rebalance_timeout_ms.max(it.session_timeout_ms)),
        Request::SyncGroup(_) => Class::LongPoll(SYNC_WAIT),
        Request::ApiVersions(_) | Request::Heartbeat(_) => Class::Control,
        _ => Class::Call,
    }
}

/// Whether the client expects a response.
pub(crate) fn is_answered(request: &Request) -> bool {
    !matches!(request, Request::Produce(it) if it.acks == 0)
}

/// Whether a client may send this request and close its connection at once, and still expects the effect.
pub(crate) fn outlives_client(request: &Request) -> bool {
    !is_answered(request) || matches!(request.api(), Api::OffsetCommit | Api::LeaveGroup)
}
