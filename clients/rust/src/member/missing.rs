//! Finds the topics that a member waits for in vain. A consumer group takes any name, since its topic may be created later.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use kelda_proto::DEAD_LETTER_SUFFIX;
use kelda_proto::v1::{
    DescribeGroupRequest, ErrorReason, GetTopicRequest, GroupTopics, ListTopicsRequest,
    SubscribeHello,
};
use tokio::time::{Instant, sleep_until, timeout};
use tonic::{Response, Status};

use super::Notice;
use crate::client::Client;
use crate::error::Error;

/// A program may create its topics just after it has started its members.
const FIRST_AFTER: Duration = Duration::from_secs(5);
const REMINDER: Duration = Duration::from_secs(5 * 60);
/// Pause after a look that has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The notices about missing topics. It ends when all exist, as far as the caller may see them.
pub(super) fn notices(client: &Client, hello: &SubscribeHello) -> BoxStream<'static, Notice> {
    let state = (client.clone(), hello.clone(), Instant::now() + FIRST_AFTER);
    let rounds = stream::unfold(state, |(client, hello, due)| async move {
        sleep_until(due).await;
        let looked = timeout(REMINDER, Box::pin(look(&client, &hello))).await;
        let (notices, pause) = match looked {
            Ok(Ok(notices)) if notices.is_empty() => return None,
            Ok(Ok(notices)) => (notices, REMINDER),
            _ => (Vec::new(), RETRY_PAUSE),
        };
        Some((
            stream::iter(notices),
            (client, hello, Instant::now() + pause),
        ))
    });
    rounds.flatten().fuse().boxed()
}

/// It uses the bare stubs: the member's own stream deals with outages, and logs them.
async fn look(client: &Client, hello: &SubscribeHello) -> Result<Vec<Notice>, Error> {
    let topics = match &hello.topics {
        Some(topics) => Some(topics.clone()),
        // The member gets all topics of its consumer group.
        None => {
            let request = DescribeGroupRequest {
                group: hello.group.clone(),
            };
            let described = answer(client.group_service().describe_group(request).await)?;
            described.ok().and_then(|it| it.group?.topics)
        }
    };
    let GroupTopics { names, prefix } = topics.unwrap_or_default();
    let mut notices = Vec::new();
    for topic in names {
        let request = GetTopicRequest {
            name: topic.clone(),
            ..Default::default()
        };
        let found = answer(client.topic_service().get_topic(request).await)?;
        if found.is_err_and(|it| it.reason() == Some(ErrorReason::UnknownTopic)) {
            notices.push(Notice::MissingTopic { topic });
        }
    }
    if !prefix.is_empty() {
        let request = ListTopicsRequest {
            prefix: prefix.clone(),
            ..Default::default()
        };
        let listed = answer(client.topic_service().list_topics(request).await)?;
        // A prefix selects no dead letters.
        if listed.is_ok_and(|page| {
            page.topics
                .iter()
                .all(|it| it.name.ends_with(DEAD_LETTER_SUFFIX))
        }) {
            notices.push(Notice::UnmatchedPrefix { prefix });
        }
    }
    Ok(notices)
}

/// The outer error may pass; the inner one is the broker's answer.
fn answer<T>(result: Result<Response<T>, Status>) -> Result<Result<T, Error>, Error> {
    match result.map(Response::into_inner).map_err(Error::from) {
        Err(error) if error.retryable() => Err(error),
        answer => Ok(answer),
    }
}
