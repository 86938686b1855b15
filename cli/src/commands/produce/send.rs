//! Hands the records of the input to the producer.

use std::time::Duration;

use kelda_client::{Error, Producer};
use kelda_proto::{batch, v1::ErrorReason};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use super::{
    format::Entry,
    input::Blocks,
    progress::Progress,
    summary::{Counts, Stop},
};
use crate::output::write_stderr;

/// How often it is looked whether records have failed, and the progress is shown, while input is slow.
const TICK: Duration = Duration::from_millis(250);
/// Pause before a refused record is offered again. Each refusal is an event in the audit log.
const REFUSAL_PAUSE: Duration = Duration::from_secs(1);

/// Sends blocks until there are no more, or something stops it.
pub(super) async fn send(
    mut blocks: Blocks,
    producer: &Producer,
    refusal_time_max: Duration,
    counts: &mut Counts,
    progress: &mut Progress,
) -> Stop {
    let mut tick = interval(TICK);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut read_bytes = 0;
    let mut has_dropped_timestamp = false;
    loop {
        let entries = tokio::select! {
            // Each branch may be cancelled: a block is either taken or still in the channel.
            block = blocks.recv() => match block {
                None => return Stop::End,
                Some(Err(error)) => return Stop::input(&error),
                Some(Ok(block)) => {
                    read_bytes = block.read_bytes;
                    block.entries
                }
            },
            _ = tick.tick() => Vec::new(),
        };
        for mut entry in entries {
            let mut refused_at = None;
            while let Err(error) =
                post_fitting(&mut entry, producer, &mut has_dropped_timestamp).await
            {
                // The producer has not taken the record, so it cannot be stored twice. After a lost one it would be out of order.
                let may_wait = error.reason() == Some(ErrorReason::PermissionDenied)
                    && producer.summary().failed == 0;
                let waited = refused_at.get_or_insert_with(Instant::now).elapsed();
                if !may_wait || waited >= refusal_time_max {
                    return Stop::refused(entry.line, error);
                }
                sleep(REFUSAL_PAUSE).await;
            }
            counts.sent(&entry.record);
        }
        progress.update(read_bytes, counts.records);
        if producer.summary().failed > 0 {
            return Stop::End;
        }
    }
}

/// Posts a record, without its timestamp if only that makes it too large. `consume` shows the time of the append for a
/// record that has no timestamp, so the largest records come back a few bytes above the limit.
async fn post_fitting(
    entry: &mut Entry,
    producer: &Producer,
    has_dropped_timestamp: &mut bool,
) -> Result<(), Error> {
    let posted = post(entry, producer).await;
    let is_too_large = matches!(
        posted,
        Err(Error::Batch(batch::Error::RecordTooLarge { .. }))
    );
    if !is_too_large || entry.record.timestamp_ms.take().is_none() {
        return posted;
    }
    post(entry, producer).await?;
    if !std::mem::replace(has_dropped_timestamp, true) {
        write_stderr(&format!(
            "note: the record of line {} fits the topic only without its timestamp_ms: such records get the time of their append",
            entry.line
        ));
    }
    Ok(())
}

async fn post(entry: &Entry, producer: &Producer) -> Result<(), Error> {
    match entry.partition {
        None => producer.post(&entry.record).await,
        // The summary of the producer counts the outcome.
        Some(partition) => producer
            .send_to(partition, entry.record.clone())
            .await
            .map(drop),
    }
}
