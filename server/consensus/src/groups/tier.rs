//! Lets a replica give up the records that are in objects (ADR 0062).

use kelda_machine::partition::tier;
use kelda_proto::internal::v1::TierObject;
use kelda_types::Offset;

use crate::PartitionGroup;

impl PartitionGroup {
    /// The first page or segment that ends after an offset. The offsets before its start are lost, or trimmed by now.
    pub fn tier_object_from(&self, offset: Offset) -> Option<TierObject> {
        self.with_state(|it| tier::object_from(it.tier_objects(), offset))
    }

    /// The committed local start. A follower with a full disk learns it from its leader, before it has the descriptions.
    pub fn releasable(&self) -> Offset {
        self.machine.releasable()
    }

    /// Lets the purge take the records before an offset, at most before [`PartitionGroup::releasable`]. The caller must have
    /// checked this node's store. A restart takes back all that is not purged yet.
    pub fn release_before(&self, offset: Offset) {
        self.machine.hide_before(offset.min(self.releasable()));
    }
}
