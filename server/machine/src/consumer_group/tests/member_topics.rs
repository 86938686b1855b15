//! Members of one consumer group name different topics, and each gets only its own.

use kelda_proto::limits::GROUP_TOPIC_NAMES_MAX;
use proptest::{
    collection::vec,
    prelude::*,
    sample::{select, subsequence},
};

use super::*;

fn naming(mode: GroupMode, names: &[&str]) -> GroupTerms {
    let topics = GroupTopics {
        names: names.iter().map(ToString::to_string).collect(),
        prefix: String::new(),
    };
    GroupTerms {
        topics: Some(topics),
        ..terms(mode)
    }
}

fn with_topics([t, u, v]: [i32; 3]) -> Rig {
    let mut rig = Rig::empty(1);
    rig.set_topics(&[("t", 1, t), ("u", 2, u), ("v", 3, v)]);
    rig
}

fn subscribe(rig: &mut Rig, stream: MemberStream, terms: GroupTerms) -> MemberStream {
    rig.open(&terms).unwrap();
    let mut stored = member(&stream);
    stored.description.as_mut().unwrap().topics = terms.topics;
    rig.group.join(stored, false).unwrap();
    rig.group.begin_watch(&stream, false).unwrap();
    stream
}

/// After one round of revokes each partition has one of its readers, and members with the same topics have about as many.
fn check_settled(rig: &mut Rig, members: &BTreeMap<&str, Vec<&str>>) {
    rig.pass(REVOKE_MS);
    rig.commit();
    let described = rig.group.describe().unwrap();
    for it in described.partitions {
        let topic = it.position.unwrap().topic;
        let reads = |names: &Vec<&str>| names.contains(&&*topic);
        assert!(!it.revoking);
        assert_eq!(
            members.get(&*it.member_id).map(reads),
            members.values().any(reads).then_some(true)
        );
    }
    let sizes = || {
        members
            .values()
            .zip(described.members.iter().map(|it| it.partition_count))
    };
    assert!(sizes().all(|a| sizes().all(|b| a.0 != b.0 || a.1 <= b.1 + 1)));
}

proptest! {
    #[test]
    fn a_rebalance_of_members_with_different_topics_ends_after_one_round(
        partitions in [1..7, 1..7, 1..7],
        steps in vec((select(&["a", "b", "c", "static"][..]), subsequence(&["t", "u", "v"][..], 0..=3), any::<bool>()), 1..12),
    ) {
        let (mut rig, mut members) = (with_topics(partitions), BTreeMap::new());
        rig.open(&terms(GroupMode::Log)).unwrap();
        for (session, (id, names, settles)) in (1..).zip(steps) {
            if names.is_empty() {
                rig.group.remove_member(id);
                members.remove(id);
            } else {
                subscribe(&mut rig, stream(id, session), naming(GroupMode::Log, &names));
                members.insert(id, names);
            }
            rig.commit();
            if settles {
                check_settled(&mut rig, &members);
            }
        }
    }
}

fn fill(rig: &mut Rig, records: usize) {
    for id in Vec::from_iter(rig.group.partitions().map(|it| it.0)) {
        rig.group.observe(id, 0..records as i64);
        rig.group.admit(id, 0, &vec![Found::default(); records]);
    }
}

#[test]
fn each_caller_of_a_queue_gets_the_partitions_of_its_own_topics_in_turn() {
    for mode in [GroupMode::Queue, GroupMode::QueueByKey] {
        let mut rig = with_topics([2, 2, 1]);
        let old = subscribe(&mut rig, stream("a", 1), naming(mode, &["t"]));
        let new = subscribe(&mut rig, stream("b", 1), naming(mode, &["t", "v"]));
        let take = GroupTake {
            terms: Some(naming(mode, &["u"])),
            ..asking(1, 1)
        };
        rig.open(&naming(mode, &["u"])).unwrap();
        fill(&mut rig, 9);
        rig.commit();
        rig.take_over(0);
        let rounds = [(); 3].map(|()| {
            [Some(&old), Some(&new), None].map(|caller| {
                let lease = rig.group.take(caller, &take, 1).unwrap().leases.remove(0);
                format!("{}{}", lease.topic, lease.partition)
            })
        });
        assert_eq!(
            rounds,
            [["t0", "t0", "u0"], ["t1", "t1", "u1"], ["t0", "v0", "u0"]]
        );
    }
}

#[test]
fn nothing_is_leased_ahead_while_another_topic_has_records() {
    for (names, leases) in [(&["t"][..], 1), (&["t", "u"], 0)] {
        let mut rig = with_topics([1; 3]);
        let member = subscribe(&mut rig, stream("a", 1), naming(GroupMode::Queue, names));
        fill(&mut rig, 9);
        let take = GroupTake {
            ahead_topic: "t".to_owned(),
            ..asking(1, 1)
        };
        assert_eq!(rig.group.lease_ahead(&member, &take).unwrap().len(), leases);
    }
}

#[test]
fn a_member_hears_only_of_the_gaps_and_positions_of_its_topics() {
    let mut rig = with_topics([1; 3]);
    let [t, u] =
        ["t", "u"].map(|it| subscribe(&mut rig, stream(it, 1), naming(GroupMode::Queue, &[it])));
    rig.group.deleted(&deletion(0, 5));
    for (stream, gaps) in [(&u, 0), (&t, 1)] {
        assert_eq!(
            rig.group.has_offer_for(Some(stream), &asking(1, 1)),
            gaps > 0
        );
        assert_eq!(
            rig.group
                .take(Some(stream), &asking(1, 1), 1)
                .unwrap()
                .gaps
                .len(),
            gaps
        );
        let positions = rig.group.news(stream).unwrap().heartbeat.unwrap().positions;
        assert!(positions.iter().map(|it| &it.topic).eq([&stream.member_id]));
    }
}

#[test]
fn the_backlog_of_a_topic_without_members_does_not_keep_another_from_being_read() {
    let mut rig = with_topics([4, 1, 1]);
    rig.open(&naming(GroupMode::Queue, &["t"])).unwrap();
    fill(&mut rig, 8192);
    rig.open(&naming(GroupMode::Queue, &["u"])).unwrap();
    rig.group.observe(PartitionId::new(2, 0), 0..1);
    assert!(rig.group.to_read(partition(0)).map(|it| it.1).eq(["u"]));
}

#[test]
fn added_prefixes_start_where_asked_have_a_limit_and_stay_until_an_update() {
    let mut rig = with_topics([1; 3]);
    let with = |prefix: &str| GroupTerms {
        topics: Some(prefixed(prefix)),
        ..Default::default()
    };
    let read = |rig: &Rig| Outline::read_among(&rig.rows(), &["t", "u", "v"]);
    rig.open(&with("t")).unwrap();
    let defaults = Defaults {
        mode: GroupMode::Log,
        starts: &[(PartitionId::new(2, 0), 7)],
    };
    assert!(rig.group.lacks("u") && !rig.group.lacks("t"));
    rig.group.open(&with("u"), defaults, &rig.catalog).unwrap();
    assert_eq!(rig.group.offsets("u").unwrap()[0].offset, 7);
    (2..GROUP_TOPIC_NAMES_MAX).for_each(|it| rig.open(&with(&format!("{it}-"))).unwrap());
    rig.commit();
    assert!(matches!(rig.open(&with("v")), Err(Refusal::Limit { .. })));
    rig.open(&with("u2")).unwrap();
    assert!(!rig.group.has_changes());
    assert_eq!(read(&rig), ["t", "u"]);
    let change = UpdateGroupRequest {
        topics: Some(prefixed("v")),
        ..Default::default()
    };
    rig.group.update(&change, &rig.catalog).unwrap();
    rig.commit();
    assert_eq!(read(&rig), ["v"]);
}

#[test]
fn a_call_that_demands_the_id_of_a_replaced_topic_is_refused() {
    for (topic_id, fits) in [(Some(1), true), (Some(2), false)] {
        let mut rig = Rig::new(GroupMode::Log, 1);
        let offsets = [GroupOffset {
            topic_id,
            ..offset("t", 0, 1)
        }];
        assert_eq!(
            rig.group.commit_offsets(&offsets, &rig.catalog).is_ok(),
            fits
        );
        let reset = ResetOffsetsRequest {
            topic: "t".to_owned(),
            topic_id,
            ..Default::default()
        };
        assert_eq!(rig.group.to_reset(&reset).is_ok(), fits);
        let stream = rig.connect("a", 1);
        rig.commit();
        let message = commit(GroupOffset {
            epoch: rig.group.epoch,
            ..offsets[0].clone()
        });
        assert_eq!(
            rig.submit(Some(&stream), message),
            Ok(outcome(fits.into(), !fits))
        );
    }
}
