//! Notices a clone from a disk snapshot before either cluster has uploaded a record.
//!
//! At each start a node commits a higher *incarnation*, and then writes it to the store. So a number there that the catalog has not
//! reached is that of another cluster. A running node reads its number several times within the delay of deletions, and a started
//! one deletes nothing for that long. Whichever finds the other's number writes the conflict of `history.rs`.

use std::{sync::Arc, time::Duration};

use kelda_machine::protocol::FOURTH;
use kelda_proto::internal::v1::catalog_command::{Command, ReportTier};
use kelda_tier::{StoreError, names};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Tier, TierState, probe::report_of};

const CHECKS_PER_DELAY: u32 = 3;
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const BYTES_MAX: u64 = 64;

/// `CatalogTier::inherited_count` and `TierNode::incarnation`.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Stamp(u32, u64);

impl Stamp {
    fn parse(bytes: &[u8]) -> Option<Self> {
        let (count, incarnation) = str::from_utf8(bytes).ok()?.trim().split_once(' ')?;
        Some(Self(count.parse().ok()?, incarnation.parse().ok()?))
    }

    /// An earlier one may be this cluster's own, as after a crash or in a copy of the store.
    fn is_foreign_to(self, own: Self) -> bool {
        self != own && (self.0, self.1 >> 32) >= (own.0, own.1 >> 32)
    }
}

/// Runs until the broker ends.
pub(super) async fn run(tier: Arc<Tier>, delay: Duration) {
    loop {
        sleep((delay / CHECKS_PER_DELAY).max(INTERVAL_MIN)).await;
        if tier.catalog.view().tier().is_pinned && tier.status().state != TierState::Copy {
            // The metrics count a failure, and the next round repeats the check.
            let _ = tier.check_incarnation().await;
        }
    }
}

impl Tier {
    /// Makes no request once it has succeeded.
    pub(super) async fn announce(&self) -> Result<(), StoreError> {
        if self.announced.lock().await.is_none() {
            self.check_incarnation().await?;
        }
        Ok(())
    }

    /// Returns when another cluster in the same folder has had the time to notice this node.
    pub(super) async fn wait_for_objection(&self) -> Result<(), StoreError> {
        self.check_incarnation().await?;
        self.outlast_start().await;
        Ok(())
    }

    /// As [`Tier::wait_for_objection`], but without a request.
    pub(super) async fn outlast_start(&self) {
        let announced = *self.announced.lock().await;
        if let Some((announced, config)) = announced.zip(self.config()) {
            sleep_until(announced + config.delete_delay).await;
        }
    }

    /// Writes the conflict if the store has a foreign number, and otherwise its own.
    async fn check_incarnation(&self) -> Result<(), StoreError> {
        let mut announced = self.announced.lock().await;
        let (catalog, no_catalog) = (self.catalog.view(), || {
            StoreError::Failed("the catalog does not answer: most nodes must run".to_owned())
        });
        // A copy of files deletes nothing anyway, and must not disturb its original.
        let is_original = catalog
            .tier_node(self.node)
            .is_some_and(|it| !it.is_copy && it.origin == self.origin);
        if catalog.protocol() < FOURTH || !is_original || !self.may_write() {
            return Ok(());
        }
        let marker = catalog.tier().marker;
        let name = names::incarnation(&catalog.tier().root, marker, self.node.0);
        let stored = self.read_stamp(name.clone()).await?;
        let is_foreign = || stored.is_some_and(|it| it.is_foreign_to(self.stamp()));
        // This command has no effect, and brings the catalog of this node up to date.
        if is_foreign() && !self.commit(Command::PinTier(0)).await {
            return Err(no_catalog());
        }
        if is_foreign() {
            return self.put_conflict().await;
        }
        if announced.is_none() {
            let random = crate::random().map_err(|error| StoreError::Failed(error.to_string()))?;
            let report = ReportTier {
                incarnation: (((self.stamp().1 >> 32) + 1) << 32) | (random >> 32),
                ..report_of(self, marker)
            };
            if !self.commit(Command::ReportTier(report)).await {
                return Err(no_catalog());
            }
        }
        let own = self.stamp();
        if stored != Some(own) {
            let bytes = format!("{} {}\n", own.0, own.1).into();
            self.with_store(|store| async move { store.put(&name, bytes).await })
                .await?;
        }
        announced.get_or_insert_with(Instant::now);
        Ok(())
    }

    fn stamp(&self) -> Stamp {
        let catalog = self.catalog.view();
        let incarnation = catalog.tier_node(self.node).map_or(0, |it| it.incarnation);
        Stamp(catalog.tier().inherited_count, incarnation)
    }

    async fn read_stamp(&self, name: String) -> Result<Option<Stamp>, StoreError> {
        let reading = self.with_store(|store| async move { store.get(&name, 0..BYTES_MAX).await });
        match reading.await {
            Err(StoreError::NotFound | StoreError::Archived) => Ok(None),
            bytes => Ok(Stamp::parse(&bytes?)),
        }
    }
}
