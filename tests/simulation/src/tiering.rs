//! Uploads segments to a bucket in memory, lets the replicas purge their records, and reads them from there.
//!
//! Every replica sweeps by its own state, however old that is. Pages are left to the model in `tests/system/tiering/model/`.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use kelda_consensus::PartitionGroup;
use kelda_machine::partition::tier::{Found, Verdict};
use kelda_proto::internal::v1::{
    TierCommand, TierObject, partition_command::Command, tier_command::Action,
};
use kelda_types::{Offset, RaftGroupId};
use tokio::time::sleep;

use crate::{
    client::{self, Stored},
    disk::Random,
    keeper::commit,
    node::Life,
    world::{World, locked},
};

pub(crate) type Bucket = BTreeMap<(RaftGroupId, Found), Vec<Stored>>;

const SEGMENT_BYTES: usize = 4 << 10;

/// Does the work of the broker for one replica.
pub(crate) async fn tier(world: Arc<World>, life: Arc<Life>, partition: PartitionGroup) {
    let mut random = Random::new(world.seed ^ (life.node.0 << 43) ^ (life.number << 23));
    while life.pulse.beats() && !world.is_over.load(Ordering::Relaxed) {
        partition.release_before(partition.releasable());
        // Trimmed objects stay, as within the delete delay: the readers here also ask replicas that have missed the trim.
        let (sweep, start) = partition.with_state(|it| (it.sweep(0), it.log_start()));
        locked(&world.bucket).retain(|(group, found), _| {
            *group != partition.group().id()
                || found.end_offset <= start.0
                || sweep.judge(found) != Verdict::Delete
        });
        if partition.group().may_lead() {
            upload(&world, &partition, &mut random).await;
        }
        sleep(Duration::from_millis(1 + random.below(1000))).await;
    }
}

/// It gives up at the first failure.
async fn upload(world: &World, partition: &PartitionGroup, random: &mut Random) -> Option<()> {
    let view = partition.view();
    let read = client::read(
        world,
        partition,
        view.upload_from()..view.end,
        SEGMENT_BYTES,
    );
    let batches = read.await.ok()?;
    let last = batches.last()?.offsets.clone();
    let segment = TierObject {
        start_offset: batches.first()?.offsets.start.0,
        end_offset: last.end.0,
        ..TierObject::default()
    };
    if client::is_overtaken(partition, &view) {
        return None;
    }
    locked(&world.bucket).insert((partition.group().id(), Found::from(&segment)), batches);
    // The bucket's answer is late, or lost.
    sleep(Duration::from_millis(random.below(300))).await;
    if random.chance(20) {
        return None;
    }
    let local_start = if random.chance(50) {
        last.start
    } else {
        last.end
    };
    for action in [
        Action::AddSegment(segment),
        Action::LocalStartOffset(local_start.0),
    ] {
        let action = Some(action);
        commit(partition, Command::Tier(TierCommand { action }), Vec::new()).await?;
    }
    world.count(|counts| counts.uploads += 1);
    Some(())
}

/// The batches of these offsets that a replica serves from the bucket.
pub(crate) fn read_cold(
    world: &World,
    partition: &PartitionGroup,
    mut offsets: Range<Offset>,
) -> Vec<Stored> {
    let (mut batches, bucket) = (Vec::new(), locked(&world.bucket));
    while !offsets.is_empty()
        && partition.view().is_cold(offsets.start)
        && let Some(segment) = partition.tier_object_from(offsets.start)
    {
        let Some(stored) = bucket.get(&(partition.group().id(), Found::from(&segment))) else {
            world.violation(format!("{segment:?} is missing"));
            break;
        };
        batches.extend(
            stored
                .iter()
                .filter(|it| it.offsets.end > offsets.start)
                .cloned(),
        );
        offsets.start = Offset(segment.end_offset);
    }
    batches
}
