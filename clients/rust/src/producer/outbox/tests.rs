//! The outbox against a model broker that loses, repeats and delays appends.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;

const AGE: Duration = Duration::from_secs(60);

fn sealed(id: u64, partition: u32, born: Instant) -> Sealed {
    Sealed {
        id,
        partition,
        records: Bytes::from_static(b"records"),
        record_count: 1,
        born,
        completion: None,
    }
}

fn admit(outbox: &mut Outbox, id: u64, partition: u32, now: Instant) {
    let batch = RecordBatch {
        // Stands for the content, so that the model can tell batches apart.
        crc32c: id as u32,
        ..RecordBatch::default()
    };
    outbox.admit(sealed(id, partition, now), batch, now);
}

fn drain(outbox: &mut Outbox, window: usize, now: Instant) -> Vec<ProduceAppend> {
    std::iter::from_fn(|| Some(outbox.next(window, usize::MAX, now)?.0)).collect()
}

fn ids(entries: &[Entry]) -> Vec<u64> {
    entries.iter().map(|entry| entry.sealed.id).collect()
}

#[test]
fn sequences_count_by_partition_and_stay_when_sent_again() {
    let now = Instant::now();
    let mut outbox = Outbox::new(0);
    for (id, partition) in [(0, 7), (1, 8), (2, 7)] {
        admit(&mut outbox, id, partition, now);
    }
    let numbered = |appends: Vec<ProduceAppend>| -> Vec<_> {
        let fields = appends.iter().map(|a| (a.partition, a.sequence));
        fields.collect()
    };
    let expected = [(Some(7), 0), (Some(8), 0), (Some(7), 1)];
    assert_eq!(numbered(drain(&mut outbox, 9, now)), expected);
    assert_eq!(numbered(drain(&mut outbox, 9, now)), []);
    outbox.restart();
    assert_eq!(numbered(drain(&mut outbox, 9, now)), expected);
}

#[test]
fn quotas_renew_the_timeout_of_a_batch_unless_it_keeps_failing_or_is_too_old() {
    let born = Instant::now();
    let mut outbox = Outbox::new(0);
    admit(&mut outbox, 0, 0, born);
    admit(&mut outbox, 1, 1, born);
    let failing = drain(&mut outbox, 9, born)[1].correlation_id;
    outbox.find(failing).expect("it is sent").refusals = REFUSALS_MAX;
    let now = born + AGE;
    outbox.renew(now);
    outbox.admit(sealed(2, 0, born), RecordBatch::default(), now);
    assert_eq!(ids(&outbox.take_expired(AGE, now)), [1]);
    outbox.renew(born + RENEWAL_MAX);
    assert_eq!(ids(&outbox.take_expired(AGE, born + RENEWAL_MAX)), [0]);
}

#[test]
fn silence_counts_from_the_last_answer_or_from_the_first_append_that_is_owed_one() {
    let start = Instant::now();
    let mut outbox = Outbox::new(0);
    (0..3).for_each(|id| admit(&mut outbox, id, 0, start));
    assert_eq!(outbox.silent_since(), None);
    let first = drain(&mut outbox, 1, start)[0].correlation_id;
    let second = drain(&mut outbox, 2, start + AGE)[0].correlation_id;
    assert_eq!(outbox.silent_since(), Some(start));
    outbox.heard(start + 2 * AGE);
    outbox.settle(first);
    assert_eq!(outbox.silent_since(), Some(start + 2 * AGE));
    outbox.settle(second);
    assert_eq!(outbox.silent_since(), None);
    drain(&mut outbox, 1, start + 3 * AGE);
    assert_eq!(outbox.silent_since(), Some(start + 3 * AGE));
}

#[test]
fn the_window_limits_what_is_without_an_ack() {
    let now = Instant::now();
    let mut outbox = Outbox::new(0);
    (0..5).for_each(|id| admit(&mut outbox, id, 0, now));
    let sent = drain(&mut outbox, 2, now);
    assert_eq!(sent.len(), 2);
    assert!(outbox.settle(sent[1].correlation_id).is_some());
    assert_eq!(drain(&mut outbox, 2, now).len(), 1);
}

#[test]
fn answers_of_an_older_stream_are_not_taken_for_those_of_this_one() {
    let now = Instant::now();
    let mut outbox = Outbox::new(0);
    admit(&mut outbox, 0, 0, now);
    let old = drain(&mut outbox, 1, now)[0].correlation_id;
    outbox.restart();
    assert!(outbox.find(old).is_none());
    let new = drain(&mut outbox, 1, now)[0].correlation_id;
    assert!(outbox.settle(old).is_none());
    assert!(outbox.settle(new).is_some());
    assert!(outbox.settle(new).is_none());
}

#[test]
fn only_an_earlier_batch_of_the_partition_is_a_predecessor() {
    let now = Instant::now();
    let mut outbox = Outbox::new(0);
    for (id, partition) in [(0, 1), (1, 2), (2, 1)] {
        admit(&mut outbox, id, partition, now);
    }
    let sent = drain(&mut outbox, 9, now);
    let has = |outbox: &Outbox| -> Vec<bool> {
        let answers = sent
            .iter()
            .map(|a| outbox.has_predecessor(a.correlation_id));
        answers.collect()
    };
    assert_eq!(has(&outbox), [false, false, true]);
    outbox.settle(sent[0].correlation_id);
    assert_eq!(has(&outbox), [false, false, false]);
}

fn crc32c(append: &ProduceAppend) -> Option<u32> {
    match &append.payload {
        Some(kelda_proto::v1::produce_append::Payload::Batch(batch)) => Some(batch.crc32c),
        _ => None,
    }
}

#[test]
fn abandoning_gives_up_what_was_sent_and_renumbers_the_rest() {
    let now = Instant::now();
    let mut outbox = Outbox::new(3);
    (0..4).for_each(|id| admit(&mut outbox, id, 0, now));
    drain(&mut outbox, 2, now);
    assert_eq!(ids(&outbox.abandon(AGE, now)), [0, 1]);
    assert_eq!(outbox.epoch(), 4);
    let sent = drain(&mut outbox, 9, now);
    let sequences: Vec<_> = sent.iter().map(|a| (crc32c(a), a.sequence)).collect();
    assert_eq!(sequences, [(Some(2), 0), (Some(3), 1)]);
}

#[test]
fn expired_batches_are_taken_wherever_they_are() {
    let now = Instant::now();
    let later = now + Duration::from_secs(1);
    let mut outbox = Outbox::new(0);
    admit(&mut outbox, 0, 0, later);
    admit(&mut outbox, 1, 0, now);
    admit(&mut outbox, 2, 0, later);
    let sent = drain(&mut outbox, 2, now);
    assert_eq!(outbox.oldest_born(), Some(now));
    assert_eq!(ids(&outbox.take_expired(AGE, now + AGE)), [1]);
    assert!(outbox.find(sent[0].correlation_id).is_some());
    assert_eq!(drain(&mut outbox, 2, now).len(), 1);
}

#[test]
fn a_partition_that_was_idle_for_long_is_stale() {
    let now = Instant::now();
    let mut outbox = Outbox::new(0);
    assert!(!outbox.is_stale(0, now));
    admit(&mut outbox, 0, 0, now);
    assert!(!outbox.is_stale(0, now + SESSION_IDLE_MAX));
    assert!(outbox.is_stale(0, now + SESSION_IDLE_MAX + AGE));
    outbox.take_all();
    outbox.abandon(AGE, now);
    assert!(!outbox.is_stale(0, now + SESSION_IDLE_MAX + AGE));
}

/// What the contract says of a broker: per partition a log, and per partition the session's epoch and next sequence.
#[derive(Default)]
struct Broker {
    logs: BTreeMap<i32, Vec<u32>>,
    sessions: BTreeMap<i32, (i32, i64)>,
}

impl Broker {
    /// Whether the append is in the log now.
    fn append(&mut self, epoch: i32, append: &ProduceAppend) -> bool {
        let partition = append.partition.expect("always given");
        let session = self.sessions.entry(partition).or_insert((epoch, 0));
        if epoch > session.0 {
            *session = (epoch, 0);
        }
        if epoch < session.0 || append.sequence > session.1 {
            return false;
        }
        if append.sequence == session.1 {
            session.1 += 1;
            let content = crc32c(append).expect("always given");
            self.logs.entry(partition).or_default().push(content);
        }
        true
    }
}

#[derive(Clone, Debug)]
enum Step {
    Admit(u32),
    Send,
    /// The broker gets the oldest append on its way, and its ack arrives or not.
    Arrive {
        acknowledged: bool,
    },
    /// The stream breaks; what is on its way may still arrive, late.
    Break,
    /// A batch fails for good before it is written.
    Fail,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        4 => (0_u32..3).prop_map(Step::Admit),
        4 => Just(Step::Send),
        5 => any::<bool>().prop_map(|acknowledged| Step::Arrive { acknowledged }),
        1 => Just(Step::Break),
        1 => Just(Step::Fail),
    ];
    prop::collection::vec(step, 0..150)
}

proptest! {
    #[test]
    fn acknowledged_batches_are_written_once_and_in_order(steps in steps()) {
        let now = Instant::now();
        let mut broker = Broker::default();
        let mut outbox = Outbox::new(0);
        let mut on_the_way: VecDeque<(i32, ProduceAppend)> = VecDeque::new();
        let mut admitted = 0;
        let mut acknowledged: BTreeMap<i32, Vec<u32>> = BTreeMap::new();
        // The steps, and then all that is left.
        let rest = std::iter::repeat_n([Step::Send, Step::Arrive { acknowledged: true }], 300);
        let end = std::iter::once(Step::Break).chain(rest.flatten());
        for step in steps.into_iter().chain(end) {
            match step {
                Step::Admit(partition) => {
                    admit(&mut outbox, admitted, partition, now);
                    admitted += 1;
                }
                Step::Send => if let Some((append, _)) = outbox.next(4, usize::MAX, now) {
                    on_the_way.push_back((outbox.epoch(), append));
                },
                Step::Arrive { acknowledged: arrives } => if let Some((epoch, append)) = on_the_way.pop_front() {
                    let written = broker.append(epoch, &append);
                    if outbox.find(append.correlation_id).is_none() {
                        // Late, from a stream that is gone: nobody hears the answer.
                        continue;
                    }
                    // The present stream is in order, so there is nothing to refuse.
                    prop_assert!(written);
                    if !arrives {
                        outbox.restart();
                    } else if let Some(entry) = outbox.settle(append.correlation_id) {
                        let partition = append.partition.expect("always given");
                        acknowledged.entry(partition).or_default().push(entry.sealed.id as u32);
                    }
                },
                Step::Break => outbox.restart(),
                Step::Fail => if let Some((_, append)) = on_the_way.pop_front()
                    && outbox.settle(append.correlation_id).is_some()
                {
                    outbox.abandon(AGE, now);
                },
            }
        }
        prop_assert!(outbox.is_empty());
        for (partition, log) in &broker.logs {
            let mut once = log.clone();
            once.sort_unstable();
            once.dedup();
            prop_assert_eq!(&once, log, "in order and once");
            let acknowledged = acknowledged.get(partition).cloned().unwrap_or_default();
            prop_assert!(acknowledged.iter().all(|id| log.contains(id)));
        }
    }
}

#[test]
fn recalled_batches_follow_one_by_one_and_need_an_epoch_only_after_a_lost_stream() {
    for lost_streams in 0..2 {
        let (mut outbox, now) = (Outbox::new(0), Instant::now());
        (0..40).for_each(|id| admit(&mut outbox, id, 0, now));
        drain(&mut outbox, 3 * lost_streams, now);
        outbox.restart();
        let sent = drain(&mut outbox, 3, now);
        for index in [0, 2, 1] {
            let id = sent[index].correlation_id;
            assert!(!outbox.rewind(true, now));
            assert_eq!(drain(&mut outbox, 3, now), []);
            assert_eq!(outbox.is_behind_invalid(id), index > 0);
            assert!(outbox.recall(id).is_none());
        }
        assert_eq!(outbox.rewind(true, now), lost_streams > 0);
        assert_eq!(outbox.epoch(), i32::from(lost_streams > 0));
        for number in 0..CAUTIOUS_ACKS {
            let sent = drain(&mut outbox, 9, now);
            assert_eq!((sent.len(), sent[0].sequence), (1, i64::from(number)));
            let entry = outbox.settle(sent[0].correlation_id).expect("it is sent");
            assert_eq!(entry.sealed.id, u64::from(number));
        }
        assert_eq!(drain(&mut outbox, 9, now).len(), 8);
    }
}
