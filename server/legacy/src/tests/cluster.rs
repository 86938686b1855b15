use serde_json::{Value, json};

use super::*;

fn node(address: &str) -> new::Node {
    new::Node {
        id: 1,
        name: "one".into(),
        address: address.into(),
        version: "0.1.0".into(),
        ready: true,
        ..Default::default()
    }
}

fn old_node(address: &str) -> old::Node {
    old::Node {
        id: 1,
        name: "one".into(),
        address: address.into(),
        version: "0.1.0".into(),
        ..Default::default()
    }
}

#[test]
fn no_address_leads_to_a_port_with_todays_contract() {
    for (addresses, expected) in [
        (
            ["10.0.0.1:8080", "[::2]:8080"],
            ["10.0.0.1:7000", "[::2]:7000"],
        ),
        // The legacy port of this node is the ordinary one of the other.
        (["10.0.0.1:8080", "10.0.0.2:7000"], ["10.0.0.1:7000"; 2]),
        (["10.0.0.1:8080", "10.0.0.2:18080"], ["10.0.0.1:7000"; 2]),
        (["[::1]:8080", "[::1]:8081"], ["[::1]:7000"; 2]),
    ] {
        let known = Known {
            addresses: addresses.to_vec(),
            ..Known::default()
        };
        let nodes = addresses.map(node).to_vec();
        let sent = new::ListNodesResponse { nodes };
        let nodes = expected.map(old_node).to_vec();
        let call = known.call("ClusterService/ListNodes");
        assert_response(&call, &sent, &old::ListNodesResponse { nodes });
    }
}

#[test]
fn a_drained_node_has_its_legacy_address() {
    let sent = new::DrainNodeResponse {
        node: Some(node("10.0.0.2:8080")),
    };
    let node = Some(old_node("10.0.0.2:7000"));
    let call = call("ClusterService/DrainNode");
    assert_response(&call, &sent, &old::DrainNodeResponse { node });
}

fn status(cluster_id: Option<&str>, free_bytes: Option<i64>) -> new::GetStatusResponse {
    new::GetStatusResponse {
        cluster_id: cluster_id.map(str::to_owned),
        cluster_digest: None,
        tier: None,
        node: Some(node("10.0.0.1:8080")),
        ready: true,
        catalog_leader_id: free_bytes.map(|_| 2),
        node_count: 2,
        topic_count: 2,
        partition_count: 19,
        leaderless_partition_count: 19,
        storage: Some(new::StorageStatus {
            used_bytes: 1,
            free_bytes,
            floor_bytes: 2,
            writable: true,
            reusable_bytes: 3,
        }),
        limits: Some(new::Limits {
            record_bytes_max: 1,
            batch_bytes_max: 2,
            request_bytes_max: 3,
            batch_records_max: 4,
            record_headers_max: 5,
            decompressed_bytes_max: 6,
            partition_sessions_max: 7,
            ..Default::default()
        }),
        start_time: Some(prost_types::Timestamp {
            seconds: 5,
            nanos: 7_000_000,
        }),
    }
}

fn page(path: &str, sent: &Value) -> Value {
    let call = Known::default().at(path);
    assert!(call.is_for_changed_page());
    serde_json::from_slice(&call.page(sent.to_string().as_bytes()).unwrap()).unwrap()
}

#[test]
fn the_status_counts_only_what_old_programs_see() {
    for (free_bytes, old_free_bytes, leader) in [(Some(0), 0, 2), (None, -1, 0)] {
        let sent = status(Some("told"), free_bytes);
        let got: old::GetStatusResponse = response(&call("ClusterService/GetStatus"), &sent);
        assert_eq!((&*got.cluster_id, got.catalog_leader), ("told", leader));
        assert_eq!(got.node, Some(old_node("10.0.0.1:7000")));
        let counts = (
            got.topic_count,
            got.partition_count,
            got.leaderless_partition_count,
        );
        assert_eq!(counts, (1, 3, 3));
        assert_eq!(got.storage.unwrap().free_bytes, old_free_bytes);
        let expected = json!({
            "cluster_id": "told",
            "node": {"id": 1, "name": "one", "address": "10.0.0.1:7000", "version": "0.1.0"},
            "ready": true,
            "catalog_leader": leader,
            "node_count": 2,
            "topic_count": 1,
            "partition_count": 3,
            "leaderless_partition_count": 3,
            "storage": {
                "used_bytes": 1, "free_bytes": old_free_bytes, "floor_bytes": 2, "reusable_bytes": 3, "writable": true,
            },
            "limits": {
                "record_bytes_max": 1, "batch_bytes_max": 2, "request_bytes_max": 3,
                "batch_records_max": 4, "record_headers_max": 5, "decompressed_bytes_max": 6,
            },
            "start_time_ms": 5007,
        });
        assert_eq!(page("/cluster/status", &json!(sent)), expected);
    }
}

#[test]
fn a_secret_cluster_id_has_a_stand_in_of_the_same_form() {
    let told = |id| {
        let call = Known {
            id,
            ..Known::default()
        }
        .call("ClusterService/GetStatus");
        response::<old::GetStatusResponse>(&call, &status(None, None)).cluster_id
    };
    let secret = Known::default().id;
    // Programs store it, so it must stay the same in every release.
    assert_eq!(told(secret), "3fcb0d7b3362d7b438d90f2577d6496c");
    assert_ne!(told("another"), told(secret));
    let page = page("/cluster/status", &json!(status(None, None)));
    assert_eq!(page["cluster_id"], told(secret));
}

#[test]
fn a_plan_has_the_old_names_and_no_moves_of_the_hidden_topic() {
    let of = |topic: &str, old_leader_id, new_leader_id| new::AssignmentMove {
        topic: topic.into(),
        partition: 1,
        old_replica_ids: vec![1],
        new_replica_ids: vec![2],
        old_leader_id,
        new_leader_id,
        reason: new::AssignmentReason::NodeDraining.into(),
        topic_id: 7,
    };
    let sent = new::GetAssignmentPlanResponse {
        moves: vec![
            of("orders", Some(1), None),
            of(GROUPS_TOPIC, None, None),
            of("orders", None, Some(2)),
        ],
        moving_partition_count: 4,
    };
    let leaders = [(1, 0), (0, 2)];
    let moves = leaders.map(|(leader_before, leader_after)| old::AssignmentMove {
        topic: "orders".into(),
        partition: 1,
        replicas_before: vec![1],
        replicas_after: vec![2],
        leader_before,
        leader_after,
        reason: old::AssignmentReason::NodeDraining.into(),
    });
    let expected = old::GetAssignmentPlanResponse {
        moves: moves.to_vec(),
        moving_partition_count: 4,
    };
    for method in [
        "ClusterService/GetAssignmentPlan",
        "ClusterService/Rebalance",
    ] {
        assert_response(&call(method), &sent, &expected);
    }
    let moves = leaders.map(|(before, after)| {
        json!({
            "topic": "orders", "partition": 1, "replicas_before": [1], "replicas_after": [2],
            "leader_before": before, "leader_after": after, "reason": "node_draining",
        })
    });
    let expected = json!({"moves": moves, "moving_partition_count": 4});
    assert_eq!(page("/admin/assignment-plan", &json!(sent)), expected);
}

#[test]
fn a_watch_has_legacy_addresses_and_nothing_of_the_hidden_topic() {
    use new::watch_cluster_response::Event;

    let update = |node, topics: &[&str], topic_id| {
        let topic = |name: &&str| new::Topic {
            name: (*name).into(),
            ..Default::default()
        };
        let place = |name: &&str| new::PartitionAssignment {
            topic: (*name).into(),
            leader_id: Some(1),
            replica_ids: vec![1, 2],
            topic_id,
            ..Default::default()
        };
        new::ClusterUpdate {
            nodes: vec![node],
            removed_node_ids: vec![3],
            topics: topics.iter().map(topic).collect(),
            removed_topics: topics.iter().map(ToString::to_string).collect(),
            partitions: topics.iter().map(place).collect(),
            more: true,
        }
    };
    let told = new::Node {
        ready: false,
        ..node("10.0.0.2:7000")
    };
    for kind in [Event::State, Event::Change] {
        let event = |update| new::WatchClusterResponse {
            event: Some(kind(update)),
        };
        let sent = event(update(node("10.0.0.2:8080"), &[GROUPS_TOPIC, "orders"], 7));
        let expected = event(update(told.clone(), &["orders"], 0));
        assert_response(&call("ClusterService/WatchCluster"), &sent, &expected);
    }
}
