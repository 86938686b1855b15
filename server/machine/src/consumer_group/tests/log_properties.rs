//! Any history of members, topics and coordinators in the mode LOG.

use kelda_proto::v1::{AssignedPartition, SubscribeRevokeDone};
use proptest::{collection::vec, prelude::*, sample::select};

use super::{
    log_model::{Model, Owner, Session, id_of},
    *,
};

const MEMBERS: &[&str] = &["a", "b", "c", "static-a", "static-b"];

/// Streams, grants and catalogs are named by their age.
#[derive(Clone, Copy, Debug)]
enum Step {
    Join(&'static str, usize),
    Resume(usize, usize),
    /// Connects, or disconnects.
    Watch(usize),
    Leave(usize, GroupLeave),
    /// A grant, another stream than the newest of its member, and an offset to commit; without one, it is given up.
    Claim(usize, Option<usize>, Option<i64>),
    GiveUpAll,
    Pass(i64),
    /// Creates or grows a topic by so many partitions; 0 deletes it.
    Topic(&'static str, i32),
    Reset(bool, bool),
    TakeOver(i64, usize),
}

fn any_step() -> impl Strategy<Value = Step> {
    let capacity = || select(&[1_usize, 2, 3, 99, 99, 99][..]);
    let leaves = [0, 0, 3000].map(|silent_ms| GroupLeave {
        silent_ms,
        stalled: false,
    });
    let claim = (
        0..12_usize,
        prop::option::weighted(0.3, 0..6_usize),
        prop::option::weighted(0.6, 0..9_i64),
    );
    prop_oneof![
        8 => (select(MEMBERS), capacity()).prop_map(|(id, most)| Step::Join(id, most)),
        3 => (0..6_usize, capacity()).prop_map(|(age, most)| Step::Resume(age, most)),
        4 => (0..4_usize).prop_map(Step::Watch),
        4 => (0..4_usize, select([&leaves[..], &[STALLED]].concat())).prop_map(|(age, how)| Step::Leave(age, how)),
        14 => claim.prop_map(|(grant, stream, to)| Step::Claim(grant, stream, to)),
        3 => Just(Step::GiveUpAll),
        5 => select(&[1_i64, 999, 1000, 2000][..]).prop_map(Step::Pass),
        4 => (select(&["t", "t2", "t2", "t.dlq", "u"][..]), 0..3).prop_map(|(name, more)| Step::Topic(name, more)),
        1 => any::<(bool, bool)>().prop_map(|(force, dry_run)| Step::Reset(force, dry_run)),
        2 => (-1..=1_i64, 0..5_usize).prop_map(|(hours, age)| Step::TakeOver(hours * HOUR_MS, age)),
    ]
}

struct Run {
    rig: Rig,
    model: Model,
    committed: Model,
    topics: Vec<Topic>,
    catalogs: Vec<Catalog>,
    streams: Vec<MemberStream>,
    /// All partitions that a member was ever given.
    grants: Vec<(String, AssignedPartition)>,
    /// The last revision that each member has heard, with what it owned then.
    heard: BTreeMap<String, (u64, Vec<(PartitionId, Owner)>)>,
}

impl Run {
    fn new(protocol: u32, partitions: i32) -> Self {
        let (rig, topics) = (
            Rig::speaking(protocol, GroupMode::Log, partitions),
            vec![("t", 1, partitions)],
        );
        let mut model = Model::default();
        model.follow(&topics);
        Self {
            catalogs: vec![rig.catalog.clone()],
            committed: model.clone(),
            streams: vec![stream("a", 1)],
            grants: Vec::new(),
            heard: BTreeMap::new(),
            rig,
            model,
            topics,
        }
    }

    fn stream(&self, age: usize) -> MemberStream {
        recent(&self.streams, age).unwrap().clone()
    }

    fn step(&mut self, step: Step) {
        let fresh = self.streams.len() as u64 + 1;
        match step {
            Step::Join(id, capacity) => self.join(stream(id, fresh), capacity, false),
            Step::Resume(age, capacity) => self.join(
                MemberStream {
                    stream: fresh,
                    ..self.stream(age)
                },
                capacity,
                true,
            ),
            Step::Watch(age) => self.watch(&self.stream(age)),
            Step::Leave(age, leave) => {
                let stream = self.stream(age);
                self.rig.group.leave(&stream, leave);
                self.model.leave(&stream, leave, self.rig.now.steady_ms);
            }
            Step::Claim(grant, stream, to) => self.claim(grant, stream, to),
            Step::GiveUpAll => (0..self.grants.len()).for_each(|age| self.claim(age, None, None)),
            Step::Pass(ms) => self.rig.pass(ms),
            Step::Topic(name, more) => self.change_topic(name, more),
            Step::Reset(force, dry_run) => self.reset(&ResetOffsetsRequest {
                force,
                dry_run,
                ..Default::default()
            }),
            Step::TakeOver(ahead_ms, age) => {
                self.rig.take_over(ahead_ms);
                self.rig.group.follow(recent(&self.catalogs, age).unwrap());
                self.rig.group.follow(&self.rig.catalog);
                self.model = self.committed.clone();
                self.model.take_over();
                self.model.follow(&self.topics);
            }
        }
    }

    fn join(&mut self, stream: MemberStream, capacity: usize, resumes: bool) {
        self.streams.push(stream.clone());
        let stored = StoredMember {
            partitions_max: capacity as u32,
            ..member(&stream)
        };
        let (id, welcome) = (
            stream.member_id.clone(),
            self.rig.group.join(stored, resumes),
        );
        let welcome = welcome.map(|it| (it.epoch, it.resumed));
        let epoch = welcome.as_ref().map_or(0, |it| it.0);
        match self.model.members.get(&id) {
            Some(old) if old.stream.session == stream.session => {
                assert_eq!(welcome, Ok((old.epoch, true)));
            }
            Some(_) if resumes => return assert_eq!(welcome, Err(Refusal::Fenced)),
            _ => {
                assert_eq!(welcome, Ok((epoch, false)));
                self.model.begin_session(&id, epoch);
            }
        }
        let until_ms = Some(self.rig.now.steady_ms + SESSION_MS);
        self.model.members.insert(
            id,
            Session {
                stream,
                epoch,
                capacity,
                until_ms,
                has_left: false,
            },
        );
    }

    fn watch(&mut self, stream: &MemberStream) {
        let group = &mut self.rig.group;
        let Some(session) = self.model.session(stream) else {
            assert!(group.begin_watch(stream, false).is_err());
            return group.end_watch(stream);
        };
        if session.until_ms.take().is_some() {
            group.begin_watch(stream, false).unwrap();
        } else {
            group.end_watch(stream);
            session.until_ms = Some(self.rig.now.steady_ms + SESSION_MS);
        }
    }

    fn claim(&mut self, grant: usize, stream: Option<usize>, to: Option<i64>) {
        let Some((member, grant)) = recent(&self.grants, grant) else {
            return;
        };
        let newest = self
            .streams
            .iter()
            .rev()
            .position(|it| it.member_id == *member);
        let (stream, id) = (self.stream(stream.or(newest).unwrap()), id_of(grant));
        let message = match to {
            Some(to) => commit(GroupOffset {
                epoch: grant.epoch,
                ..offset(&grant.topic, grant.partition, to)
            }),
            None => Message::RevokeDone(SubscribeRevokeDone {
                partitions: vec![grant.clone()],
            }),
        };
        let response = self.rig.submit(Some(&stream), message);
        match self.model.members.get(&stream.member_id) {
            Some(it) if it.stream == stream => {}
            Some(it) if it.stream.session != stream.session => {
                return assert_eq!(response, Err(Refusal::Fenced));
            }
            _ => {
                return assert!(
                    matches!(response, Err(Refusal::SessionEnded(_))),
                    "{response:?}"
                );
            }
        }
        let owner = self
            .model
            .owners
            .get(&id)
            .filter(|it| it.member == stream.member_id && it.epoch == grant.epoch);
        if let Some(to) = to {
            assert_eq!(
                response,
                Ok(outcome(owner.is_some().into(), owner.is_none()))
            );
            if owner.is_some() && self.model.offsets.get(&id) < Some(&to) {
                self.model.offsets.insert(id, to);
            }
        } else if owner.is_some_and(|it| it.revoked_until_ms.is_some()) {
            self.model.owners.remove(&id);
        }
    }

    fn change_topic(&mut self, name: &'static str, more: i32) {
        match self.topics.iter_mut().find(|it| it.0 == name) {
            _ if more == 0 => self.topics.retain(|it| it.0 != name),
            Some(topic) => topic.2 += more,
            None => self
                .topics
                .push((name, self.rig.catalog.version() + 1, more)),
        }
        self.rig.set_topics(&self.topics);
        self.catalogs.push(self.rig.catalog.clone());
        self.model.follow(&self.topics);
    }

    fn reset(&mut self, reset: &ResetOffsetsRequest) {
        let targets = Vec::from_iter(self.model.partitions.first().map(|id| (*id, 2)));
        let response = self.rig.group.reset(reset, &targets);
        if !reset.force && !reset.dry_run && !self.model.members.is_empty() {
            return assert_eq!(response, Err(Refusal::Active));
        }
        let expected = targets
            .iter()
            .map(|(id, to)| (self.model.offsets.get(id).copied(), *to));
        assert!(
            response
                .unwrap()
                .iter()
                .map(|it| (it.from_offset, it.to_offset))
                .eq(expected)
        );
        if !reset.dry_run {
            self.model.offsets.extend(targets);
            self.model.members.clear();
            self.model.owners.clear();
        }
    }

    fn commit(&mut self) {
        self.rig.commit();
        let (group, model, now_ms) = (&mut self.rig.group, &mut self.model, self.rig.now.steady_ms);
        model.expire(now_ms);
        assert_eq!(
            group.member_ids(),
            Vec::from_iter(model.members.keys().cloned())
        );
        let news = Vec::from_iter(
            model
                .members
                .values()
                .map(|it| group.news(&it.stream).unwrap()),
        );
        model.judge(&news, now_ms);
        assert_eq!(
            group.next_deadline_ms(),
            model.deadline_ms().map(|it| it - now_ms)
        );
        let offsets = group.offsets("").unwrap().into_iter();
        let offsets = offsets.map(|it| (group.find(&it.topic, it.partition).unwrap(), it.offset));
        assert_eq!(BTreeMap::from_iter(offsets), model.offsets);
        for (id, news) in model.members.keys().zip(news) {
            let owned = Vec::from_iter(
                model
                    .owners
                    .clone()
                    .into_iter()
                    .filter(|it| it.1.member == *id),
            );
            let (revision, before) = self
                .heard
                .insert(id.clone(), (news.revision, owned.clone()))
                .unwrap_or_default();
            assert!(
                revision != news.revision || before == owned,
                "{id} is not woken"
            );
            let assigned = news.assign.unwrap().partitions.into_iter();
            self.grants.extend(
                assigned
                    .filter(|it| it.epoch > self.committed.epoch)
                    .map(|it| (id.clone(), it)),
            );
        }
        self.committed = model.clone();
    }
}

proptest! {
    #[test]
    fn partitions_have_one_owner_are_spread_evenly_and_move_no_more_than_they_must(
        protocol in select(&[protocol::FIRST, protocol::SECOND, protocol::SECOND][..]),
        partitions in 1..9,
        steps in vec((any_step(), prop::bool::weighted(0.6)), 1..70),
    ) {
        let mut run = Run::new(protocol, partitions);
        for (step, commits) in steps {
            run.step(step);
            if commits {
                run.commit();
            }
        }
        run.commit();
        run.rig.delete();
    }
}
