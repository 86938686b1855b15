//! `kelda produce --unique-key`: one job, unless its key is taken.

use kelda_client::Client;
use kelda_proto::v1::AddJobRequest;
use serde_json::json;

use super::input::Blocks;
use crate::{failure::Failure, output::Output};

/// Adds the only record of the input as the job of `request`.
pub(super) async fn add(
    client: &Client,
    mut request: AddJobRequest,
    mut blocks: Blocks,
    output: Output,
) -> Result<(), Failure> {
    let mut entries = Vec::new();
    while entries.len() < 2
        && let Some(block) = blocks.recv().await
    {
        entries.extend(
            block
                .map_err(|error| Failure::failed(error.to_string()))?
                .entries,
        );
    }
    if entries.len() != 1 {
        return Err(Failure::usage(
            "--unique-key takes exactly one record: give its value as an argument",
        ));
    }
    request.record = entries.pop().map(|it| it.record);
    let topic = request.topic.clone();
    let job = client.add_job(request).await?;
    let (added, partition, offset) = (job.added(), job.partition(), job.offset());
    let outcome = json!({"topic": topic, "added": added, "partition": partition, "offset": offset});
    output.print(&outcome, |_| {
        let job = format!("the job at offset {offset} of partition {partition}");
        if added {
            format!("added {job}")
        } else {
            format!("not added: {job} has this key, and waits or runs")
        }
    })
}
