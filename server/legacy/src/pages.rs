//! The two HTTP pages whose JSON has changed.

use prost_types::Timestamp;
use serde_json::{Value, json};

use crate::{addresses::Addresses, call::Call, cluster, produce::UNKNOWN};

/// Makes the old page of today's.
pub(crate) type Page = fn(&Call, &Value) -> Value;

pub(crate) fn page(path: &str) -> Option<Page> {
    match path {
        "/cluster/status" => Some(status),
        "/admin/assignment-plan" => Some(plan),
        _ => None,
    }
}

fn status(call: &Call, page: &Value) -> Value {
    let (node, storage, limits) = (&page["node"], &page["storage"], &page["limits"]);
    let cluster_id = page["cluster_id"].as_str().map(str::to_owned);
    let address = node["address"].as_str().unwrap_or_default();
    let start_time = page["start_time"].as_str();
    let start_time = start_time.and_then(|it| it.parse::<Timestamp>().ok());
    let (topics, partitions) = cluster::hidden(call);
    let less = |name: &str, hidden: i32| (number(&page[name]) - i64::from(hidden)).max(0);
    let partition_count = less("partition_count", partitions);
    json!({
        "cluster_id": cluster_id.unwrap_or_else(|| cluster::public_id(&call.cluster.id())),
        "node": {
            "id": node["id"],
            "name": node["name"],
            "address": Addresses::of(call).legacy(address),
            "version": node["version"],
        },
        "ready": page["ready"],
        "catalog_leader": number(&page["catalog_leader_id"]),
        "node_count": page["node_count"],
        "topic_count": less("topic_count", topics),
        "partition_count": partition_count,
        "leaderless_partition_count": number(&page["leaderless_partition_count"]).min(partition_count),
        "storage": {
            "used_bytes": storage["used_bytes"],
            "free_bytes": storage["free_bytes"].as_i64().unwrap_or(UNKNOWN),
            "reusable_bytes": storage["reusable_bytes"],
            "floor_bytes": storage["floor_bytes"],
            "writable": storage["writable"],
        },
        "limits": {
            "record_bytes_max": limits["record_bytes_max"],
            "batch_bytes_max": limits["batch_bytes_max"],
            "request_bytes_max": limits["request_bytes_max"],
            "batch_records_max": limits["batch_records_max"],
            "record_headers_max": limits["record_headers_max"],
            "decompressed_bytes_max": limits["decompressed_bytes_max"],
        },
        "start_time_ms": start_time.map(|it| it.seconds * 1000 + i64::from(it.nanos) / 1_000_000),
    })
}

fn plan(call: &Call, page: &Value) -> Value {
    let old_move = |it: &Value| {
        json!({
            "topic": it["topic"],
            "partition": it["partition"],
            "replicas_before": it["old_replica_ids"],
            "replicas_after": it["new_replica_ids"],
            "leader_before": number(&it["old_leader_id"]),
            "leader_after": number(&it["new_leader_id"]),
            "reason": it["reason"],
        })
    };
    let moves = page["moves"].as_array().into_iter().flatten();
    let moves = moves.filter(|it| !it["topic"].as_str().is_some_and(|name| call.hides(name)));
    json!({
        "moves": moves.map(old_move).collect::<Vec<_>>(),
        "moving_partition_count": page["moving_partition_count"],
    })
}

/// The old pages had 0 where today's have null.
fn number(value: &Value) -> i64 {
    value.as_i64().unwrap_or(0)
}
