//! One run: random events, and then a calm in which everything must end.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    ops::Range,
};

use kelda_proto::{internal::v1::TransactionId, v1::GroupMode};

use super::{
    Fault, Violation,
    participants::{INPUTS, Inputs, Outputs, Reply, Request, Work},
};
use crate::transaction::{Home, Step, Verdict};

const EVENTS: usize = 800;
/// Enough for the steps of a transaction, and for the end of the stages that it waits for.
const CALM_ROUNDS: usize = 12;
/// The participants are the partitions, and then the consumer group.
const GROUP: usize = 2;
const PARTICIPANTS: usize = 3;

/// The number of each participant's stage, or 0.
type Stages = [u64; PARTICIPANTS];

#[derive(Clone, Copy, Debug)]
enum Content {
    Request(Request),
    Reply(Reply),
    Ask,
}

/// Between one tenure of the home and one participant.
#[derive(Clone, Copy, Debug)]
struct Message {
    tenure: usize,
    participant: usize,
    id: TransactionId,
    content: Content,
}

/// The replies that a tenure has for a transaction.
#[derive(Clone, Copy, Default)]
struct Heard {
    stages: Stages,
    published: [bool; PARTICIPANTS],
}

pub(super) struct World {
    seed: u64,
    draws: u64,
    fault: Option<Fault>,
    /// Only the last has the lease, and can write rows.
    tenures: Vec<Home<()>>,
    running: BTreeMap<(usize, TransactionId), Heard>,
    rows: BTreeMap<TransactionId, Stages>,
    /// All that ever had a row.
    committed: BTreeSet<TransactionId>,
    work: BTreeMap<TransactionId, Work>,
    outputs: [Outputs; GROUP],
    inputs: Inputs,
    in_flight: Vec<Message>,
    /// Any of these may arrive again, however late.
    sent: Vec<Message>,
}

impl World {
    pub(super) fn new(seed: u64, fault: Option<Fault>) -> Self {
        let modes = [GroupMode::Log, GroupMode::Queue, GroupMode::QueueByKey];
        Self {
            seed,
            draws: 0,
            fault,
            tenures: vec![Home::new(0, 0)],
            running: BTreeMap::new(),
            rows: BTreeMap::new(),
            committed: BTreeSet::new(),
            work: BTreeMap::new(),
            outputs: Default::default(),
            inputs: Inputs::new(modes[seed as usize % modes.len()]),
            in_flight: Vec::new(),
            sent: Vec::new(),
        }
    }

    pub(super) fn run(mut self) -> Result<(), Violation> {
        for _ in 0..EVENTS {
            if let Some(message) = self.event() {
                self.deliver(message)?;
            }
        }
        self.calm()?;
        // Leases must run out first.
        for _ in 0..4 * INPUTS {
            if let Some(work) = self.inputs.take() {
                self.begin(work);
                self.calm()?;
            }
        }
        require(
            (0..INPUTS).all(|it| self.inputs.is_settled(it)),
            Violation::Unsettled,
        )
    }

    /// Lets something happen, or returns a message that arrives.
    fn event(&mut self) -> Option<Message> {
        match self.below(200)? {
            0..120 => {
                let at = self.below(self.in_flight.len())?;
                let message = self.in_flight.swap_remove(at);
                return (self.below(10)? > 0).then_some(message);
            }
            120..132 => return self.below(self.sent.len()).map(|at| self.sent[at]),
            132..160 => {
                let (tenure, id) = self.one_of(&self.running())?;
                self.drive(tenure, id);
            }
            160..186 => {
                let (stage, tenure) = (
                    self.one_of(&self.stages())?,
                    self.below(self.tenures.len() + 3)?,
                );
                self.ask(stage, tenure.min(self.leader()));
            }
            186..191 => self.inputs.take().map(|work| self.begin(work))?,
            191 => {
                let repeated = self.one_of(&Vec::from_iter(self.work.values().copied()))?;
                self.begin(repeated);
            }
            192 => {
                let (tenure, timed_out) = self.one_of(&self.running())?;
                self.abort(tenure, timed_out);
            }
            193 => self.elect(),
            194 => {
                let dead = self.leader();
                self.running.retain(|(tenure, _), _| *tenure != dead);
                self.elect();
            }
            _ => match self.below(PARTICIPANTS)? {
                GROUP => self.inputs.change_leader(),
                partition => self.outputs[partition].change_leader(),
            },
        }
        None
    }

    fn calm(&mut self) -> Result<(), Violation> {
        for _ in 0..CALM_ROUNDS {
            for (tenure, id) in self.running() {
                self.drive(tenure, id);
            }
            for stage in self.stages() {
                self.ask(stage, self.leader());
            }
            while let Some(message) = self.in_flight.pop() {
                self.deliver(message)?;
            }
        }
        require(
            self.rows.is_empty() && self.stages().is_empty(),
            Violation::LeftOver,
        )
    }

    fn begin(&mut self, work: Work) {
        let tenure = self.leader();
        let id = self.tenures[tenure].begin(());
        assert!(self.work.insert(id, work).is_none(), "{id:?} is reused");
        self.running.insert((tenure, id), Heard::default());
        self.drive(tenure, id);
    }

    fn elect(&mut self) {
        let tenure = self.tenures.len();
        let mut home = Home::new(0, tenure as u64);
        for (&id, &stages) in &self.rows {
            home.resume(id, ());
            self.running.insert(
                (tenure, id),
                Heard {
                    stages,
                    ..Heard::default()
                },
            );
        }
        self.tenures.push(home);
    }

    /// Does or repeats the step that the home names, and tells it when that is done.
    fn drive(&mut self, tenure: usize, id: TransactionId) {
        let Heard { stages, published } = self.running[&(tenure, id)];
        let (mut first, mut last) = (0..GROUP, GROUP..PARTICIPANTS);
        if self.has(Fault::GroupsFirst) {
            (first, last) = (last, first);
        }
        let omits_number = self.has(Fault::PublishWithoutNumber);
        let publish = |to: usize| {
            let number = if omits_number && to != GROUP {
                0
            } else {
                stages[to]
            };
            (!published[to]).then_some(Request::Publish(number))
        };
        let is_done = match self.tenures[tenure].step(id) {
            Some(Step::Stage) => self.request(tenure, id, 0..PARTICIPANTS, |to| {
                (stages[to] == 0).then_some(Request::Stage)
            }),
            Some(Step::Decide) if tenure == self.leader() => {
                self.committed.insert(id);
                // The home hears of its write only later.
                self.rows.insert(id, stages).is_some()
            }
            Some(Step::Decide) => false,
            Some(Step::PublishPartitions) => {
                if self.has(Fault::RowDeletedEarly) {
                    self.delete_row(tenure, id);
                }
                self.request(tenure, id, first, publish)
            }
            Some(Step::PublishGroups) => self.request(tenure, id, last, publish),
            Some(Step::DeleteRow) | None => {
                self.delete_row(tenure, id);
                self.running.remove(&(tenure, id));
                false
            }
        };
        if is_done {
            self.tenures[tenure].advance(id);
        }
    }

    fn delete_row(&mut self, tenure: usize, id: TransactionId) {
        if tenure == self.leader() {
            self.rows.remove(&id);
        }
    }

    fn abort(&mut self, tenure: usize, id: TransactionId) {
        if self.tenures[tenure].abort(id) {
            self.running.remove(&(tenure, id));
            self.request(tenure, id, 0..PARTICIPANTS, |_| Some(Request::Drop));
        }
    }

    /// Returns whether no participant needed a request.
    fn request(
        &mut self,
        tenure: usize,
        id: TransactionId,
        participants: Range<usize>,
        needed: impl Fn(usize) -> Option<Request>,
    ) -> bool {
        let before = self.sent.len();
        for participant in participants {
            if let Some(content) = needed(participant).map(Content::Request) {
                self.send(Message {
                    tenure,
                    participant,
                    id,
                    content,
                });
            }
        }
        self.sent.len() == before
    }

    fn ask(&mut self, (participant, id): (usize, TransactionId), tenure: usize) {
        let content = match self.fault {
            Some(Fault::NoAsking) => return,
            Some(Fault::DropByTimer) => Content::Request(Request::Drop),
            _ => Content::Ask,
        };
        self.send(Message {
            tenure,
            participant,
            id,
            content,
        });
    }

    fn send(&mut self, message: Message) {
        self.in_flight.push(message);
        self.sent.push(message);
    }

    fn deliver(&mut self, message: Message) -> Result<(), Violation> {
        let Message {
            tenure,
            participant,
            id,
            content,
        } = message;
        let answer = match content {
            Content::Request(request) => {
                let is_ordered = self.is_ordered();
                let reply = match participant {
                    GROUP => self.inputs.serve(id, request, self.work[&id]),
                    _ => self.outputs[participant].serve(id, request, is_ordered),
                };
                self.check()?;
                reply.map(Content::Reply)
            }
            Content::Ask => {
                let has_lease = tenure == self.leader() || self.has(Fault::AnswerWithoutLease);
                let verdict = self.tenures[tenure].verdict(id, has_lease);
                matches!(verdict, Verdict::Drop).then_some(Content::Request(Request::Drop))
            }
            Content::Reply(reply) => {
                match (self.running.get_mut(&(tenure, id)), reply) {
                    (Some(heard), Reply::Staged(number)) if heard.stages[participant] == 0 => {
                        heard.stages[participant] = number;
                    }
                    (Some(heard), Reply::Published) => heard.published[participant] = true,
                    (Some(_), Reply::Refused) => self.abort(tenure, id),
                    _ => {}
                }
                None
            }
        };
        if let Some(content) = answer {
            self.send(Message { content, ..message });
        }
        Ok(())
    }

    fn check(&self) -> Result<(), Violation> {
        let logs = self.outputs.each_ref().map(|it| Vec::from_iter(it.read()));
        let settled = BTreeSet::from_iter((0..INPUTS).filter(|it| self.inputs.is_settled(*it)));
        let stages = self.stages();
        for (id, participant) in self
            .committed
            .iter()
            .flat_map(|id| (0..PARTICIPANTS).map(move |it| (id, it)))
        {
            let is_published = match participant {
                GROUP => settled.contains(&self.work[id].offset),
                _ => logs[participant].contains(id),
            };
            require(
                is_published || stages.contains(&(participant, *id)),
                Violation::Torn,
            )?;
        }
        for log in &logs {
            require(
                log.iter().all(|id| self.committed.contains(id)),
                Violation::AbortedRead,
            )?;
            let processed = BTreeSet::from_iter(log.iter().map(|id| self.work[id].offset));
            require(processed.len() == log.len(), Violation::Doubled)?;
            require(settled.is_subset(&processed), Violation::InputFirst)?;
        }
        let [one, other] = &logs;
        require(
            !self.is_ordered() || one.starts_with(other) || other.starts_with(one),
            Violation::Cycle,
        )
    }

    /// The open stages, each with its participant.
    fn stages(&self) -> Vec<(usize, TransactionId)> {
        let mut stages = Vec::from_iter(self.inputs.staged().into_iter().map(|id| (GROUP, id)));
        for (partition, outputs) in self.outputs.iter().enumerate() {
            stages.extend(
                outputs
                    .machine
                    .stages()
                    .map(|it| (partition, it.transaction)),
            );
        }
        stages
    }

    fn running(&self) -> Vec<(usize, TransactionId)> {
        self.running.keys().copied().collect()
    }

    fn leader(&self) -> usize {
        self.tenures.len() - 1
    }

    fn is_ordered(&self) -> bool {
        self.seed.is_multiple_of(2)
    }

    fn has(&self, fault: Fault) -> bool {
        self.fault == Some(fault)
    }

    fn below(&mut self, bound: usize) -> Option<usize> {
        self.draws += 1;
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one((self.seed, self.draws));
        (hash as usize).checked_rem(bound)
    }

    fn one_of<T: Copy>(&mut self, items: &[T]) -> Option<T> {
        self.below(items.len()).map(|at| items[at])
    }
}

fn require(holds: bool, otherwise: Violation) -> Result<(), Violation> {
    holds.then_some(()).ok_or(otherwise)
}
