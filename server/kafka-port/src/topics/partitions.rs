//! CreatePartitions.

use futures::FutureExt as _;
use kelda_broker::{Error, TableError};
use kelda_kafka::{
    ErrorCode,
    messages::{
        CreatePartitionsRequest, CreatePartitionsRequestTopic, CreatePartitionsResponse,
        CreatePartitionsResponseTopic,
    },
};
use kelda_proto::{limits::PARTITIONS_MAX, v1::UpdateTopicRequest};

use super::{Change, Changes, apply_all, changes::distinct, error_fields};
use crate::{Call, Failure};

pub(crate) async fn create_partitions(
    call: &Call,
    request: CreatePartitionsRequest,
) -> Result<CreatePartitionsResponse, Failure> {
    let outcomes = apply_all(call, &request.topics, request.validate_only).await;
    let topics = request
        .topics
        .into_iter()
        .zip(outcomes)
        .map(|(asked, outcome)| {
            let (error_code, error_message) = error_fields(outcome);
            CreatePartitionsResponseTopic {
                name: asked.name,
                error_code,
                error_message,
            }
        });
    Ok(CreatePartitionsResponse {
        topics: distinct(topics, |it| &it.name),
        ..Default::default()
    })
}

impl Change for CreatePartitionsRequestTopic {
    type Done = ();

    fn topic(&self) -> &str {
        &self.name
    }

    fn detail(&self) -> String {
        format!(" partition_count={}", self.count)
    }

    async fn apply(&self, changes: &Changes<'_>) -> Result<(), Failure> {
        let call = changes.call;
        let (proof, topic) = changes.managed(&self.name).await?;
        check_count(call, self.count, topic.partitions.len())?;
        if self.assignments.as_ref().is_some_and(|it| !it.is_empty()) {
            return Err(refuse_assignment(call));
        }
        // The catalog refuses this too, but `validate_only` does not get there.
        if topic.config.key_index() {
            let topic = self.name.clone();
            return Err(call.failed(TableError::PartitionsFixed { topic }.into()));
        }
        let update = UpdateTopicRequest {
            name: self.name.clone(),
            topic_id: Some(topic.id.0),
            partition_count: self.count,
            ..Default::default()
        };
        let admin = call.port.broker.topics();
        let outcome = match changes.validate_only {
            true => admin.check_update(&proof, &update).await.map(drop),
            false => admin.update_topic(&proof, update).boxed().await.map(drop),
        };
        match outcome {
            // The partitions exist, so a retry would fail. Kafka does not wait for leaders either.
            Err(Error::AddedWithoutLeader { .. }) => Ok(()),
            outcome => outcome.map_err(|it| call.failed(it)),
        }
    }
}

pub(super) fn check_count(call: &Call, asked: i32, present: usize) -> Result<(), Failure> {
    let rule = match usize::try_from(asked).unwrap_or_default() {
        count if count > PARTITIONS_MAX => {
            let message = format!("a topic has at most {PARTITIONS_MAX} partitions: ask for fewer");
            return Err(call.refuse(ErrorCode::POLICY_VIOLATION, message));
        }
        count if count > present => return Ok(()),
        _ if present == 0 => "ask for at least 1".to_owned(),
        _ => format!("it already has {present}, so ask for more"),
    };
    Err(call.refuse(
        ErrorCode::INVALID_PARTITIONS,
        format!("the topic cannot get {asked} partitions: {rule}"),
    ))
}

pub(super) fn refuse_assignment(call: &Call) -> Failure {
    let message = "Kelda places and moves replicas itself: leave out the replica assignment";
    call.refuse(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message)
}
