//! The load: transfers between accounts, a pipeline of two queues and a log, and ordered appends.

use std::{
    pin::Pin,
    rc::Rc,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use bytes::Bytes;
use futures::future::join_all;
use kelda_proto::v1::{
    self, group_service_client::GroupServiceClient, table_service_client::TableServiceClient,
    transact_condition::Condition,
};

use super::{
    checker::{Log, Outcome, Pipe, Progress, Record},
    clients::{
        Clients, append, appending, attempt, below, committed_offset, describe, ends_at, fetch,
        fields, parse, pause, record_count,
    },
    trial::{create_pipe, create_topic},
};
use crate::wait::eventually;

pub(super) const ACCOUNTS: &str = "accounts";
const ACCOUNT_COUNT: usize = 6;
const LEDGER: &str = "ledger";
const QUEUES: [Pipe; 2] = [
    Pipe {
        group: "first",
        input: "jobs",
        output: "halves",
    },
    Pipe {
        group: "second",
        input: "halves",
        output: "results",
    },
];
const COPIER: Pipe = Pipe {
    group: "copier",
    input: "results",
    output: "copies",
};
/// With their numbers of partitions.
const TOPICS: [(&str, i32); 6] = [
    (ACCOUNTS, 3),
    (LEDGER, 3),
    (QUEUES[0].input, 2),
    (QUEUES[1].input, 2),
    (COPIER.input, 1),
    (COPIER.output, 1),
];
/// Most inputs of a transaction.
const BATCH_RECORDS: usize = 10;

/// What a client does again and again.
#[derive(Clone, Copy, Debug)]
enum Role {
    Transfer,
    Audit,
    AppendInOrder,
    AddJobs,
    Work(Pipe),
    Copy,
}

/// With the number of clients that compete in each.
const ROLES: [(Role, usize); 7] = [
    (Role::Transfer, 2),
    (Role::Audit, 1),
    (Role::AppendInOrder, 2),
    (Role::AddJobs, 1),
    (Role::Work(QUEUES[0]), 2),
    (Role::Work(QUEUES[1]), 2),
    (Role::Copy, 2),
];

pub(super) struct Load {
    clients: Rc<Clients>,
    /// For each of [`ROLES`].
    commits: [AtomicUsize; ROLES.len()],
}

impl Load {
    pub(super) async fn prepare(clients: Rc<Clients>) -> Self {
        for (topic, partitions) in TOPICS {
            create_topic(&clients, topic, partitions, 3, topic == ACCOUNTS).await;
        }
        for pipe in QUEUES {
            create_pipe(&clients, pipe, v1::GroupMode::Queue).await;
        }
        create_pipe(&clients, COPIER, v1::GroupMode::Log).await;
        Self {
            clients,
            commits: Default::default(),
        }
    }

    /// Runs until it is dropped.
    pub(super) async fn run(self: Rc<Self>) {
        let roles = ROLES.iter().zip(&self.commits);
        let writers = roles
            .flat_map(|((role, count), commits)| (0..*count).map(|_| self.play(*role, commits)));
        let readers = [LEDGER, ACCOUNTS, COPIER.input].map(|topic| self.follow((topic, 0)));
        tokio::join!(join_all(writers), join_all(readers));
    }

    /// Waits for more commits of each role. An audit needs a pause between transfers, which a slow machine may not have.
    pub(super) async fn progress(&self) {
        let before = self.commits.each_ref().map(|it| it.load(Relaxed));
        for (((role, count), commits), before) in ROLES.iter().zip(&self.commits).zip(before) {
            let has_more = || async { (commits.load(Relaxed) > before + count).then_some(()) };
            if !matches!(role, Role::Audit) {
                eventually(&format!("{role:?} goes on"), has_more).await;
            }
        }
    }

    /// Processes all inputs that are left, and audits the accounts.
    pub(super) async fn drain(&self) {
        let node = self.clients.any();
        for pipe in QUEUES {
            eventually("a queue is empty", || async {
                self.work(pipe).await;
                let acked = describe(node, pipe).await?.counts?.acked;
                (acked >= record_count(node, pipe.input).await?).then_some(())
            })
            .await;
        }
        copy_all(&self.clients, COPIER).await;
        eventually("the accounts are audited", || async {
            self.audit().await.filter(is_committed)
        })
        .await;
    }

    async fn play(&self, role: Role, commits: &AtomicUsize) {
        loop {
            pause().await;
            let turn: Pin<Box<dyn Future<Output = Option<Outcome>>>> = match role {
                Role::Transfer => Box::pin(self.transfer()),
                Role::Audit => Box::pin(self.audit()),
                Role::AppendInOrder => Box::pin(self.append_in_order()),
                Role::AddJobs => Box::pin(self.add_jobs()),
                Role::Work(pipe) => Box::pin(self.work(pipe)),
                Role::Copy => Box::pin(copy(&self.clients, COPIER)),
            };
            if turn.await.as_ref().is_some_and(is_committed) {
                commits.fetch_add(1, Relaxed);
            }
        }
    }

    async fn follow(&self, log: Log) {
        let mut next = 0;
        loop {
            pause().await;
            let records = fetch(self.clients.any(), log, next)
                .await
                .unwrap_or_default();
            next = records.last().map_or(next, |it| it.offset + 1);
            self.clients.history().reads.extend(records);
        }
    }

    /// With or without an idempotency key.
    async fn send(&self, request: v1::TransactRequest) -> Option<Outcome> {
        Some(match below(2) {
            0 => self.clients.once(self.clients.any(), request).await,
            _ => self.clients.repeated(request).await,
        })
    }

    /// The balances of accounts, and the conditions that they are unchanged.
    async fn balances(
        &self,
        accounts: impl IntoIterator<Item = usize>,
    ) -> Option<(Vec<i64>, Vec<v1::TransactCondition>)> {
        let keys = Vec::from_iter(
            accounts
                .into_iter()
                .map(|it| Bytes::from(format!("account-{it}"))),
        );
        let request = v1::BatchGetKeysRequest {
            topic: ACCOUNTS.to_owned(),
            keys: keys.clone(),
            topic_id: None,
        };
        let mut service = TableServiceClient::new(self.clients.any().clone());
        let found = attempt(service.batch_get_keys(request)).await.ok()?;
        if found.results.len() < keys.len() {
            return None;
        }
        let read = |(key, result): (Bytes, v1::KeyResult)| {
            let (balance, condition) = match result.entry {
                Some(entry) => (
                    fields(entry.value()).2,
                    Condition::IfRevision(entry.revision()),
                ),
                None => (0, Condition::IfAbsent(true)),
            };
            let condition = v1::TransactCondition {
                topic: ACCOUNTS.to_owned(),
                key: Some(key),
                condition: Some(condition),
                ..Default::default()
            };
            (balance, condition)
        };
        Some(keys.into_iter().zip(found.results).map(read).unzip())
    }

    async fn transfer(&self) -> Option<Outcome> {
        let from = below(ACCOUNT_COUNT);
        let to = (from + 1 + below(ACCOUNT_COUNT - 1)) % ACCOUNT_COUNT;
        let (balances, conditions) = self.balances([from, to]).await?;
        let amount = self.clients.tick().cast_signed();
        let mut request = appending(
            [balances[0] - amount, balances[1] + amount].map(|it| append(ACCOUNTS, None, it)),
        );
        for (append, condition) in request.appends.iter_mut().zip(&conditions) {
            append.records[0].key.clone_from(&condition.key);
        }
        self.send(v1::TransactRequest {
            conditions,
            ..request
        })
        .await
    }

    /// Readers get no snapshot, but a transaction of conditions alone confirms one.
    async fn audit(&self) -> Option<Outcome> {
        let (balances, conditions) = self.balances(0..ACCOUNT_COUNT).await?;
        let outcome = self
            .send(v1::TransactRequest {
                conditions,
                ..Default::default()
            })
            .await?;
        if is_committed(&outcome) {
            self.clients.history().sums.push(balances.iter().sum());
        }
        Some(outcome)
    }

    /// Writes to two partitions. Sometimes the third refuses, while the others have staged their records.
    async fn append_in_order(&self) -> Option<Outcome> {
        let [one, other, third] = [[0, 1, 2], [1, 2, 0], [2, 0, 1]][below(3)];
        let mut request = appending([one, other, one].map(|it| append(LEDGER, Some(it), 0)));
        request.ordered = true;
        if below(4) == 0 {
            request.conditions.push(ends_at((LEDGER, third), 1 << 40));
        }
        self.send(request).await
    }

    async fn add_jobs(&self) -> Option<Outcome> {
        let job = |partition| {
            append(
                QUEUES[0].input,
                Some(partition),
                self.clients.tick().cast_signed(),
            )
        };
        self.send(appending([0, 1].map(job))).await
    }

    async fn work(&self, pipe: Pipe) -> Option<Outcome> {
        let clients = &self.clients;
        let receive = v1::ReceiveRequest {
            group: pipe.group.to_owned(),
            records_max: BATCH_RECORDS.try_into().expect("it is small"),
            ..Default::default()
        };
        let received = attempt(GroupServiceClient::new(clients.any().clone()).receive(receive))
            .await
            .ok()?;
        let mut request = v1::TransactRequest::default();
        for lease in received.leases {
            let inputs = Vec::from_iter(
                lease
                    .records
                    .iter()
                    .map(|it| parse((pipe.input, lease.partition), it)),
            );
            let range = |it: &Record| v1::OffsetRange {
                start_offset: it.offset,
                end_offset: it.offset + 1,
            };
            request.appends.extend(
                inputs
                    .iter()
                    .map(|it| append(pipe.output, None, it.payload)),
            );
            request.acks.push(v1::TransactAck {
                group: pipe.group.to_owned(),
                topic: lease.topic,
                partition: lease.partition,
                lease_id: lease.lease_id,
                ranges: inputs.iter().map(range).collect(),
                resume_token: String::new(),
            });
            clients.history().reads.extend(inputs);
        }
        if request.acks.is_empty() {
            return None;
        }
        let outcome = clients.once(clients.any(), request.clone()).await;
        // A repeat needs no key, since settled input is refused. Some clients repeat even what has succeeded.
        if outcome == Outcome::Unknown || below(8) == 0 {
            clients.once(clients.any(), request).await;
        }
        Some(outcome)
    }
}

/// A transaction that processes the next records of a log, if there are any.
pub(super) async fn next_copy(clients: &Clients, pipe: Pipe) -> Option<v1::TransactRequest> {
    let node = clients.any();
    let committed = committed_offset(node, pipe).await?;
    let outputs = record_count(node, pipe.output).await?;
    clients
        .history()
        .progress
        .push(Progress { committed, outputs });
    let mut inputs = fetch(node, (pipe.input, 0), committed).await?;
    inputs.truncate(BATCH_RECORDS);
    let mut request = appending(
        inputs
            .iter()
            .map(|it| append(pipe.output, None, it.payload)),
    );
    request.commits.push(v1::TransactCommit {
        group: pipe.group.to_owned(),
        topic: pipe.input.to_owned(),
        from_offset: committed,
        offset: inputs.last()?.offset + 1,
        ..Default::default()
    });
    Some(request)
}

async fn copy(clients: &Clients, pipe: Pipe) -> Option<Outcome> {
    let request = next_copy(clients, pipe).await?;
    Some(clients.once(clients.any(), request).await)
}

pub(super) async fn copy_all(clients: &Clients, pipe: Pipe) {
    let node = clients.any();
    eventually("a log is processed", || async {
        copy(clients, pipe).await;
        (committed_offset(node, pipe).await? == record_count(node, pipe.input).await?).then_some(())
    })
    .await;
}

fn is_committed(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Committed { .. })
}
