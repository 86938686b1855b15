//! Faults at chosen steps of a transaction.
//!
//! The server has no hooks for this. Instead, two topics have a single replica each, and a transaction stands still while the node
//! of such a replica is paused.

use std::time::Duration;

use futures::future::join_all;
use kelda_proto::{
    GROUPS_TOPIC, TRANSACTIONS_TOPIC,
    batch::{crc32c, pack},
    internal::v1::{
        HomeRequest, PartitionShare, ShareBatch, SharePlace, ShareRequest, TransactionId,
        TransactionIds, home_request::Call, home_response::Answer, share_request::Step,
    },
    v1::{self, GroupMode, TransactionState},
};
use kelda_server::machine::transaction::{format_id, parse_id};
use tokio::time::sleep;

use super::{
    checker::{Outcome, Pipe, Progress},
    clients::{
        Clients, append, appending, attempt, committed_offset, describe, ends_at,
        open_transactions, record_count, transact,
    },
    load::{copy_all, next_copy},
    trial::{create_pipe, create_topic, lead, settle, stage_count},
};
use crate::{
    cluster::{Cluster, operator},
    faults::Kind,
    wait::eventually,
};

/// The node that leads all homes, the one that stages first, and the one that stages last.
const HOME: usize = 0;
const EARLY: usize = 1;
const LATE: usize = 2;
const EARLY_TOPIC: &str = "early";
const LATE_TOPIC: &str = "late";
pub(super) const PIPE: Pipe = Pipe {
    group: "stepper",
    input: "inputs",
    output: "outputs",
};
/// Participants ask the home about a stage after a second. No call reveals that they have.
const ASKED_AFTER: Duration = Duration::from_millis(2400);
/// On a busy machine, a transaction may time out before it gets to its point.
const ATTEMPTS: usize = 5;

/// How far a transaction is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Point {
    PartlyStaged,
    Decided,
    PartlyPublished,
    /// The consumer group has not published yet.
    PartitionsPublished,
    /// Its row is not deleted yet.
    Answered,
}

const POINTS: [Point; 5] = [
    Point::PartlyStaged,
    Point::Decided,
    Point::PartlyPublished,
    Point::PartitionsPublished,
    Point::Answered,
];

struct Stepper<'a> {
    cluster: &'a mut Cluster,
    ids: Vec<u64>,
    clients: &'a Clients,
}

pub(super) async fn inject(cluster: &mut Cluster, clients: &Clients, kind: Kind) {
    let mut stepper = Stepper {
        ids: cluster.ids().await,
        cluster,
        clients,
    };
    match kind {
        Kind::KillHome => {
            for point in POINTS {
                stepper.insist(async |it| it.kill_home(point).await).await;
            }
        }
        Kind::DelayStage => stepper.insist(async |it| it.delay_stage().await).await,
        Kind::ReplaceHome => stepper.insist(async |it| it.replace_home().await).await,
        _ => stepper.insist(async |it| it.repeat_messages().await).await,
    }
}

pub(super) async fn prepare(cluster: &Cluster, clients: &Clients) {
    for topic in [PIPE.input, PIPE.output] {
        create_topic(clients, topic, 1, 3, false).await;
    }
    create_pipe(clients, PIPE, GroupMode::Log).await;
    let ids = cluster.ids().await;
    for (topic, at) in [(EARLY_TOPIC, EARLY), (LATE_TOPIC, LATE)] {
        create_topic(clients, topic, 1, 1, false).await;
        cluster.move_partition(topic, 0, &[at]).await;
        eventually("a replica has moved", || async {
            let mut places = operator::places(cluster, HOME).await?.into_iter();
            places.find(|it| it.topic == topic && it.settled && it.replica_ids == [ids[at]])
        })
        .await;
    }
}

impl Stepper<'_> {
    /// Repeats a fault until it says that it has hit. After each attempt, a worker goes on from the committed offset.
    async fn insist(&mut self, fault: impl AsyncFn(&mut Self) -> bool) {
        for _ in 0..ATTEMPTS {
            let has_hit = Box::pin(fault(self)).await;
            self.cluster.heal().await;
            settle(self.cluster, self.clients).await;
            copy_all(self.clients, PIPE).await;
            if has_hit {
                return;
            }
        }
        panic!("a fault has missed its step {ATTEMPTS} times");
    }

    /// Adds an input, and returns the transaction that processes it. Of its shares, the early node gets two, among them those that
    /// are not published at this point.
    async fn arrange(&self, point: Point) -> v1::TransactRequest {
        let (clients, node) = (self.clients, &self.clients.nodes[HOME]);
        clients
            .repeated(appending([append(
                PIPE.input,
                None,
                clients.tick().cast_signed(),
            )]))
            .await;
        settle(self.cluster, clients).await;
        let group = eventually("the consumer group is described", || describe(node, PIPE)).await;
        let early_at = |its: Point| if point == its { EARLY } else { HOME };
        let mut leaders = vec![
            ((PIPE.input, 0), HOME),
            ((PIPE.output, 0), early_at(Point::Decided)),
            (
                (GROUPS_TOPIC, group.coordinator_partition),
                early_at(Point::PartitionsPublished),
            ),
        ];
        let homes = self
            .cluster
            .topic(HOME, TRANSACTIONS_TOPIC)
            .await
            .partitions;
        leaders.extend(
            homes
                .iter()
                .map(|it| ((TRANSACTIONS_TOPIC, it.partition), HOME)),
        );
        join_all(
            leaders
                .into_iter()
                .map(|(log, at)| lead(&clients.nodes[at], log, self.ids[at])),
        )
        .await;
        settle(self.cluster, clients).await;

        let mut request = eventually("there is an input", || next_copy(clients, PIPE)).await;
        if point != Point::PartitionsPublished {
            request.appends.push(append(EARLY_TOPIC, None, 0));
        }
        match point {
            // Shares without a condition would be staged only after the late node has answered.
            Point::Decided => {
                for topic in [LATE_TOPIC, EARLY_TOPIC, PIPE.output] {
                    let end = self.count(topic).await;
                    request.conditions.push(ends_at((topic, 0), end));
                }
            }
            _ => request.appends.push(append(LATE_TOPIC, None, 0)),
        }
        request
    }

    async fn kill_home(&mut self, point: Point) -> bool {
        let (clients, request) = (self.clients, self.arrange(point).await);
        let (outputs, late_end) = (request.commits[0].from_offset, self.count(LATE_TOPIC).await);
        let call = clients.once(&clients.nodes[HOME], request);
        let has_hit = if point == Point::Answered {
            matches!(call.await, Outcome::Committed { .. })
        } else {
            self.cluster[LATE].pause();
            tokio::select! {
                _ = call => false,
                () = self.advance_to(point, late_end) => true,
            }
        };
        if has_hit && point == Point::PartlyPublished {
            // The early node is paused, so it cannot have published its output.
            let committed = committed_offset(&clients.nodes[HOME], PIPE).await;
            clients
                .history()
                .progress
                .extend(committed.map(|committed| Progress { committed, outputs }));
        }
        self.cluster[HOME].kill();
        if point != Point::Answered {
            // Its socket has a request of the home, which must be lost.
            let paused = if point == Point::PartlyStaged {
                LATE
            } else {
                EARLY
            };
            self.cluster[paused].kill();
        }
        has_hit
    }

    /// The late node is paused, and the transaction has been sent.
    async fn advance_to(&mut self, point: Point, late_end: i64) {
        self.early_stages().await;
        if point == Point::PartlyStaged {
            return;
        }
        self.cluster[EARLY].pause();
        self.cluster[LATE].resume();
        eventually("the transaction is decided", || async {
            let open = open_transactions(&self.clients.nodes[HOME]).await?;
            open.iter()
                .any(|it| it.state() == TransactionState::Committing)
                .then_some(())
        })
        .await;
        if point != Point::Decided {
            eventually("the late node publishes", || async {
                (self.count(LATE_TOPIC).await > late_end).then_some(())
            })
            .await;
        }
    }

    async fn delay_stage(&mut self) -> bool {
        let (clients, request) = (self.clients, self.arrange(Point::PartlyStaged).await);
        self.cluster[LATE].pause();
        let (outcome, ()) = tokio::join!(clients.once(&clients.nodes[HOME], request), async {
            sleep(ASKED_AFTER).await;
            self.cluster[LATE].resume();
        });
        matches!(outcome, Outcome::Committed { .. })
    }

    /// Plays a home of an earlier tenure whose requests all arrive twice.
    async fn repeat_messages(&self) -> bool {
        // The real homes must exist, since the partition will ask one.
        self.arrange(Point::Answered).await;
        let mut request = appending([append(EARLY_TOPIC, None, 0)]);
        let number = self.clients.begin(&mut request) as u64;
        let batch = pack(&request.appends[0].records, v1::Compression::None).expect("it is small");
        let topic_id = self.cluster.topic(EARLY, EARLY_TOPIC).await.id;
        let share = PartitionShare {
            place: Some(SharePlace {
                topic: EARLY_TOPIC.to_owned(),
                topic_id,
                partition: 0,
            }),
            batches: vec![ShareBatch {
                record_count: 1,
                crc32c: crc32c(&batch.records),
                records: batch.records,
                compression: batch.compression,
                timestamp_missing: true,
                ..Default::default()
            }],
            ..Default::default()
        };
        let node = &self.cluster[EARLY];
        let send = async |step| {
            let request = ShareRequest {
                transaction: Some(TransactionId {
                    home: 0,
                    tenure: 0,
                    number,
                }),
                share: Some(share.clone()),
                step: Some(step),
            };
            let response = node
                .peer_service()
                .share(node.peer_request(self.ids[EARLY], request))
                .await;
            let response = response.expect("the node runs").into_inner();
            assert_eq!(response.error, None);
            response
        };
        let publish = Step::Publish(send(Step::Stage(true)).await.stage);
        let is_published = send(publish).await.base_offset.is_some();
        send(Step::Stage(true)).await;
        send(publish).await;
        is_published
    }

    /// The old home cannot know whether the transaction has ended, so it must not say so.
    async fn replace_home(&mut self) -> bool {
        self.arrange(Point::Answered).await;
        let conditions = vec![ends_at((EARLY_TOPIC, 0), self.count(EARLY_TOPIC).await)];
        let request = v1::TransactRequest {
            conditions,
            ..Default::default()
        };
        self.cluster.network().isolate(&[HOME]);
        let commits = || async {
            transact(&self.clients.nodes[EARLY], request.clone())
                .await
                .ok()
        };
        let response = eventually("another home decides", commits).await;
        let id = parse_id(&response.transaction_id).expect("it is an id");
        let ask = HomeRequest {
            partition: id.home.cast_signed(),
            catalog_version: 0,
            call: Some(Call::Ask(TransactionIds { ids: vec![id] })),
        };
        let old = &self.cluster[HOME];
        let response = attempt(
            old.peer_service()
                .home(old.peer_request(self.ids[HOME], ask)),
        )
        .await;
        let Ok(response) = response else {
            return false;
        };
        if let Some(Answer::Ended(ended)) = response.answer {
            self.clients
                .history()
                .stale_drops
                .extend(ended.ids.into_iter().map(format_id));
        }
        true
    }

    async fn early_stages(&self) {
        eventually("the early node stages", || async {
            (stage_count(self.cluster, EARLY).await >= 2).then_some(())
        })
        .await;
    }

    async fn count(&self, topic: &str) -> i64 {
        eventually("a topic has an end", || {
            record_count(&self.clients.nodes[HOME], topic)
        })
        .await
    }
}
