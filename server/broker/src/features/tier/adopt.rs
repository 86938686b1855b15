//! The operator's word that a store belongs to this cluster alone. It replaces a lost store, and lets a copy delete again.

use kelda_proto::internal::v1::catalog_command::{AdoptTier, Command};
use kelda_tier::{StoreError, names};

use super::{Tier, TierState, TierStatus, hand_over::others_with_store};

impl Tier {
    /// Returns the result of a probe that begins afterwards, which also explains a refusal.
    pub(crate) async fn adopt(&self, allows_different_paths: bool) -> TierStatus {
        if self.config.is_none() {
            return self.status();
        }
        if let Err(error) = self.take_over(allows_different_paths).await {
            return TierStatus {
                state: TierState::Failing,
                problem: error.to_string(),
                ..self.status()
            };
        }
        self.request_probe();
        let (request, mut probed) = (*self.requests.borrow(), self.changes());
        // The sender lives as long as `self`.
        let _ = probed.wait_for(|it| it.requests >= request).await;
        self.status()
    }

    async fn take_over(&self, allows_different_paths: bool) -> Result<(), StoreError> {
        let known = self.catalog.view().tier().clone();
        let backups = self.with_store(|store| async move { store.find_backups().await });
        if known.marker == 0 || backups.await?.is_some() {
            return Ok(());
        }
        let mut marker = self.find_marker().await?;
        if marker == 0 {
            // The former store is not lost, and this node's setting is more likely wrong.
            if !others_with_store(self).is_empty() {
                return Ok(());
            }
            // A new one, so that a node with the former store cannot go on there.
            marker = crate::random().map_err(|error| StoreError::Failed(error.to_string()))?;
            self.put_marker(&known.root, marker).await?;
        } else if !allows_different_paths {
            self.check_all_have_moved()?;
        }
        let adopt = AdoptTier {
            former_marker: known.marker,
            marker,
        };
        // A check that has found a conflict before the adoption must not write it afterwards.
        let _turn = self.announced.lock().await;
        if !self.commit(Command::AdoptTier(adopt)).await {
            let text = "the catalog has not recorded it: most nodes must run";
            return Err(StoreError::Failed(text.to_owned()));
        }
        let conflict = names::conflict(&known.root);
        self.with_store(|store| async move { store.delete(&[conflict]).await })
            .await
    }

    /// A node that has stayed with the former store goes on uploading there, and the operator is about to delete that.
    fn check_all_have_moved(&self) -> Result<(), StoreError> {
        let (catalog, own) = (self.catalog.view(), self.probed.borrow().store);
        let uses_other = |id| {
            // One that cannot reach its store now may do so again.
            let known = catalog.tier_node(id);
            known.is_some_and(|it| (it.sees_marker || it.store != 0) && it.store != own)
        };
        let others = catalog
            .nodes()
            .filter(|it| it.id != self.node && uses_other(it.id));
        let names = Vec::from_iter(others.map(|it| it.name.as_str()));
        if names.is_empty() || !self.may_be_moving() {
            return Ok(());
        }
        Err(StoreError::Failed(format!(
            "the --tier of {} differs from that of this node: finish the move, or add --allow-different-paths if both are one store or the other node is lost",
            names.join(", ")
        )))
    }
}
