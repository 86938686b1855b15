use tonic_types::StatusExt as _;

use super::*;

#[test]
fn partitions_have_the_ids_of_their_replicas_and_minus_one_for_what_is_not_known() {
    let replica = |node_id| new::Replica {
        node_id,
        state: 1,
        ..Default::default()
    };
    let known = new::PartitionInfo {
        partition: 1,
        leader_id: Some(2),
        replicas: vec![replica(1), replica(2)],
        log_start_offset: Some(0),
        end_offset: Some(4),
        size_bytes: Some(5),
        tier: None,
    };
    let create_time = Some(prost_types::Timestamp {
        seconds: 8,
        nanos: 9,
    });
    let topic = Some(new::Topic {
        name: "orders".into(),
        id: 7,
        partition_count: 2,
        replication_factor: 3,
        config: Some(new::TopicConfig {
            keep_until_settled: None,
            retention_ms: Some(1),
            retention_bytes: Some(2),
            record_bytes_max: Some(3),
            batch_bytes_max: Some(4),
            ..Default::default()
        }),
        create_time,
        stale_nodes: Vec::new(),
        partitions: vec![new::PartitionInfo::default(), known],
        ..Default::default()
    });
    let sent = new::GetTopicResponse { topic };
    let unknown = old::Partition {
        log_start_offset: -1,
        end_offset: -1,
        size_bytes: -1,
        ..Default::default()
    };
    let known = old::Partition {
        partition: 1,
        leader: 2,
        replicas: vec![1, 2],
        log_start_offset: 0,
        end_offset: 4,
        size_bytes: 5,
    };
    let topic = Some(old::Topic {
        name: "orders".into(),
        id: 7,
        partition_count: 2,
        replication_factor: 3,
        config: Some(old::TopicConfig {
            retention_ms: Some(1),
            retention_bytes: Some(2),
            record_bytes_max: Some(3),
            batch_bytes_max: Some(4),
        }),
        create_time,
        partitions: vec![unknown, known],
    });
    let expected = old::GetTopicResponse { topic };
    for method in ["CreateTopic", "GetTopic", "UpdateTopic", "AddPartitions"] {
        assert_response(&call(&format!("TopicService/{method}")), &sent, &expected);
    }
}

#[test]
fn the_topic_of_consumer_groups_is_listed_only_if_a_client_has_created_it() {
    let topic = |name: &str| new::Topic {
        name: name.into(),
        ..Default::default()
    };
    let sent = new::ListTopicsResponse {
        topics: vec![topic(GROUPS_TOPIC), topic("orders"), topic("just-created")],
        next_page_token: String::new(),
    };
    for (groups_has_records, hidden) in [(false, 1), (true, 0)] {
        let known = Known {
            groups_has_records,
            ..Known::default()
        };
        let mut expected = sent.clone();
        expected.topics.drain(..hidden);
        assert_response(&known.call("TopicService/ListTopics"), &sent, &expected);
    }
}

#[test]
fn a_trim_of_minus_one_is_all_and_one_of_zero_is_given() {
    let trim = |(partition, before_offset)| old::PartitionTrim {
        partition,
        before_offset,
    };
    let sent = old::DeleteRecordsRequest {
        topic: "orders".into(),
        partitions: [(0, 0), (1, -1), (2, 5), (3, -2)].map(trim).to_vec(),
    };
    let expected = new::DeleteRecordsRequest {
        topic: "orders".into(),
        partitions: vec![
            new::PartitionTrim::before(0, 0),
            new::PartitionTrim::all(1),
            new::PartitionTrim::before(2, 5),
            new::PartitionTrim::before(3, -2),
        ],
        ..Default::default()
    };
    let got: new::DeleteRecordsRequest =
        request(&call("TopicService/DeleteRecords"), &sent).unwrap();
    assert_eq!(got, expected);
}

#[test]
fn offsets_come_without_the_id_of_their_topic() {
    let offsets = vec![new::PartitionOffset {
        partition: 1,
        offset: 2,
        log_start_offset: 3,
        end_offset: 4,
    }];
    let with_id = |topic_id| new::ListOffsetsResponse {
        offsets: offsets.clone(),
        topic_id,
    };
    for method in ["TopicService/ListOffsets", "TopicService/DeleteRecords"] {
        assert_response(&call(method), &with_id(7), &with_id(0));
    }
}

#[test]
fn adding_no_partition_is_refused() {
    for (name, partition_count, passes) in [
        ("orders", 2, false),
        ("orders", 3, false),
        ("orders", 4, true),
        // The broker has better words for these.
        ("orders", 0, true),
        ("unknown", 1, true),
    ] {
        let sent = old::AddPartitionsRequest {
            name: name.into(),
            partition_count,
        };
        match request::<old::AddPartitionsRequest>(&call("TopicService/AddPartitions"), &sent) {
            Ok(got) => assert!(passes && got == sent, "{sent:?}"),
            Err(refused) => {
                assert!(!passes, "{sent:?}");
                let fields = refused.get_details_bad_request().unwrap().field_violations;
                assert_eq!(fields[0].field, "partition_count");
            }
        }
    }
}
