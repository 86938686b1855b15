//! The home partitions of idempotency keys, while a topic grows.

use kelda_proto::internal::v1::IdempotencyStamp;

use super::*;

#[test]
fn a_key_passes_its_former_homes_for_ten_minutes() {
    let mut catalog = three_nodes();
    apply(&mut catalog, create("a", &[&[1]])).unwrap();
    apply(&mut catalog, add(1, "a", 1, &[&[1]])).unwrap();
    assert!(
        catalog.topic("a").unwrap().growths.is_empty(),
        "old nodes lack the field"
    );
    catalog.protocol = crate::protocol::SECOND;
    apply(&mut catalog, add(1, "a", 2, &[&[1]])).unwrap();
    let grow = UpdateTopic {
        name: "a".to_owned(),
        topic_id: 1,
        partition_count_before: 3,
        partitions: sets(&[&[1]]),
        ..UpdateTopic::default()
    };
    apply(&mut catalog, Command::UpdateTopic(grow)).unwrap();

    let restored = Catalog::restore(catalog.state()).unwrap();
    for (key_high, partition_count, now_ms, expected) in [
        (11, 4, 0, &[1, 2, 3][..]),
        (11, 4, 601_000, &[1, 2, 3]),
        (11, 4, 601_001, &[3]),
        (11, 3, 1000, &[1, 2]),
        (11, 2, 1000, &[1]),
        (12, 4, 1000, &[0]),
    ] {
        let stamp = IdempotencyStamp {
            key_high,
            partition_count,
            ..IdempotencyStamp::default()
        };
        let homes = restored.topic("a").unwrap().homes(&stamp, now_ms);
        assert_eq!(homes.iter().map(|it| it.0).collect::<Vec<_>>(), expected);
    }
    let later = CatalogCommand {
        time_ms: 601_001,
        command: Some(add(1, "a", 4, &[&[1]])),
    };
    catalog.apply(&later).unwrap();
    assert_eq!(catalog.topic("a").unwrap().growths.len(), 1);
}

#[test]
fn a_longer_window_keeps_the_former_homes_for_longer() {
    let mut catalog = three_nodes();
    catalog.protocol = crate::protocol::THIRD;
    apply(&mut catalog, create("a", &[&[1]])).unwrap();
    let change = UpdateTopic {
        name: "a".to_owned(),
        topic_id: 1,
        partition_count_before: 1,
        partitions: sets(&[&[1]]),
        config: Some(TopicConfig {
            idempotency_window_ms: Some(4_000_000),
            ..TopicConfig::default()
        }),
        ..UpdateTopic::default()
    };
    apply(&mut catalog, Command::UpdateTopic(change)).unwrap();
    let stamp = IdempotencyStamp {
        key_high: 1,
        partition_count: 2,
        ..IdempotencyStamp::default()
    };
    let homes = |now_ms| catalog.topic("a").unwrap().homes(&stamp, now_ms).len();
    assert_eq!([5_451_000, 5_451_001].map(homes), [2, 1]);
}

#[test]
fn a_shorter_window_keeps_the_former_homes_while_keys_of_the_longer_one_last() {
    let window = |window_ms| {
        let config = TopicConfig {
            idempotency_window_ms: window_ms,
            ..TopicConfig::default()
        };
        update(1, "a", &["idempotency_window_ms"], config)
    };
    let (grow, shorten) = (add(1, "a", 1, &[&[1]]), window(None));
    for commands in [[grow.clone(), shorten.clone()], [shorten, grow]] {
        let mut catalog = three_nodes();
        catalog.protocol = crate::protocol::THIRD;
        apply(&mut catalog, create("a", &[&[1]])).unwrap();
        apply(&mut catalog, window(Some(4_000_000))).unwrap();
        for command in commands {
            apply(&mut catalog, command).unwrap();
        }
        let catalog = Catalog::restore(catalog.state()).unwrap();
        let stamp = IdempotencyStamp {
            key_high: 1,
            partition_count: 2,
            ..IdempotencyStamp::default()
        };
        let homes = |now_ms| catalog.topic("a").unwrap().homes(&stamp, now_ms).len();
        assert_eq!([5_451_000, 5_451_001].map(homes), [2, 1]);
    }
}
