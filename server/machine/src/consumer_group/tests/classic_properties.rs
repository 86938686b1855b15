//! Clients that follow Kafka's protocol at their own pace, while they crash and the coordinator changes.

use bytes::Bytes;
use proptest::{collection::vec, prelude::*, sample::select};

use super::{classic_rig::*, *};

/// The even ones are static.
const CLIENTS: usize = 4;

#[derive(Clone, Debug)]
enum Step {
    /// Makes the next call of the protocol.
    Call(usize),
    /// Joins again with these topics and protocols.
    Subscribe(usize, &'static str, &'static str),
    Commit(usize, i64),
    Leave(usize),
    Crash(usize),
    Pass(i64),
    TakeOver,
    Reset,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let (topics, protocols) = (select(vec!["t", "u", "tu"]), select(vec!["x", "xy", "yx"]));
    let step = prop_oneof![
        30 => (0..CLIENTS).prop_map(Step::Call),
        2 => (0..CLIENTS, topics, protocols).prop_map(|it| Step::Subscribe(it.0, it.1, it.2)),
        6 => (0..CLIENTS, -1..9_i64).prop_map(|it| Step::Commit(it.0, it.1)),
        1 => (0..CLIENTS).prop_map(Step::Leave),
        2 => (0..CLIENTS).prop_map(Step::Crash),
        4 => select(vec![1, SESSION_MS / 2, SESSION_MS - 1, REBALANCE_MS]).prop_map(Step::Pass),
        2 => Just(Step::TakeOver),
        1 => Just(Step::Reset),
    ];
    vec(step, 0..80)
}

#[derive(Default)]
struct Client {
    /// Empty until a response has told it.
    id: String,
    subscription: Option<(&'static str, &'static str)>,
    generation: i32,
    /// `None`: it must join.
    next: Option<Action>,
    /// The call that waits, and the member that it is woken for.
    open: Option<(ClassicRequest, String)>,
}

struct World {
    rig: Rig,
    clients: [Client; CLIENTS],
    processes: usize,
    committed: Option<i64>,
    /// The client that has got each part of each generation's assignment.
    owners: BTreeMap<Bytes, usize>,
}

impl World {
    fn call(&mut self, at: usize) {
        let client = &self.clients[at];
        if client.open.is_some() {
            return;
        }
        self.processes += 1;
        let id = match client.id.as_str() {
            "" => format!("{at}{}{}", ["/", "-"][at % 2], self.processes),
            id => id.to_owned(),
        };
        let (topics, protocols) = client.subscription.unwrap_or(("t", "yx"));
        let action = client
            .next
            .clone()
            .unwrap_or(Action::Join(joining(&id, topics, protocols)));
        let is_heartbeat = matches!(action, Action::Heartbeat(_));
        self.clients[at].open = Some((request(&client.id, client.generation, action), id));
        self.serve(at, false);
        assert!(!is_heartbeat || !self.rig.group.has_changes());
    }

    /// Returns whether the open call has ended.
    fn serve(&mut self, at: usize, has_waited: bool) -> bool {
        let (client, rig) = (&mut self.clients[at], &mut self.rig);
        let (request, id) = client.open.clone().unwrap();
        let Some(response) = rig.group.serve_classic(&request, has_waited, &rig.catalog) else {
            return false;
        };
        client.open = None;
        match (response.refusal(), request.action.unwrap()) {
            (Refused::InstanceHeld, Action::Join(mut join)) => {
                join.replaced_id = response.holder_id;
                let again = ClassicRequest {
                    caller: request.caller,
                    action: Some(Action::Join(join)),
                };
                client.open = Some((again, id));
                return self.serve(at, false);
            }
            (Refused::UnknownMember, _) => (client.id, client.next) = (String::new(), None),
            (Refused::Rebalancing | Refused::IllegalGeneration, _) => client.next = None,
            (Refused::Unspecified, Action::Join(_)) => {
                let generation = response.generation.unwrap();
                let count = if generation.leader == id {
                    generation.member_count
                } else {
                    0
                };
                assert_eq!(response.members.len(), count as usize);
                assert!(
                    rig.classic_members()
                        .iter()
                        .all(|it| it.protocols.len() == 1)
                );
                (client.id, client.generation) = (id, generation.number);
                client.next = Some(syncing(generation.number, &response.members));
            }
            (Refused::Unspecified, Action::Sync(_)) => {
                let prefix = format!("{}:", client.generation);
                assert!(response.assignment.starts_with(prefix.as_bytes()));
                assert_eq!(*self.owners.entry(response.assignment).or_insert(at), at);
                client.next = Some(Action::Heartbeat(true));
            }
            (refusal, _) => assert_eq!(refusal, Refused::Unspecified),
        }
        true
    }

    fn commit(&mut self, at: usize, offset: i64) {
        let (client, present) = (&self.clients[at], self.rig.generation());
        let is_member = self
            .rig
            .classic_members()
            .iter()
            .any(|it| it.member_id == client.id);
        let may = is_member
            && client.generation == present.number
            && present.state() != ClassicState::CompletingRebalance;
        let response = self
            .rig
            .serve(&client.id, client.generation, committing("t", offset));
        assert_eq!(response.unwrap().item_refusals == [0], may);
        if may {
            self.committed = (offset >= 0).then_some(offset);
        }
    }

    fn step(&mut self, step: &Step) {
        let before = self.rig.generation();
        match *step {
            Step::Call(at) => self.call(at),
            Step::Subscribe(at, topics, protocols) => {
                self.clients[at].subscription = Some((topics, protocols));
                self.clients[at].next = None;
            }
            Step::Commit(at, offset) => self.commit(at, offset),
            Step::Leave(at) => drop(self.rig.serve("", -1, leaving(&self.clients[at].id))),
            Step::Crash(at) => self.clients[at] = Client::default(),
            Step::Pass(ms) => {
                let is_early = self.rig.group.next_deadline_ms().is_none_or(|it| ms < it);
                self.rig.wait(ms);
                assert!(
                    !is_early || self.rig.generation() == before,
                    "no timer was set"
                );
            }
            Step::TakeOver => {
                let members = self.rig.classic_members();
                self.rig.take_over(0);
                self.rig.group.follow(&self.rig.catalog);
                assert_eq!(self.rig.classic_members(), members);
                assert_eq!(self.rig.generation(), before);
                self.clients.iter_mut().for_each(|it| it.open = None);
            }
            Step::Reset => drop(self.rig.group.reset(&forced_reset(None), &[])),
        }
        let notified = self.rig.group.take_notified();
        for at in 0..CLIENTS {
            if let Some((_, id)) = self.clients[at].open.clone() {
                assert!(
                    !self.serve(at, true) || notified.contains(&id),
                    "it was not woken"
                );
            }
        }
        self.rig.commit();
        assert_eq!(self.rig.stored_offset("t"), self.committed);
        if self.rig.group.exists() {
            assert!(self.rig.generation().number >= before.number);
        } else {
            self.owners.clear();
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn classic_members_never_share_a_partition_and_always_settle(steps in steps()) {
        let mut world = World {
            rig: Rig::classic(),
            clients: Default::default(),
            processes: 0,
            committed: None,
            owners: BTreeMap::new(),
        };
        steps.iter().for_each(|it| world.step(it));

        for _ in 0..20 {
            (0..CLIENTS).for_each(|at| world.step(&Step::Call(at)));
            world.step(&Step::Pass(SESSION_MS / 4));
        }
        let generation = world.rig.generation();
        prop_assert_eq!(generation.state(), ClassicState::Stable);
        prop_assert_eq!(generation.member_count as usize, CLIENTS);
        prop_assert!(world.clients.iter().all(|it| it.generation == generation.number));

        world.rig.wait(SESSION_MS);
        world.rig.wait(CLEANUP_MS);
        prop_assert!(world.rig.group.is_idle());
        prop_assert_eq!(world.rig.rows().is_empty(), world.committed.is_none());
    }
}
