//! Lists the segments and pages in the folder of a partition.

use kelda_machine::partition::tier::Found;
use kelda_tier::{Listed, StoreError, names};

use super::{NAMES_AT_ONCE, Tier};

/// The objects from a start offset on, in ascending order.
pub(super) struct Listing<'a> {
    tier: &'a Tier,
    folder: &'a str,
    /// `None` at the end.
    after: Option<String>,
}

impl<'a> Listing<'a> {
    pub(super) fn new(tier: &'a Tier, folder: &'a str, start_offset: u64) -> Self {
        Self {
            tier,
            folder,
            after: Some(names::before(folder, start_offset)),
        }
    }

    /// The objects of one request, without foreign files.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<(Found, Listed)>>, StoreError> {
        let (Some(after), folder) = (self.after.take(), self.folder.to_owned()) else {
            return Ok(None);
        };
        let listing = self.tier.with_store(|store| async move {
            store.list(&folder, Some(&after), NAMES_AT_ONCE).await
        });
        let listed = listing.await?;
        self.after = listed.get(NAMES_AT_ONCE - 1).map(|it| it.name.clone());
        let objects = listed
            .into_iter()
            .filter_map(|it| Some((parse(&it.name)?, it)));
        Ok(Some(objects.collect()))
    }
}

fn parse(name: &str) -> Option<Found> {
    names::parse(name).map(|name| Found {
        is_page: name.is_page,
        start_offset: name.start_offset,
        end_offset: name.end_offset,
        generation: name.generation,
        crc32c: name.crc32c,
    })
}
