//! Searches the descriptions for retention, which deletes whole segments of the cold records.
//!
//! A search never waits for the store. If it ends within the first page, that page is loaded for the next search. While that
//! fails, retention deletes whole pages.

use std::sync::Arc;

use futures::{FutureExt as _, StreamExt as _, stream};
use kelda_machine::partition::tier::{is_page, last_row};
use kelda_proto::internal::v1::TierObject;
use kelda_storage::Search;
use kelda_types::{Offset, OffsetRow};

use super::objects::{Failure, Folder};
use crate::log::Log;

/// Pages that one check of retention loads at a time.
const LOADS_AT_ONCE: usize = 16;

/// The page in which a log starts. It stays in memory, so that an idle log costs no requests.
pub(super) struct FirstPage {
    page: TierObject,
    is_requested: bool,
    segments: Vec<TierObject>,
}

/// The start of the first object in which a batch may match. The result cannot change while the row that comes with it matches.
pub(crate) fn first_match(log: &Log, search: Search) -> Option<(Offset, OffsetRow)> {
    let (found, first) = log.raft_group.with_state(|state| {
        let objects = state.tier_objects();
        find(objects, search).zip(objects.first().copied())
    })?;
    let whole = |it: TierObject| (Offset(it.start_offset), last_row(&it));
    let mut status = log.uploads();
    status.first_page.take_if(|it| it.page != first);
    if !is_page(&found) {
        return Some(whole(found));
    }
    let start = OffsetRow {
        base_offset: Offset(found.start_offset),
        append_time_ms: found.first_append_time_ms,
        end_bytes: found.start_bytes.saturating_add(1),
        ..last_row(&found)
    };
    if found == first && !search.matches(&start) {
        let loaded = status.first_page.get_or_insert_with(|| {
            Box::new(FirstPage {
                page: first,
                is_requested: false,
                segments: Vec::new(),
            })
        });
        if let Some(segment) = find(&loaded.segments, search) {
            return Some(whole(segment));
        }
    }
    Some((start.base_offset, start))
}

fn find(objects: &[TierObject], search: Search) -> Option<TierObject> {
    let at = objects.partition_point(|it| !search.matches(&last_row(it)));
    objects.get(at).copied()
}

/// The page that a search has lacked. The caller must pass it to [`load_pages`].
pub(crate) fn take_wanted_page(log: &Arc<Log>) -> Option<(Arc<Log>, TierObject)> {
    let mut status = log.uploads();
    let wanted = status.first_page.as_mut().filter(|it| !it.is_requested)?;
    wanted.is_requested = true;
    Some((Arc::clone(log), wanted.page))
}

pub(crate) async fn load_pages(wanted: Vec<(Arc<Log>, TierObject)>) {
    let mut loads = stream::iter(wanted)
        .map(|(log, page)| load(log, page).boxed())
        .buffer_unordered(LOADS_AT_ONCE)
        .boxed();
    let mut failure = None;
    while let Some(loaded) = loads.next().await {
        failure = loaded.err().or(failure);
    }
    if let Some(error) = failure {
        tracing::warn!(%error, "retention keeps some tiered records longer, since it cannot read their descriptions: run kelda doctor");
    }
}

async fn load(log: Arc<Log>, page: TierObject) -> Result<(), Failure> {
    let reading = async {
        let folder = Folder::of(&log)?;
        folder.spawn(|it| it.read_page(page)).await?
    };
    let read: Result<Vec<TierObject>, Failure> = reading.await;
    let mut status = log.uploads();
    // After a failure, the next search asks again.
    if let Some(mut wanted) = status.first_page.take_if(|it| it.page == page) {
        wanted.segments = read?;
        status.first_page = Some(wanted);
    }
    Ok(())
}
