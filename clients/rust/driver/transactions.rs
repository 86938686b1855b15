//! Transactions, unique jobs and schedules.

use kelda_client::v1::{self, transact_condition::Condition};
use kelda_client::{Client, Output};
use serde_json::{Value, json};

use crate::Answer;
use crate::wire::Request;

pub(crate) async fn transact(client: &Client, request: Request) -> Answer {
    let condition = request.expected_offset.map(|offset| v1::TransactCondition {
        topic: request.topic,
        partition: Some(0),
        condition: Some(Condition::IfEndOffset(offset)),
        ..Default::default()
    });
    let outputs = request.outputs.into_iter().map(Output::from);
    let transaction = v1::TransactRequest {
        appends: outputs.map(Into::into).collect(),
        conditions: Vec::from_iter(condition),
        idempotency_key: request.idempotency_key.unwrap_or_default(),
        ..Default::default()
    };
    let response = client.transact(transaction).await?;
    let shares = response.appends.iter().flat_map(|it| &it.partitions);
    let results = shares.map(|at| json!({"partition": at.partition, "offset": at.base_offset}));
    Ok(json!({"results": results.collect::<Value>(), "duplicate": response.duplicate}))
}

pub(crate) async fn add_job(client: &Client, mut request: Request) -> Answer {
    let job = v1::AddJobRequest {
        record: request.records.pop().map(Into::into),
        topic: request.topic,
        group: request.group,
        unique_key: request.name,
        ..Default::default()
    };
    let response = client.add_job(job).await?;
    Ok(json!({"added": response.added, "offset": response.offset}))
}

pub(crate) async fn schedule(client: &Client, request: Request) -> Answer {
    let (schedules, topic, name) = (client.schedules(), request.topic.clone(), request.name);
    match request.kind.as_str() {
        "put" => {
            let config = Some(v1::ScheduleConfig {
                cron: request.text,
                record: Some(v1::LogRecord::default()),
                ..Default::default()
            });
            let put = v1::PutScheduleRequest {
                topic,
                name,
                config,
                ..Default::default()
            };
            schedules.put(put).await?;
        }
        "pause" => {
            let pause = v1::PauseScheduleRequest {
                topic,
                name,
                resume: false,
            };
            schedules.pause(pause).await?;
        }
        _ => schedules.delete(&topic, &name).await?,
    }
    let listed = schedules.list(&request.topic).await?;
    Ok(json!({"paused": Vec::from_iter(listed.iter().map(|it| it.paused))}))
}
