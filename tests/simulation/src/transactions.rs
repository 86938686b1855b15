//! Clients that play the home of their transactions. Their stages stay open for seconds, so trims, passes, purges and snapshots
//! come between a stage and its publish.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use kelda_consensus::Reply;
use kelda_machine::partition::{
    Partition,
    stages::{StepEntry, StepOutcome},
};
use kelda_proto::internal::v1::{BatchHeader, StageGuard, TransactionId};
use kelda_storage::Part;
use tokio::time::{sleep, timeout};

use crate::{
    checker::Value,
    client::{ATTEMPT, part_of},
    disk::Random,
    world::World,
};

const PARTITION: i32 = 0;
/// Most values of a transaction, and of each of its batches.
const VALUES_MAX: u64 = 6;
const BATCH_VALUES: usize = 2;

struct Home {
    world: Arc<World>,
    random: Random,
}

/// Commits and aborts transactions until the run is over. Each stays open for up to `open_ms`.
pub(crate) async fn transact(world: Arc<World>, random: Random, open_ms: u64) {
    let mut log = world.recorder.client();
    let mut id = TransactionId {
        home: 0,
        tenure: log.client().into(),
        number: 0,
    };
    let mut home = Home {
        world: Arc::clone(&world),
        random,
    };
    while !world.is_over.load(Ordering::Relaxed) {
        id.number += 1;
        let values = log.values(1 + home.random.below(VALUES_MAX) as u32);
        let send = log.send(PARTITION, &values);
        let number = home.stage(id, &values).await;
        sleep(Duration::from_millis(1 + home.random.below(open_ms))).await;
        if home.random.chance(25) {
            home.commit(|entry, _| entry.drop_stage(id)).await;
            send.fail();
            continue;
        }
        let publish =
            |entry: &mut StepEntry<Part>, state: &Partition| entry.publish(state, id, number);
        let outcome = home.commit(publish).await;
        let StepOutcome::Published { base_offset, .. } = outcome else {
            send.info();
            return world.violation(format!("the publish of {id:?} was answered {outcome:?}"));
        };
        world
            .trace
            .note(format_args!("{id:?} is published at {base_offset}"));
        world.acknowledge(PARTITION, base_offset.0 + values.len() as u64);
        world.count(|counts| counts.publishes += 1);
        send.ok(Some(base_offset.into()));
        if home.random.chance(10) {
            // Late copies of both messages.
            home.stage(id, &values).await;
            home.commit(publish).await;
            home.commit(|entry, _| entry.drop_stage(id)).await;
        }
    }
}

impl Home {
    /// Returns the number of the stage.
    async fn stage(&mut self, id: TransactionId, values: &[Value]) -> u64 {
        let batches = Vec::from_iter(values.chunks(BATCH_VALUES).map(|values| {
            let header = BatchHeader {
                record_count: values.len() as u32,
                ..BatchHeader::default()
            };
            (header, part_of(values, &mut self.random))
        }));
        match self
            .commit(|entry, _| entry.stage(id, StageGuard::default(), batches.clone()))
            .await
        {
            StepOutcome::Staged { number, .. } => number,
            other => panic!("the stage of {id:?} was answered {other:?}"),
        }
    }

    /// Repeats a step on one node after the other until one answers.
    async fn commit(&mut self, step: impl Fn(&mut StepEntry<Part>, &Partition)) -> StepOutcome {
        loop {
            if let Some(life) = self.world.some_life(PARTITION, &mut self.random)
                && let Some(partition) = life.partition(PARTITION)
                && partition.group().confirm_lead().await
            {
                let mut entry = StepEntry::new(self.world.trace.elapsed_ms().cast_signed(), None);
                partition.with_state(|state| step(&mut entry, state));
                let (command, parts) = entry.finish();
                let attempt = async { partition.propose(&command, parts).await?.wait().await };
                if let Ok(Ok(Reply::Steps(outcomes))) = timeout(ATTEMPT, attempt).await
                    && life.pulse.beats()
                {
                    return outcomes[0];
                }
            }
            sleep(Duration::from_millis(20 + self.random.below(80))).await;
        }
    }
}
