//! `kelda consume --last`.

use kelda_client::{Client, Error};
use kelda_proto::v1::{ConsumeRequest, PartitionStart, StartPosition};

/// Starts a request this many records before the end of each of its partitions.
pub(super) async fn start_before_end(
    client: &Client,
    request: ConsumeRequest,
    records: u64,
) -> Result<ConsumeRequest, Error> {
    // A stream from the start tells both ends of each partition, and needs no further permission.
    let probe = ConsumeRequest {
        message_bytes_max: 1,
        filter: String::new(),
        ..request.clone()
    };
    let probed = client.consume(probe).await?;
    let starts = probed.positions().into_iter().map(|it| {
        let offset = it.end_offset.saturating_sub(records);
        PartitionStart {
            partition: it.partition.cast_signed(),
            // The earliest record stays a valid start while retention deletes others.
            start: (offset > it.next_offset).then(|| StartPosition::at(offset.cast_signed())),
            // Otherwise records that arrive meanwhile would exceed the count.
            end_offset: (!request.follow).then_some(it.end_offset.cast_signed()),
        }
    });
    Ok(ConsumeRequest {
        all_partitions: request.follow && request.partitions.is_empty(),
        partitions: starts.collect(),
        topic_id: Some(probed.position().topic_id),
        ..request
    })
}
