//! Members of consumer groups, with the test as their broker.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use kelda_client::v1::subscribe_request::Message;
use kelda_client::v1::subscribe_response::Event;
use kelda_client::v1::*;
use kelda_client::{Error, MemberOptions, Verdict};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use crate::support::{Node, Script, Shared, Subscription, before_any_timeout, client, status};

const PATIENCE: Duration = Duration::from_secs(30);
const NEVER_MS: i32 = 600_000;

impl Subscription {
    /// Waits until there is a stream to accept.
    async fn called(shared: &Shared) {
        let called = async {
            while shared.lock().subscriptions.is_empty() {
                sleep(Duration::from_millis(2)).await;
            }
        };
        timeout(PATIENCE, called).await.expect("the member calls");
    }

    /// Ends the next stream without a welcome.
    async fn refuse(shared: &Shared, reason: ErrorReason) {
        Self::called(shared).await;
        let stream = shared.lock().subscriptions.pop_front();
        stream.expect("a stream").end(reason);
    }

    /// Welcomes the next stream.
    async fn accept(shared: &Shared, silence_ms_max: i32) -> (Self, SubscribeHello) {
        Self::called(shared).await;
        let mut stream = shared.lock().subscriptions.pop_front().expect("a stream");
        let Some(Message::Hello(hello)) = stream.find(|_| true).await else {
            panic!("the first message is no hello");
        };
        stream.say(Event::Welcome(SubscribeWelcome {
            resume_token: format!("{}+", hello.resume_token),
            resumed: !hello.resume_token.is_empty(),
            mode: GroupMode::Queue.into(),
            heartbeat_interval_ms: 20,
            silence_ms_max,
            ..Default::default()
        }));
        (stream, hello)
    }

    fn say(&self, event: Event) {
        let response = SubscribeResponse { event: Some(event) };
        self.answers.try_send(Ok(response)).expect("it is open");
    }

    fn end(&self, reason: ErrorReason) {
        self.answers
            .try_send(Err(status(reason)))
            .expect("it is open");
    }

    fn deliver(&self, lease_id: u64) {
        self.say(Event::Records(GroupRecords {
            records: vec![ConsumedRecord::default()],
            lease_id,
            lease_left_ms: NEVER_MS.into(),
            ..Default::default()
        }));
    }

    /// The next such message; nothing if the member closes its side first.
    async fn find(&mut self, is_wanted: fn(&Message) -> bool) -> Option<Message> {
        let found = async {
            loop {
                let message = self.requests.message().await.expect("no break")?.message?;
                if is_wanted(&message) {
                    return Some(message);
                }
            }
        };
        timeout(PATIENCE, found).await.expect("a message")
    }
}

#[tokio::test]
async fn a_drained_member_repeats_its_unconfirmed_ack_at_another_node_before_it_leaves() {
    let shared = Shared::new(1);
    let (one, other) = (Node::start(&shared), Node::start(&shared));
    let options = MemberOptions {
        records_max: Some(1),
        ..Default::default()
    };
    let client = client(&[&one, &other]).await;
    let member = client.member(SubscribeHello::default(), options);
    let member = tokio::spawn(member.run(|_| async { Verdict::Ack }, pending()));
    let is_settle = |message: &Message| matches!(message, Message::Settle(_));

    let (mut first, _) = Subscription::accept(&shared, NEVER_MS).await;
    first.deliver(7);
    let ack = first.find(is_settle).await.expect("an ack");
    first.say(Event::Drain(SubscribeDrain {
        retry_after_ms: NEVER_MS.into(),
    }));
    first.end(ErrorReason::NotReady);

    let (mut second, hello) = Subscription::accept(&shared, NEVER_MS).await;
    assert_ne!(second.address, first.address);
    assert_eq!((hello.resume_token.as_str(), hello.last_lease_id), ("+", 7));
    assert_eq!(second.find(is_settle).await, Some(ack));
    second.say(Event::Confirm(SubscribeConfirm {
        correlation_id: 1,
        outcome: None,
    }));
    assert_eq!(second.find(is_settle).await, None);
    drop(second);
    assert_eq!(member.await.unwrap(), Ok(()));
}

#[tokio::test]
async fn a_member_resumes_after_silence_without_leaving_and_stops_when_it_is_fenced() {
    let shared = Shared::new(1);
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let member = client.member(SubscribeHello::default(), MemberOptions::default());
    let member = tokio::spawn(member.run(|_| pending(), pending()));
    let (mut silent, _) = Subscription::accept(&shared, 50).await;
    Subscription::called(&shared).await;
    while let Some(request) = silent.requests.message().now_or_never() {
        assert!(request.unwrap().is_some(), "to close a stream is to leave");
    }
    let (second, hello) = Subscription::accept(&shared, NEVER_MS).await;
    assert_eq!(hello.resume_token, "+");
    second.end(ErrorReason::MemberFenced);
    let ended = timeout(PATIENCE, member).await.unwrap().unwrap();
    assert_eq!(ended.unwrap_err().reason(), Some(ErrorReason::MemberFenced));
}

#[tokio::test]
async fn heartbeats_go_on_while_a_handler_runs() {
    let shared = Shared::new(1);
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let member = client.member(SubscribeHello::default(), MemberOptions::default());
    tokio::spawn(member.run(|_| pending(), pending()));
    let (mut stream, _) = Subscription::accept(&shared, NEVER_MS).await;
    stream.deliver(1);
    for _ in 0..10 {
        let heartbeat = stream.find(|it| matches!(it, Message::Heartbeat(_)));
        assert!(heartbeat.await.is_some());
    }
}

#[tokio::test]
async fn a_panic_is_a_nack_and_no_handler_starts_without_a_stream() {
    let shared = Shared::new(1);
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let member = client.member(SubscribeHello::default(), MemberOptions::default());
    let (starts, mut started) = watch::channel(0);
    let go = Arc::new(Notify::new());
    let gate = Arc::clone(&go);
    let handler = move |_| {
        starts.send_modify(|count| *count += 1);
        let gate = Arc::clone(&gate);
        async move {
            gate.notified().await;
            panic!("the handler has a bug");
        }
    };
    tokio::spawn(member.run(handler, pending()));
    let (first, _) = Subscription::accept(&shared, NEVER_MS).await;
    first.deliver(1);
    first.deliver(2);
    started.changed().await.unwrap();
    drop(first.answers);
    Subscription::called(&shared).await;
    go.notify_one();
    // The member shares this thread.
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
    assert_eq!(*started.borrow(), 1);

    let (mut second, _) = Subscription::accept(&shared, NEVER_MS).await;
    let Some(Message::Settle(settle)) = second.find(|it| matches!(it, Message::Settle(_))).await
    else {
        panic!("the member has left");
    };
    assert_eq!(settle.settlements[0].action(), SettleAction::Nack);
    started.wait_for(|count| *count == 2).await.unwrap();
}

#[tokio::test]
async fn a_member_outlasts_the_attempts_of_a_call_and_keeps_its_topics_unless_they_are_refused() {
    let shared = Shared::new(1);
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let topics = Some(GroupTopics {
        prefix: "own".to_owned(),
        ..Default::default()
    });
    let hello = SubscribeHello {
        topics: topics.clone(),
        ..Default::default()
    };
    client
        .member(hello, MemberOptions::default())
        .spawn(|_, _| pending());
    drop(Subscription::accept(&shared, NEVER_MS).await);
    for _ in 0..client.options().retry.attempts {
        Subscription::refuse(&shared, ErrorReason::NoLeader).await;
    }
    assert_eq!(
        Subscription::accept(&shared, NEVER_MS).await.1.topics,
        topics
    );
    Subscription::refuse(&shared, ErrorReason::GroupMismatch).await;
    assert_eq!(Subscription::accept(&shared, NEVER_MS).await.1.topics, None);
}

#[tokio::test]
async fn a_member_whose_client_is_closed_while_it_reconnects_resumes_to_leave() {
    let shared = Shared::new(1);
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let member = || client.member(SubscribeHello::default(), MemberOptions::default());
    member().spawn(|_, _| pending());
    drop(Subscription::accept(&shared, NEVER_MS).await);
    Subscription::called(&shared).await;
    let _unanswered = shared.lock().subscriptions.pop_front();
    let broker = async {
        let (mut last, hello) = Subscription::accept(&shared, NEVER_MS).await;
        assert_eq!(hello.resume_token, "+");
        assert_eq!(last.find(|_| true).await, None);
    };
    assert_eq!(tokio::join!(client.close(), broker).0, Ok(()));
    assert_eq!(
        member().run(|_| pending(), pending()).await,
        Err(Error::ClientClosed)
    );
}

#[tokio::test]
async fn a_client_raises_the_error_of_a_member_unless_its_close_has() {
    let shared = Shared::new(1);
    let node = Node::start(&shared);
    for is_seen in [false, true] {
        let client = client(&[&node]).await;
        let (tell, mut told) = watch::channel(String::new());
        let member = client.member(SubscribeHello::default(), MemberOptions::default());
        let member = member.on_notice(move |it| drop(tell.send_replace(it.to_string())));
        let member = member.spawn(|_, _| pending());
        Subscription::refuse(&shared, ErrorReason::MemberFenced).await;
        before_any_timeout(told.wait_for(|it| it.contains("has ended")))
            .await
            .unwrap();
        let closed = if is_seen {
            member.close().await
        } else {
            client.close().await
        };
        assert_eq!(
            closed.unwrap_err().reason(),
            Some(ErrorReason::MemberFenced)
        );
        assert_eq!(client.close().await, Ok(()));
    }
}

#[tokio::test]
async fn a_log_handler_without_a_context_that_fails_during_the_shutdown_is_reported() {
    let shared = Shared::new(1);
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let member = client.member(SubscribeHello::default(), MemberOptions::default());
    let stop = Arc::new(Notify::new());
    let stopped = Arc::clone(&stop);
    let handler = move |_| {
        stop.notify_one();
        async { Verdict::nack("no stock") }
    };
    let member = tokio::spawn(member.run(handler, async move { stopped.notified().await }));
    Subscription::called(&shared).await;
    let mut stream = shared.lock().subscriptions.pop_front().unwrap();
    stream.say(Event::Welcome(SubscribeWelcome {
        mode: GroupMode::Log.into(),
        heartbeat_interval_ms: NEVER_MS,
        silence_ms_max: NEVER_MS,
        ..Default::default()
    }));
    stream.say(Event::Assign(SubscribeAssign {
        partitions: vec![AssignedPartition::default()],
    }));
    stream.deliver(0);
    assert_eq!(stream.find(|_| false).await, None);
    drop(stream);
    let ended = member.await.unwrap();
    assert!(matches!(ended, Err(Error::Unprocessed { .. })), "{ended:?}");
}

#[tokio::test]
async fn a_broker_that_ignores_a_filter_a_schema_or_compaction_is_noticed() {
    let shared = Shared::new(1);
    shared.lock().scripts = [Script::End(1)].into();
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let ignored = |feature| Some(Error::Unsupported { feature });

    let request = ConsumeRequest {
        filter: "true".to_owned(),
        heartbeat_interval_ms: NEVER_MS,
        ..Default::default()
    };
    assert_eq!(client.reader(request).await.err(), ignored("filter"));

    let hello = SubscribeHello {
        filter: "true".to_owned(),
        ..Default::default()
    };
    let member = client.member(hello, MemberOptions::default());
    let member = tokio::spawn(member.run(|_| async { Verdict::Ack }, pending()));
    let _stream = Subscription::accept(&shared, NEVER_MS).await;
    let ended = timeout(PATIENCE, member).await.unwrap().unwrap();
    assert_eq!(ended.err(), ignored("filter"));

    let request = CreateTopicRequest {
        schema: Some(Schema::default()),
        ..Default::default()
    };
    assert_eq!(
        client.topics().create(request).await.err(),
        ignored("schema")
    );

    let mut request = CreateTopicRequest::default();
    request.config.get_or_insert_default().compact = Some(true);
    let error = client.topics().create(request).await.unwrap_err();
    assert!(error.to_string().contains("as a plain topic"), "{error}");
}

#[tokio::test]
async fn a_member_tells_each_override_once_and_waits_for_a_removed_grant() {
    let shared = Shared::new(1);
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let hello = SubscribeHello {
        group: "g".to_owned(),
        filter: "a".to_owned(),
        ..Default::default()
    };
    let (notices, mut told) = tokio::sync::mpsc::channel(64);
    let member = client.member(hello, MemberOptions::default());
    member
        .outlast_refusals(true)
        .on_notice(move |it| drop(notices.try_send(it.to_string())))
        .spawn(|_, _| pending());
    for (declared, end) in [
        ("", ErrorReason::NoLeader),
        ("", ErrorReason::PermissionDenied),
        ("b", ErrorReason::MemberFenced),
    ] {
        Subscription::called(&shared).await;
        let stream = shared.lock().subscriptions.pop_front().expect("a stream");
        stream.say(Event::Welcome(SubscribeWelcome {
            heartbeat_interval_ms: 20,
            silence_ms_max: NEVER_MS,
            overrides: vec![SettingOverride {
                setting: "filter".to_owned(),
                requested: "a".to_owned(),
                declared: declared.to_owned(),
            }],
            ..Default::default()
        }));
        stream.end(end);
    }
    let mut lines = Vec::new();
    while let Some(line) = before_any_timeout(told.recv()).await {
        lines.extend(line.contains("has declared").then_some(line));
    }
    let wanted = ["(none)", "b"].map(|it| {
        format!("consumer group g has declared filter = {it}, which holds; this member asked for a")
    });
    assert_eq!(lines, wanted);
}
