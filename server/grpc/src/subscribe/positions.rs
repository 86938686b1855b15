//! The heartbeat of a stream in the mode LOG: how far it has read in each partition.

use std::{sync::Arc, time::Duration};

use kelda_machine::consumer_group::most_lagging;
use kelda_proto::v1::{GroupPosition, SubscribeHeartbeat};

use super::log::LogFeed;

/// How long a heartbeat waits to hear how old the unread records are.
const LAG_PATIENCE: Duration = Duration::from_millis(200);

impl LogFeed {
    pub(super) fn heartbeat(&self) -> impl Future<Output = SubscribeHeartbeat> + use<> {
        let positions = self.partitions.iter().filter_map(|((id, _), it)| {
            let [_, offset, end_offset] = it.offsets()?;
            let (topic, partition, lag_records) =
                (it.topic.clone(), id.number.0, end_offset - offset);
            Some((
                *id,
                GroupPosition {
                    topic,
                    partition,
                    offset,
                    end_offset,
                    lag_records,
                    lag_ms: (lag_records == 0).then_some(0),
                },
            ))
        });
        let (mut positions, caller) = (positions.collect(), Arc::clone(&self.caller));
        most_lagging(&mut positions, |(_, it): &(_, GroupPosition)| {
            it.lag_records
        });
        async move {
            let lagging = positions.iter_mut().filter(|(_, it)| it.lag_records > 0);
            let lagging: Vec<_> = lagging.map(|(id, it)| (*id, it)).collect();
            if !lagging.is_empty() {
                caller.measure_lag(lagging, LAG_PATIENCE).await;
            }
            SubscribeHeartbeat {
                positions: positions.into_iter().map(|(_, it)| it).collect(),
                lease_left_ms: None,
            }
        }
    }
}
