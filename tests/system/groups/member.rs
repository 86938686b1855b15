//! A member of a consumer group on the generated stubs. The unary calls are in `calls.rs`.

use std::{collections::VecDeque, time::Duration};

use kelda_proto::v1::{self, subscribe_request::Message, subscribe_response::Event};
use tokio::{sync::mpsc, task::JoinSet};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming, transport::Channel};

use super::calls::{GROUP, TOPIC, named};
use support::{consume_service, wait::soon};

/// A timeout that no test outlives.
pub(crate) const HOUR_MS: i32 = 3_600_000;

/// A stream. Events that come while it waits for others are kept, in their order.
pub(crate) struct Member {
    pub(crate) welcome: v1::SubscribeWelcome,
    pub(crate) kept: VecDeque<Event>,
    requests: Option<mpsc::Sender<v1::SubscribeRequest>>,
    responses: Streaming<v1::SubscribeResponse>,
    heartbeats: JoinSet<()>,
    correlation_id: u64,
}

/// Joins `GROUP` on `TOPIC`. Nothing moves by a timeout.
pub(crate) fn hello(mode: v1::GroupMode) -> v1::SubscribeHello {
    v1::SubscribeHello {
        group: GROUP.to_owned(),
        topics: named(&[TOPIC]),
        mode: mode.into(),
        session_timeout_ms: HOUR_MS,
        revoke_timeout_ms: HOUR_MS,
        ..Default::default()
    }
}

/// Waits for the next event of one kind.
macro_rules! next {
    ($name:ident, $kind:ident, $message:ty) => {
        pub(crate) async fn $name(&mut self) -> $message {
            let pick = |event: &Event| match event {
                Event::$kind(message) => Some(Clone::clone(message)),
                _ => None,
            };
            self.until(stringify!($name), pick).await
        }
    };
}

impl Member {
    pub(crate) async fn join(channel: &Channel, hello: v1::SubscribeHello) -> Self {
        let member = Self::open(channel, Some(Message::Hello(hello))).await;
        member.expect("it joins")
    }

    /// The error that a hello gets.
    pub(crate) async fn refusal(channel: &Channel, hello: v1::SubscribeHello) -> Status {
        let member = Self::open(channel, Some(Message::Hello(hello))).await;
        member.map(|it| it.welcome).expect_err("it is refused")
    }

    /// Opens a stream with any first message, or none, and waits for the welcome.
    pub(crate) async fn open(channel: &Channel, first: Option<Message>) -> Result<Self, Status> {
        let (requests, outgoing) = mpsc::channel(64);
        if first.is_some() {
            let request = v1::SubscribeRequest { message: first };
            requests.send(request).await.expect("there is room");
        }
        let mut service = consume_service(channel);
        let opened = soon("a stream", service.subscribe(ReceiverStream::new(outgoing)));
        let mut responses = opened.await?.into_inner();
        let first = soon("a welcome", responses.message()).await?;
        let welcome = match first.and_then(|it| it.event) {
            Some(Event::Welcome(welcome)) => welcome,
            other => panic!("the first message is {other:?}"),
        };
        let mut heartbeats = JoinSet::new();
        heartbeats.spawn(beat(requests.clone(), welcome.heartbeat_interval_ms));
        Ok(Self {
            welcome,
            kept: VecDeque::new(),
            requests: Some(requests),
            responses,
            heartbeats,
            correlation_id: 0,
        })
    }

    /// The hello with which this member goes on.
    pub(crate) fn resuming(&self) -> v1::SubscribeHello {
        v1::SubscribeHello {
            resume_token: self.welcome.resume_token.clone(),
            ..hello(self.welcome.mode())
        }
    }

    /// Sends no more heartbeats.
    pub(crate) fn fall_silent(&mut self) {
        self.heartbeats.abort_all();
    }

    pub(crate) async fn send(&self, message: impl Into<Option<Message>>) {
        let requests = self.requests.as_ref().expect("it has not left");
        let message = message.into();
        // If the stream has ended, the next read says why.
        let _ = requests.send(v1::SubscribeRequest { message }).await;
    }

    pub(crate) async fn credit(&self, records: i64) {
        self.send(Message::Credit(v1::Credit { records, bytes: 0 }))
            .await;
    }

    /// The first event that `pick` takes.
    pub(crate) async fn until<T>(&mut self, what: &str, pick: impl Fn(&Event) -> Option<T>) -> T {
        let looking = async {
            let mut at = 0;
            loop {
                if at == self.kept.len() {
                    let read = self.read().await;
                    assert!(matches!(read, Ok(true)), "{read:?} instead of {what}");
                }
                if let Some(picked) = pick(&self.kept[at]) {
                    self.kept.remove(at);
                    return picked;
                }
                at += 1;
            }
        };
        soon(what, looking).await
    }

    /// Keeps the next event. Returns whether there was one.
    async fn read(&mut self) -> Result<bool, Status> {
        let Some(response) = self.responses.message().await? else {
            return Ok(false);
        };
        self.kept.push_back(response.event.expect("an event"));
        Ok(true)
    }

    next!(records, Records, v1::GroupRecords);
    next!(assign, Assign, v1::SubscribeAssign);
    next!(revoke, Revoke, v1::SubscribeRevoke);
    next!(confirm, Confirm, v1::SubscribeConfirm);
    next!(heartbeat, Heartbeat, v1::SubscribeHeartbeat);
    next!(gap, Gap, v1::GroupGap);
    next!(throttled, Throttled, v1::GroupThrottle);
    next!(drain, Drain, v1::SubscribeDrain);

    /// Gives credit for so many records, and returns the messages that have exactly as many.
    pub(crate) async fn take(&mut self, count: i64) -> Vec<v1::GroupRecords> {
        self.credit(count).await;
        let (mut messages, mut left) = (Vec::new(), count);
        while left > 0 {
            let message = self.records().await;
            left -= message.records.len() as i64;
            messages.push(message);
        }
        assert_eq!(left, 0, "the credit is overdrawn");
        messages
    }

    /// The same for one record.
    pub(crate) async fn take_one(&mut self) -> v1::GroupRecords {
        self.take(1).await.remove(0)
    }

    /// The next assignment of so many partitions.
    pub(crate) async fn owns(&mut self, count: usize) -> Vec<v1::AssignedPartition> {
        loop {
            let mut partitions = self.assign().await.partitions;
            if partitions.len() == count {
                partitions.sort_by_key(|it| (it.topic.clone(), it.partition));
                return partitions;
            }
        }
    }

    /// Gives up the partitions of the next revoke, and returns them.
    pub(crate) async fn give_up(&mut self) -> Vec<v1::AssignedPartition> {
        let partitions = self.revoke().await.partitions;
        self.revoke_done(&partitions).await;
        partitions
    }

    pub(crate) async fn revoke_done(&self, partitions: &[v1::AssignedPartition]) {
        let partitions = partitions.to_vec();
        self.send(Message::RevokeDone(v1::SubscribeRevokeDone { partitions }))
            .await;
    }

    pub(crate) async fn commit(&mut self, offsets: Vec<v1::GroupOffset>) -> v1::GroupOutcome {
        let correlation_id = self.correlation_id;
        self.confirmed(Message::Commit(v1::SubscribeCommit {
            correlation_id,
            offsets,
        }))
        .await
    }

    pub(crate) async fn settle(&mut self, settlements: Vec<v1::Settlement>) -> v1::GroupOutcome {
        let correlation_id = self.correlation_id;
        self.confirmed(Message::Settle(v1::SubscribeSettle {
            correlation_id,
            settlements,
        }))
        .await
    }

    async fn confirmed(&mut self, message: Message) -> v1::GroupOutcome {
        self.send(message).await;
        let confirm = self.confirm().await;
        assert_eq!(confirm.correlation_id, self.correlation_id);
        self.correlation_id += 1;
        confirm.outcome.expect("an outcome")
    }

    /// Asserts that all records which have come so far were asked for by the test.
    pub(crate) fn assert_no_records(&self) {
        let records = self.kept.iter().find(|it| matches!(it, Event::Records(_)));
        assert_eq!(records, None);
    }

    /// Closes its side, and reads until the stream ends with OK.
    pub(crate) async fn leave(&mut self) {
        self.fall_silent();
        self.requests = None;
        self.end().await.expect("it leaves");
    }

    /// Reads until the stream ends with an error.
    pub(crate) async fn error(&mut self) -> Status {
        self.end().await.expect_err("the stream fails")
    }

    async fn end(&mut self) -> Result<(), Status> {
        let reading = async {
            while self.read().await? {}
            Ok(())
        };
        soon("the end of the stream", reading).await
    }
}

async fn beat(requests: mpsc::Sender<v1::SubscribeRequest>, interval_ms: i32) {
    let interval = Duration::from_millis(interval_ms.unsigned_abs().into());
    while !requests.is_closed() {
        tokio::time::sleep(interval / 2).await;
        let message = Some(Message::Heartbeat(v1::MemberHeartbeat {}));
        let _ = requests.send(v1::SubscribeRequest { message }).await;
    }
}
