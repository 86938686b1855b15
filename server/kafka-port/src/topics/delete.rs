//! DeleteTopics.

use kelda_kafka::messages::{DeleteTopicsRequest, DeleteTopicsResponse, DeleteTopicsResponseTopic};

use super::{Change, Changes, apply_all, changes::distinct, error_fields};
use crate::{Call, Failure};

struct Deletion(String);

pub(crate) async fn delete_topics(
    call: &Call,
    request: DeleteTopicsRequest,
) -> Result<DeleteTopicsResponse, Failure> {
    let deletions = Vec::from_iter(request.topic_names.into_iter().map(Deletion));
    let outcomes = apply_all(call, &deletions, false).await;
    let topics = deletions
        .into_iter()
        .zip(outcomes)
        .map(|(Deletion(name), outcome)| {
            let (error_code, error_message) = error_fields(outcome);
            DeleteTopicsResponseTopic {
                name,
                error_code,
                error_message,
            }
        });
    Ok(DeleteTopicsResponse {
        topics: distinct(topics, |it| &it.name),
        ..Default::default()
    })
}

impl Change for Deletion {
    type Done = ();

    fn topic(&self) -> &str {
        &self.0
    }

    fn detail(&self) -> String {
        String::new()
    }

    async fn apply(&self, changes: &Changes<'_>) -> Result<(), Failure> {
        let (proof, topic) = changes.managed(&self.0).await?;
        let admin = changes.call.port.broker.topics();
        let deleted = admin.delete_topic(&proof, Some(topic.id)).await;
        deleted.map_err(|it| changes.call.failed(it))
    }
}
