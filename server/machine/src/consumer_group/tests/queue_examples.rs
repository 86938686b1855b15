//! What takes more records, attempts or topics than the model has.

use kelda_proto::internal::v1::GroupLease;

use super::{rig::check_indexes, *};

impl Rig {
    /// Appends records to the first partition, which must have no unread ones, and lets the queue read.
    pub(super) fn feed(&mut self, found: Found, count: usize) {
        let id = partition(0);
        let from = self.group.partitions[&id].stored.offset.unwrap_or(0);
        self.group.observe(id, 0..from + count as i64);
        self.group.admit(id, from, &vec![found; count]);
    }

    pub(super) fn receive(&mut self, records: i64) -> GroupLease {
        self.group
            .take(None, &asking(records, i64::MAX), 1)
            .unwrap()
            .leases
            .remove(0)
    }

    /// The offsets that a member gets if it asks for so many.
    pub(super) fn take(&mut self, stream: &MemberStream, records: i64) -> Vec<i64> {
        let taken = self.group.take(Some(stream), &asking(records, i64::MAX), 1);
        taken
            .unwrap()
            .leases
            .into_iter()
            .flat_map(|it| it.offsets)
            .collect()
    }

    /// Settles leased records of the first partition in one message.
    pub(super) fn answer(
        &mut self,
        stream: Option<&MemberStream>,
        offsets: &[i64],
        how: &Settlement,
    ) {
        let settlements = offsets.iter().map(|offset| {
            let Some(queue::State::Leased { lease, .. }) =
                self.group.queue.state((partition(0), *offset))
            else {
                panic!("{offset} is not leased");
            };
            Settlement {
                lease_id: lease.id,
                ranges: vec![OffsetRange {
                    start_offset: *offset,
                    end_offset: offset + 1,
                }],
                ..how.clone()
            }
        });
        let message = settle(settlements.collect());
        assert_eq!(
            self.submit(stream, message),
            Ok(outcome(offsets.len() as i64, false))
        );
    }

    /// A record that is appended now, and due after a delay.
    pub(super) fn scheduled(&self, delay_ms: i64) -> Found {
        Found {
            append_time_ms: self.now.wall_ms,
            deliver_at_ms: Some(self.now.wall_ms + delay_ms),
            ..Found::default()
        }
    }

    /// Receives records, and settles them.
    pub(super) fn work(&mut self, records: i64, action: SettleAction) {
        let message = settle(vec![settlement(self.receive(records).id, action)]);
        assert_eq!(self.submit(None, message), Ok(outcome(records, false)));
    }
}

pub(super) fn queue_of(records: usize) -> Rig {
    let mut rig = Rig::new(GroupMode::QueueByKey, 1);
    rig.feed(Found::default(), records);
    rig
}

#[test]
fn the_retry_delay_doubles_up_to_its_limit_however_many_attempts_fail() {
    let mut rig = queue_of(1);
    rig.update(
        Some(QueueConfig {
            attempts_max: Some(80),
            ..Default::default()
        }),
        None,
    );
    let mut delay_ms = 1000;
    for _ in 1..80 {
        rig.work(1, SettleAction::Nack);
        assert_eq!(rig.group.next_deadline_ms(), Some(delay_ms));
        rig.pass(delay_ms);
        delay_ms = (2 * delay_ms).min(300_000);
    }
    let last = Settlement {
        detail: "€".repeat(99),
        ..settlement(rig.receive(1).id, SettleAction::Nack)
    };
    rig.submit(None, settle(vec![last])).unwrap();
    let dead = rig.group.dead(partition(0)).next().unwrap();
    assert_eq!((dead.attempts, dead.death.detail), (80, "€".repeat(85)));
    rig.group.dead_letters_written(Err("no leader".to_owned()));
    rig.commit();
    assert_eq!(rig.throttles(), [ThrottleReason::Unavailable]);
    assert!(!rig.group.is_idle());
}

#[test]
fn the_breaker_looks_at_the_last_hundred_records() {
    for (acked, throttles) in [(98, vec![ThrottleReason::Breaker]), (99, Vec::new())] {
        let mut rig = queue_of(110);
        rig.update(
            Some(QueueConfig {
                breaker_percent: Some(1),
                ..Default::default()
            }),
            None,
        );
        rig.work(1, SettleAction::Reject);
        rig.work(acked, SettleAction::Ack);
        rig.work(1, SettleAction::Reject);
        assert_eq!(rig.throttles(), throttles);
    }
}

#[test]
fn the_next_coordinator_knows_which_of_the_last_records_died() {
    let mut rig = queue_of(100);
    let config = QueueConfig {
        breaker_percent: Some(2),
        ..Default::default()
    };
    rig.update(Some(config), None);
    for acked in [70, 27] {
        rig.work(1, SettleAction::Reject);
        rig.work(acked, SettleAction::Ack);
        rig.commit();
        rig.take_over(0);
    }
    assert_eq!(rig.throttles(), []);
    rig.work(1, SettleAction::Reject);
    assert_eq!(rig.throttles(), [ThrottleReason::Breaker]);
}

#[test]
fn a_queue_reads_ahead_and_leases_what_fits_one_answer() {
    for (size_bytes, most) in [(1, 1000), (1 << 18, 4), (2 << 20, 1)] {
        let mut rig = queue_of(0);
        rig.feed(
            Found {
                size_bytes,
                ..Found::default()
            },
            most + 1,
        );
        rig.group.observe(partition(0), 0..9999);
        assert_eq!(rig.group.to_read(partition(0)).count(), 0);
        assert_eq!(rig.receive(i64::MAX).offsets.len(), most);
        rig.receive(1);
        assert_eq!(rig.group.to_read(partition(0)).count(), 1);
    }
}

#[test]
fn no_record_passes_an_earlier_one_of_its_key_when_very_many_are_due_at_once() {
    let mut rig = queue_of(0);
    let deliver_at_ms = Some(rig.now.wall_ms + 1);
    let of_key = |key| Found {
        key: Some(key),
        deliver_at_ms,
        ..Found::default()
    };
    rig.feed(of_key(1), 4200);
    rig.feed(of_key(2), 1);
    rig.pass(1);
    assert_eq!(rig.group.next_deadline_ms(), Some(0));
    rig.feed(of_key(2), 1);
    rig.pass(0);
    assert_eq!(rig.receive(9).offsets, [0, 4200]);
}

#[test]
fn a_lease_outlasts_a_stream_but_not_its_session() {
    let mut rig = queue_of(1);
    let old = rig.connect("a", 1);
    let taken = rig.group.take(Some(&old), &asking(1, 1), 1).unwrap();
    let new = MemberStream {
        stream: 2,
        ..old.clone()
    };
    rig.group.join(member(&new), true).unwrap();
    let ack = settle(vec![settlement(taken.leases[0].id, SettleAction::Ack)]);
    assert!(matches!(
        rig.submit(Some(&old), ack.clone()),
        Err(Refusal::SessionEnded(_))
    ));
    assert_eq!(
        rig.group.take(
            Some(&new),
            &GroupTake {
                last_lease_id: 0,
                ..asking(1, 1)
            },
            1
        ),
        Ok(taken)
    );
    assert_eq!(
        rig.group
            .news(&new)
            .unwrap()
            .heartbeat
            .unwrap()
            .lease_left_ms,
        Some(30_000)
    );
    rig.pass(SESSION_MS);
    rig.commit();
    assert!(!rig.group.join(member(&new), true).unwrap().resumed);
    assert_eq!(rig.submit(Some(&new), ack), Ok(outcome(0, true)));
    rig.pass(1000);
    assert_eq!(rig.receive(1).attempts, [2]);
}

#[test]
fn a_deleted_topic_takes_its_leases_along() {
    let mut rig = queue_of(40);
    let ack = settle(vec![settlement(rig.receive(2).id, SettleAction::Ack)]);
    rig.commit();
    assert_eq!(rig.group.delete(), Err(Refusal::Active));
    rig.set_topics(&[("t", 2, 1)]);
    // A read that was under way.
    rig.group.observe(partition(0), 0..41);
    rig.group.admit(partition(0), 40, &[Found::default()]);
    assert_eq!(rig.submit(None, ack), Ok(outcome(0, true)));
    rig.commit();
    check_indexes(&rig.group);
    assert!(rig.group.is_idle());
}

#[test]
fn the_log_start_of_a_deleted_topic_skips_nothing_of_its_successor() {
    let mut rig = queue_of(9);
    rig.find_trimmed(1, 5);
    assert_eq!(rig.group.counts().skipped, 5);
    rig.commit();
    rig.set_topics(&[("t", 2, 1)]);
    rig.find_trimmed(1, 9);
    let successor = &rig.group.partitions[&PartitionId::new(2, 0)];
    assert_eq!(successor.stored.offset, None);
}

#[test]
fn no_lease_of_a_deleted_consumer_group_fits_the_next_of_its_name() {
    let mut rig = queue_of(1);
    let old = rig.receive(1).id;
    rig.delete();
    rig.take_over(0);
    rig.open(&terms(GroupMode::Queue)).unwrap();
    rig.feed(Found::default(), 1);
    assert!(rig.receive(1).id > old);
}

#[test]
fn a_queue_without_records_writes_nothing() {
    let mut rig = queue_of(1);
    rig.work(1, SettleAction::Ack);
    let stream = rig.connect("a", 1);
    rig.commit();
    rig.pass(HOUR_MS);
    rig.feed(Found::default(), 0);
    rig.update(Some(rig.group.config()), None);
    rig.group.news(&stream).unwrap();
    rig.group.take(Some(&stream), &asking(1, 1), 1).unwrap();
    rig.group.end_watch(&stream);
    rig.group.tick(rack_of);
    assert!(!rig.group.has_changes());
}

#[test]
fn redriven_ranges_are_joined_and_belong_to_the_newest_dead_letter_topic() {
    let redriven = |topic_id, ranges: &[(i64, i64)]| Redriven {
        topic_id,
        needed_offset: None,
        ranges: ranges
            .iter()
            .map(|&(start_offset, end_offset)| OffsetRange {
                start_offset,
                end_offset,
            })
            .collect(),
    };
    let mut rig = queue_of(0);
    for (added, all) in [
        (
            redriven(2, &[(5, 9), (0, 2), (3, 3)]),
            &[(0, 2), (5, 9)][..],
        ),
        (redriven(2, &[(2, 4), (6, 7)]), &[(0, 4), (5, 9)]),
        (redriven(3, &[(1, 2)]), &[(1, 2)]),
        (redriven(2, &[(7, 8)]), &[(7, 8)]),
        (redriven(3, &[]), &[(1, 2)]),
    ] {
        assert_eq!(
            rig.group.add_redriven(&added),
            Ok(redriven(added.topic_id, all))
        );
        rig.commit();
    }
    rig.delete();
}
