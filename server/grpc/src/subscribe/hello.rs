//! The first message of a stream: checks it, joins, and makes the welcome.

use std::{ops::RangeInclusive, sync::Arc, time::Duration};

use kelda_broker::{
    ConsumerGroupCaller, ConsumerGroups, Cost, Error, Proof, Violation, random, split_resume_token,
};
use kelda_machine::topic_config::validate_name;
use kelda_proto::{
    internal::v1::{GroupJoin, GroupLeave, GroupTerms, MemberStream, StoredMember},
    limits::{
        GROUP_MEMBERS_MAX, GROUP_PARTITIONS_MAX, GROUP_REQUEST_BYTES_MAX, GROUP_REQUEST_ITEMS_MAX,
        GROUP_TOPIC_NAMES_MAX,
    },
    v1::{
        GroupLimits, GroupMember, GroupMode, GroupTopics, SubscribeHello, SubscribeRequest,
        SubscribeWelcome, subscribe_request::Message,
    },
};
use tokio::time::timeout;
use tonic::Status;

use super::{Context, Sender, liveness::Times};
use crate::{
    convert::{self, Checks, Format, most},
    framing::Requests,
    groups::first_topic,
    produce_stream::HELLO_WAIT,
    status::{received, status},
};

/// Longest id, rack or version that a client gives.
const TEXT_BYTES_MAX: usize = 100;
const HOUR_MS: i64 = 3_600_000;

/// A member that has joined.
pub(super) struct Joined {
    pub(super) caller: ConsumerGroupCaller,
    pub(super) welcome: SubscribeWelcome,
    /// That of the consumer group. The welcome may hide it.
    pub(super) filter: String,
    pub(super) is_filter_hidden: bool,
    pub(super) times: Times,
    pub(super) format: Format,
    pub(super) last_lease_id: u64,
}

/// What a resume token holds.
struct Token {
    member_id: String,
    session: u64,
    /// In which the member joined. If it has another now, it was removed in between.
    epoch: u64,
    /// Those of its first hello: many clients name none when they resume, and the session may have ended by then.
    topics: Option<GroupTopics>,
}

pub(super) async fn join(
    consumer_groups: &Arc<ConsumerGroups>,
    context: &Context,
    requests: &mut Requests,
    sender: &Sender,
) -> Result<Joined, Status> {
    let first = timeout(HELLO_WAIT, requests.message::<SubscribeRequest>()).await;
    let first = first.unwrap_or(Ok(None)).map_err(received)?;
    let Some(Message::Hello(hello)) = first.and_then(|first| first.message) else {
        let rule = format!(
            "must be the first message, and come within {} seconds",
            HELLO_WAIT.as_secs()
        );
        return Err(status(&Error::invalid("hello", rule)));
    };
    join_with(consumer_groups, context, hello, sender)
        .await
        .map_err(|error| status(&in_hello(error)))
}

async fn join_with(
    consumer_groups: &Arc<ConsumerGroups>,
    context: &Context,
    hello: SubscribeHello,
    sender: &Sender,
) -> Result<Joined, Error> {
    let (reader, throttle) = (context.reader.clone(), context.throttle.clone());
    let proof = Proof::for_name(&context.authorizer, &hello.group).await?;
    let mut caller = consumer_groups.caller(proof, reader, throttle)?;
    let mut checks = Checks::default();
    let format = checks.take(convert::format(hello.format));
    let terms = terms(&mut checks, &hello, format);
    let mut token = token(&mut checks, &hello)?;
    checks.topics(&hello.group, &mut token.topics);
    token.topics = terms.topics.clone().or(token.topics);
    let processing_ms = setting(
        &mut checks,
        "processing_timeout_ms",
        hello.processing_timeout_ms,
        300_000,
        1000..=24 * HOUR_MS,
    );
    let member = member(&mut checks, &hello, &token, processing_ms)?;
    checks.done()?;
    if let Some(topics) = &terms.topics {
        caller.check_topics(topics).await?;
    }
    let times = Times::new(millis(member.session_timeout_ms), millis(processing_ms));
    let resumes = !hello.resume_token.is_empty();
    // Until the welcome, the member hears nothing and its session runs out. Its reads wait for the quotas in any case.
    let patience = if resumes {
        Duration::ZERO
    } else {
        times.heartbeat
    };
    let pacing =
        context
            .throttle
            .pace_read(first_topic(&terms), Cost::FirstRead, &context.throttled);
    // Both only wait.
    tokio::select! {
        _ = timeout(patience, pacing) => {}
        () = sender.closed() => return Err(Error::NotReady),
    }
    let join = GroupJoin {
        terms: Some(terms),
        member: Some(member),
        resumes,
    };
    let mut welcome = join_unless_gone(&mut caller, join, sender).await?;
    welcome.resumed &= std::mem::replace(&mut token.epoch, welcome.epoch) == welcome.epoch;
    // An older node would refuse the longer token.
    token
        .topics
        .take_if(|_| consumer_groups.check_upgraded().is_err());
    let redacting = Box::pin(caller.redact_welcome(&mut welcome, &hello.filter));
    let (filter, is_filter_hidden) = redacting.await?;
    let welcome = SubscribeWelcome {
        resume_token: write_token(&token),
        heartbeat_interval_ms: times.heartbeat.as_millis() as i32,
        silence_ms_max: times.silence.as_millis() as i32,
        limits: Some(limits()),
        ..welcome
    };
    let last_lease_id = hello.last_lease_id * u64::from(welcome.resumed);
    Ok(Joined {
        caller,
        welcome,
        filter,
        is_filter_hidden,
        times,
        format,
        last_lease_id,
    })
}

fn limits() -> GroupLimits {
    GroupLimits {
        members_max: most(GROUP_MEMBERS_MAX),
        partitions_max: most(GROUP_PARTITIONS_MAX),
        request_bytes_max: most(GROUP_REQUEST_BYTES_MAX),
        request_items_max: most(GROUP_REQUEST_ITEMS_MAX),
    }
}

async fn join_unless_gone(
    caller: &mut ConsumerGroupCaller,
    join: GroupJoin,
    sender: &Sender,
) -> Result<SubscribeWelcome, Error> {
    let resumes = join.resumes;
    // If the join went on without its client, it could fence the session that the client has begun elsewhere.
    tokio::select! {
        welcome = caller.join(join) => return welcome,
        () = sender.closed() => {}
    }
    if !resumes {
        // Nobody can resume it, so the others need not wait for its session to end.
        caller.leave(GroupLeave::default()).await?;
    }
    Err(Error::NotReady)
}

fn terms(checks: &mut Checks, hello: &SubscribeHello, format: Format) -> GroupTerms {
    let mut terms = GroupTerms {
        topics: hello.topics.clone(),
        mode: hello.mode,
        start: hello.start,
        config: hello.config,
        filter: hello.filter.clone(),
        follow_declared_filter: hello.follow_declared_filter,
    };
    match (format, GroupMode::try_from(hello.mode)) {
        (Format::Batches, Ok(GroupMode::Unspecified)) => terms.set_mode(GroupMode::Log),
        (Format::Batches, Ok(GroupMode::Queue | GroupMode::QueueByKey)) => {
            checks.fail("format", "must be RECORD_FORMAT_RECORDS in a queue");
        }
        _ => {}
    }
    checks.terms(&hello.group, terms)
}

/// The token that the hello has, or that of a new session.
fn token(checks: &mut Checks, hello: &SubscribeHello) -> Result<Token, Error> {
    for (field, id) in [
        ("member_id", &hello.member_id),
        ("instance_id", &hello.instance_id),
    ] {
        if id.len() > TEXT_BYTES_MAX || !(id.is_empty() || validate_name(id).is_ok()) {
            checks.fail(field, "must match [a-zA-Z0-9._-]{0,100}");
        }
    }
    let is_own =
        |token: &Token| hello.instance_id.is_empty() || token.member_id == hello.instance_id;
    match parse_token(&hello.resume_token).filter(is_own) {
        Some(token) => return Ok(token),
        None if hello.resume_token.is_empty() => {}
        None => checks.fail("resume_token", "must be from a welcome of this member"),
    }
    let member_id = match (&*hello.instance_id, &*hello.member_id) {
        ("", "") => format!("member-{:012x}", random()? >> 16),
        ("", start) => format!("{start}-{:012x}", random()? >> 16),
        (instance_id, _) => instance_id.to_owned(),
    };
    Ok(Token {
        member_id,
        session: random()?,
        epoch: 0,
        topics: None,
    })
}

fn write_token(token: &Token) -> String {
    let topics = token
        .topics
        .as_ref()
        .map(|it| format!(":{}:{}", it.names.join(","), it.prefix));
    format!(
        "{}:{:x}:{}{}",
        token.member_id,
        token.session,
        token.epoch,
        topics.unwrap_or_default()
    )
}

fn parse_token(text: &str) -> Option<Token> {
    let (member, rest) = split_resume_token(text)?;
    let (epoch, topics) = rest.split_once(':').unwrap_or((rest, ""));
    let topics = topics.split_once(':').map(|(names, prefix)| GroupTopics {
        names: names
            .split_terminator(',')
            .take(GROUP_TOPIC_NAMES_MAX + 1)
            .map(str::to_owned)
            .collect(),
        prefix: prefix.to_owned(),
    });
    Some(Token {
        member_id: member.member_id,
        session: member.session,
        epoch: epoch.parse().ok()?,
        topics,
    })
}

fn member(
    checks: &mut Checks,
    hello: &SubscribeHello,
    token: &Token,
    processing_ms: u32,
) -> Result<StoredMember, Error> {
    for (field, text) in [
        ("rack", &hello.rack),
        ("client_version", &hello.client_version),
    ] {
        if text.len() > TEXT_BYTES_MAX {
            checks.fail(field, format!("must have at most {TEXT_BYTES_MAX} bytes"));
        }
    }
    let partitions = most(GROUP_PARTITIONS_MAX);
    Ok(StoredMember {
        stream: Some(MemberStream {
            member_id: token.member_id.clone(),
            session: token.session,
            stream: random()?,
        }),
        epoch: 0,
        description: Some(GroupMember {
            is_static: !hello.instance_id.is_empty(),
            client_version: hello.client_version.clone(),
            rack: hello.rack.clone(),
            topics: token.topics.clone(),
            ..GroupMember::default()
        }),
        session_timeout_ms: setting(
            checks,
            "session_timeout_ms",
            hello.session_timeout_ms,
            10_000,
            1000..=HOUR_MS,
        ),
        revoke_timeout_ms: setting(
            checks,
            "revoke_timeout_ms",
            hello.revoke_timeout_ms,
            processing_ms,
            100..=24 * HOUR_MS,
        ),
        partitions_max: checks
            .number(
                "partitions_max",
                hello.partitions_max,
                partitions,
                partitions,
            )
            .unsigned_abs(),
        // The coordinator sets it, once the cluster may store it.
        follows_filter: false,
    })
}

/// A number in a range that does not start at 0, which stands for the default.
fn setting(
    checks: &mut Checks,
    field: &str,
    value: i32,
    default: u32,
    range: RangeInclusive<i64>,
) -> u32 {
    let given = Some(value).filter(|value| *value != 0);
    checks.within(field, given, range);
    given.map_or(default, i32::unsigned_abs)
}

fn millis(ms: u32) -> Duration {
    Duration::from_millis(ms.into())
}

fn in_hello(mut error: Error) -> Error {
    if let Error::InvalidFields(violations) = &mut error {
        for Violation { field, .. } in violations {
            field.insert_str(0, "hello.");
        }
    }
    error
}
