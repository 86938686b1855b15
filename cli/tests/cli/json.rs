//! JSON of the command line and of a node's pages.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
};

use kelda_proto::v1::{AssignmentMove, GetStatusResponse, Node, PartitionAssignment};
use prost_types::Timestamp;
use serde_json::{Value, json};

use crate::support::{Broker, json};

fn page(broker: &Broker, path: &str) -> Value {
    let mut stream = TcpStream::connect(&broker.address).expect("the broker listens");
    let request = format!(
        "GET {path} HTTP/1.1\r\nhost: {}\r\nconnection: close\r\n\r\n",
        broker.address
    );
    stream.write_all(request.as_bytes()).expect("written");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("text");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
    assert!(head.starts_with("HTTP/1.1 200"), "{head}");
    json(body)
}

/// The value with its numbers forgotten: they move.
fn without_numbers(value: Value) -> Value {
    match value {
        Value::Number(_) => Value::from(0),
        Value::Array(all) => all.into_iter().map(without_numbers).collect(),
        Value::Object(all) => {
            let all = all.into_iter();
            Value::Object(all.map(|(name, it)| (name, without_numbers(it))).collect())
        }
        other => other,
    }
}

#[test]
fn pages_and_commands_show_the_same() {
    let broker = Broker::ephemeral();
    for (path, command) in [
        ("/cluster/status", "status"),
        ("/admin/assignment-plan", "plan"),
    ] {
        let told = broker.kelda(&["cluster", command, "-o", "json"]).json();
        let page = page(&broker, path);
        assert_eq!(without_numbers(page), without_numbers(told), "{path}");
    }
}

#[test]
fn old_names_have_the_values_of_the_new_ones() {
    let broker = Broker::ephemeral();
    let topic = broker.kelda(&["topic", "create", "t", "-o", "json"]).json();
    let partition = &topic["partitions"][0];
    assert_eq!([&partition["leader"], &partition["leader_id"]], [1, 1]);
    let status = page(&broker, "/cluster/status");
    assert_eq!(
        [&status["catalog_leader"], &status["catalog_leader_id"]],
        [1, 1]
    );
    let text = status["start_time"].as_str().expect("text");
    let time: Timestamp = text.parse().expect("a time");
    let milliseconds = time.seconds * 1000 + i64::from(time.nanos / 1_000_000);
    assert_eq!(status["start_time_ms"], milliseconds);
}

#[test]
fn old_names_have_zero_or_no_text_where_the_new_ones_have_null() {
    let moved = json!(AssignmentMove {
        old_replica_ids: vec![1],
        new_replica_ids: vec![2, 3],
        new_leader_id: Some(3),
        ..Default::default()
    });
    let assigned = json!(PartitionAssignment {
        replica_ids: vec![4],
        ..Default::default()
    });
    let alone = json!(Node::default());
    let peer = json!(Node {
        peer_address: Some("a:1".to_owned()),
        ..Default::default()
    });
    let status = json!(GetStatusResponse::default());
    for (message, new, old, values) in [
        (&moved, "old_replica_ids", "replicas_before", "[[1],[1]]"),
        (&moved, "new_replica_ids", "replicas_after", "[[2,3],[2,3]]"),
        (&moved, "old_leader_id", "leader_before", "[null,0]"),
        (&moved, "new_leader_id", "leader_after", "[3,3]"),
        (&assigned, "replica_ids", "replicas", "[[4],[4]]"),
        (&assigned, "leader_id", "leader", "[null,0]"),
        (&status, "catalog_leader_id", "catalog_leader", "[null,0]"),
        (&alone, "peer_address", "raft_address", r#"[null,""]"#),
        (&peer, "peer_address", "raft_address", r#"["a:1","a:1"]"#),
    ] {
        assert_eq!(json!([message[new], message[old]]), json(values), "{old}");
    }
}
