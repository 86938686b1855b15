//! AlterConfigs and IncrementalAlterConfigs.

use std::collections::HashSet;

use futures::FutureExt as _;
use kelda_broker::Error;
use kelda_kafka::{
    ErrorCode,
    messages::{
        AlterConfigsRequest, AlterConfigsResponse, AlterConfigsResponseResource,
        IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
        IncrementalAlterConfigsResponseResource,
    },
};
use kelda_machine::topic_config::validate_name;
use kelda_proto::v1::UpdateTopicRequest;
use prost_types::FieldMask;

use super::{
    TOPIC,
    edit::{DELETE, Edit, SET, SUBTRACT, audited, edited, resets},
    mapped::changed_fields,
};
use crate::{
    Call, Failure,
    topics::{Change, Changes, apply_all, error_fields},
};

/// An attempt fails only if another change of the topic succeeds, so this many simultaneous changes all succeed.
const ATTEMPTS_MAX: usize = 32;

/// The edits of one resource.
struct Alteration<'a> {
    resource_type: i8,
    name: &'a str,
    edits: Vec<Edit<'a>>,
    is_incremental: bool,
}

pub(crate) async fn alter_configs(
    call: &Call,
    request: AlterConfigsRequest,
) -> Result<AlterConfigsResponse, Failure> {
    let asked = Vec::from_iter(request.resources.iter().map(|it| {
        Alteration {
            resource_type: it.resource_type,
            name: &it.resource_name,
            edits: Vec::from_iter(
                it.configs
                    .iter()
                    .map(|it| Edit::set(&it.name, it.value.as_deref())),
            ),
            is_incremental: false,
        }
    }));
    let outcomes = apply_all(call, &asked, request.validate_only).await;
    let resources = asked.iter().zip(outcomes).map(|(asked, outcome)| {
        let (error_code, error_message) = error_fields(outcome);
        AlterConfigsResponseResource {
            error_code,
            error_message,
            resource_type: asked.resource_type,
            resource_name: asked.name.to_owned(),
        }
    });
    Ok(AlterConfigsResponse {
        resources: resources.collect(),
        ..Default::default()
    })
}

pub(crate) async fn incremental_alter_configs(
    call: &Call,
    request: IncrementalAlterConfigsRequest,
) -> Result<IncrementalAlterConfigsResponse, Failure> {
    let asked = Vec::from_iter(request.resources.iter().map(|it| Alteration {
        resource_type: it.resource_type,
        name: &it.resource_name,
        edits: Vec::from_iter(it.configs.iter().map(|it| Edit {
            name: &it.name,
            operation: it.config_operation,
            value: it.value.as_deref(),
        })),
        is_incremental: true,
    }));
    let outcomes = apply_all(call, &asked, request.validate_only).await;
    let resources = asked.iter().zip(outcomes).map(|(asked, outcome)| {
        let (error_code, error_message) = error_fields(outcome);
        IncrementalAlterConfigsResponseResource {
            error_code,
            error_message,
            resource_type: asked.resource_type,
            resource_name: asked.name.to_owned(),
        }
    });
    Ok(IncrementalAlterConfigsResponse {
        resources: resources.collect(),
        ..Default::default()
    })
}

impl Change for Alteration<'_> {
    type Done = ();

    fn topic(&self) -> &str {
        self.name
    }

    fn detail(&self) -> String {
        audited(&self.edits)
    }

    async fn apply(&self, changes: &Changes<'_>) -> Result<(), Failure> {
        let call = changes.call;
        self.check_form()
            .map_err(|it| call.refuse(ErrorCode::INVALID_REQUEST, it))?;
        if validate_name(self.name).is_err() {
            return Err(call.failed(Error::InvalidTopicName {
                topic: self.name.to_owned(),
            }));
        }
        for _ in 0..ATTEMPTS_MAX {
            if self.attempt(changes).await? {
                return Ok(());
            }
        }
        let message = "other clients keep changing the settings of this topic: try again";
        Err(call.refuse(ErrorCode::REQUEST_TIMED_OUT, message))
    }
}

impl Alteration<'_> {
    /// Returns `false` if another change came first. The edits may then mean something else: a limit has no effect under the
    /// policy `compact`.
    async fn attempt(&self, changes: &Changes<'_>) -> Result<bool, Failure> {
        let call = changes.call;
        let (proof, topic) = changes.managed(self.name).await?;
        let mut edits = if self.is_incremental {
            Vec::new()
        } else {
            resets(&topic.config)
        };
        edits.extend(&self.edits);
        let config = edited(&topic.config, &edits).map_err(|it| it.report(call))?;
        let paths = changed_fields(&topic.config, &config);
        // MirrorMaker repeats the settings of all its topics every few minutes.
        if paths.is_empty() {
            return Ok(true);
        }
        let update = UpdateTopicRequest {
            name: topic.name.clone(),
            topic_id: Some(topic.id.0),
            config: Some(config),
            update_mask: Some(FieldMask { paths }),
            ..Default::default()
        };
        let admin = call.port.broker.topics();
        let outcome = match changes.validate_only {
            true => admin.check_update(&proof, &update).await.map(|_| true),
            false => {
                admin
                    .update_config_if(&proof, &topic.config, update)
                    .boxed()
                    .await
            }
        };
        outcome.map_err(|it| call.failed(it))
    }

    fn check_form(&self) -> Result<(), String> {
        if self.resource_type != TOPIC {
            return Err(
                "only the settings of topics can be changed: a node takes its own from kelda serve"
                    .to_owned(),
            );
        }
        let mut seen = HashSet::new();
        for edit in &self.edits {
            let fault = match edit.operation {
                _ if !seen.insert(edit.name) => "is named twice: name it once",
                DELETE => continue,
                SET..=SUBTRACT if edit.value.is_some() => continue,
                SET..=SUBTRACT => "needs a value",
                _ => "has an unknown operation: set, delete, append or subtract",
            };
            return Err(format!("{:.100} {fault}", edit.name));
        }
        Ok(())
    }
}
