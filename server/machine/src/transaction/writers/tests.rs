use kelda_proto::internal::v1::{
    WriterInit, WriterProducer, WriterScope, WriterTopic, writer_request::Action,
};

use super::{rules::EPOCH_MAX, *};

const INIT: Action = Action::Init(WriterInit {
    timeout_ms: 1000,
    spare_producer_id: 7,
});

fn name(principal: &str, number: usize) -> WriterName {
    WriterName {
        principal: principal.to_owned(),
        transactional_id: number.to_string(),
    }
}

fn add(partitions: std::ops::Range<usize>) -> Action {
    let topic = WriterTopic {
        name: "orders".to_owned(),
        partitions: partitions.map(|it| it as i32).collect(),
    };
    Action::Add(WriterScope {
        topics: [(1, topic)].into(),
        groups: Vec::new(),
    })
}

/// A call of the writer's current producer.
fn call(
    writers: &mut Writers,
    name: &WriterName,
    action: Action,
    now_ms: i64,
) -> Result<(), WriterRefusal> {
    let request = WriterRequest {
        name: Some(name.clone()),
        producer: writers.get(name).and_then(|it| it.producer),
        action: Some(action),
    };
    let after = writers.judge(&request, now_ms)?;
    if let Some(displaced) = writers.displaced_by(name)? {
        writers.replace(&displaced, None);
    }
    writers.replace(name, Some(after));
    Ok(())
}

#[test]
fn a_writer_gets_another_producer_id_after_its_last_epoch() {
    let (mut writers, name) = (Writers::default(), name("", 0));
    let producer = Some(WriterProducer {
        id: 1,
        epoch: EPOCH_MAX - 1,
    });
    writers.replace(
        &name,
        Some(StoredWriter {
            producer,
            ..Default::default()
        }),
    );
    for (id, epoch) in [(1, EPOCH_MAX), (7, 0)] {
        call(&mut writers, &name, INIT, 0).unwrap();
        assert_eq!(
            writers.get(&name).unwrap().producer,
            Some(WriterProducer { id, epoch })
        );
    }
}

#[test]
fn a_partition_counts_once_against_the_limit_of_a_transaction() {
    let (mut writers, name) = (Writers::default(), name("", 0));
    for action in [INIT, add(0..PARTICIPANTS_MAX), add(0..10)] {
        call(&mut writers, &name, action, 0).unwrap();
    }
    let one_more = add(PARTICIPANTS_MAX..PARTICIPANTS_MAX + 1);
    assert_eq!(
        call(&mut writers, &name, one_more, 0),
        Err(WriterRefusal::TooLarge)
    );
}

#[test]
fn a_full_home_forgets_the_longest_idle_writer_of_the_largest_principal() {
    let mut writers = Writers::default();
    call(&mut writers, &name("modest", 0), INIT, 0).unwrap();
    for number in 0..WRITERS_MAX - 1 {
        call(
            &mut writers,
            &name("greedy", number),
            INIT,
            1 + number as i64,
        )
        .unwrap();
    }
    call(&mut writers, &name("greedy", 0), add(0..1), 1).unwrap();
    for principal in ["greedy", "modest"] {
        call(&mut writers, &name(principal, WRITERS_MAX), INIT, i64::MAX).unwrap();
    }
    let kept = [0, 1, 2, 3].map(|it| writers.get(&name("greedy", it)).is_some());
    assert_eq!(kept, [true, false, false, true]);
    assert!(writers.get(&name("modest", 0)).is_some());
}

#[test]
fn the_open_transactions_of_one_principal_leave_room_for_others() {
    let mut writers = Writers::default();
    let mut open = |name: WriterName| {
        call(&mut writers, &name, INIT, 0)?;
        call(&mut writers, &name, add(0..1), 0)
    };
    let refused = (0..WRITERS_MAX).find_map(|it| Some((it, open(name("greedy", it)).err()?)));
    assert_eq!(refused, Some((WRITERS_MAX / 2, WriterRefusal::Full)));
    // Its new epoch aborts a transaction, whose room is then free.
    assert_eq!(open(name("greedy", 0)), Ok(()));
    assert_eq!(open(name("modest", 0)), Ok(()));
    // The last of these find the home full, and its largest principal without an idle writer.
    for number in 1..WRITERS_MAX / 2 + 10 {
        let principal = ["modest", "third"][number % 2];
        call(&mut writers, &name(principal, number), INIT, 0).unwrap();
    }
}
