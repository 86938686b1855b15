//! The coordinator's part in declared values: creates a consumer group with them, and logs the members that ask for others.

use std::{
    hash::{DefaultHasher, Hash as _, Hasher as _},
    time::Duration,
};

use futures::FutureExt as _;
use kelda_consensus::CatalogView;
use kelda_machine::consumer_group::{PartitionId, Refusal, selected};
use kelda_proto::{
    internal::v1::GroupCreate,
    v1::{ConsumerGroup, CreateGroupRequest, CreateGroupResponse, SettingOverride},
};
use tokio::time::Instant;

use super::{
    calls::ConsumerGroupCall, filter::check_filter, operations::starting_partitions,
    running::Running,
};
use crate::{Error, Reader, consumer_groups::wire::Header};

/// A consumer group logs each override once in this time, and no more than so many.
const LOG_PERIOD: Duration = Duration::from_secs(3600);
const LOG_LINES_MAX: usize = 16;
/// A longer filter is cut in the log.
const VALUE_CHARS_MAX: usize = 256;

/// The overrides that were logged in this period.
#[derive(Default)]
pub(super) struct Logged {
    hashes: Vec<u64>,
    until: Option<Instant>,
}

impl Logged {
    /// Logs the new ones. Released libraries do not know of overrides, so their users can hear of them only here.
    pub(super) fn warn(&mut self, consumer_group: &str, overrides: &[SettingOverride]) {
        for it in overrides.iter().filter(|it| self.admit(it, Instant::now())) {
            let cut = |text: &str| String::from_iter(text.chars().take(VALUE_CHARS_MAX));
            tracing::warn!(
                consumer_group,
                setting = it.setting,
                requested = cut(&it.requested),
                declared = cut(&it.declared),
                "a member has asked for another value than the declared one, which holds"
            );
        }
    }

    fn admit(&mut self, it: &SettingOverride, now: Instant) -> bool {
        if self.until <= Some(now) {
            (self.hashes, self.until) = (Vec::new(), Some(now + LOG_PERIOD));
        }
        let mut hasher = DefaultHasher::new();
        (&it.setting, &it.requested, &it.declared).hash(&mut hasher);
        let hash = hasher.finish();
        let is_new = self.hashes.len() < LOG_LINES_MAX && !self.hashes.contains(&hash);
        self.hashes.extend(is_new.then_some(hash));
        is_new
    }
}

/// Checks the filter of a new consumer group, and finds the offsets at which it starts.
pub(in crate::consumer_groups) async fn prepare(
    reader: &Reader,
    catalog: CatalogView,
    request: &CreateGroupRequest,
) -> Result<Vec<(PartitionId, i64)>, Error> {
    let (topics, start) = (request.topics.as_ref(), request.start.unwrap_or_default());
    let named = topics.iter().flat_map(|it| selected(it, &catalog));
    let names: Vec<_> = named.map(|it| it.name.clone()).collect();
    let partitions = starting_partitions(topics, start, &catalog, |_| true);
    drop(catalog);
    check_filter(reader, request.filter(), &names).await?;
    reader.resolve_each(partitions, start).await
}

impl ConsumerGroupCall for GroupCreate {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        let request = self
            .request
            .as_ref()
            .ok_or_else(|| Error::invalid("request", "must be given"))?;
        running.wait_for_catalog(header).await?;
        let respond = |created, group| CreateGroupResponse {
            group: Some(ConsumerGroup {
                name: running.name.clone(),
                ..group
            }),
            created,
        };
        // The filter and the start do not matter if it exists.
        let found = running.call(|group, _| match group.find_created(request, self.id)? {
            None if request.validate_only => Err(Refusal::Unknown),
            found => Ok(found.map(|created| respond(created, group.summary()))),
        });
        if let Some(found) = found.await? {
            return Ok(found);
        }
        let preparing = prepare(&running.reader, running.context.catalog.view(), request);
        let starts = preparing.boxed().await?;
        let created = running.call(|group, catalog| {
            let created = group.create_declared((request, self.id), &starts, catalog)?;
            // Until a worker comes, somebody must answer for the dead letters and the filter.
            running.note_worker(group, catalog, header.consumer.filter(|_| created));
            Ok(respond(created, group.summary()))
        });
        created.await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_override_is_logged_once_in_a_period_and_a_flood_is_cut() {
        let (mut logged, now) = (Logged::default(), Instant::now());
        let mut count = |numbers: usize, now| {
            let overrides = (0..100).map(|it| SettingOverride {
                requested: (it % numbers).to_string(),
                ..SettingOverride::default()
            });
            overrides.filter(|it| logged.admit(it, now)).count()
        };
        let counts = [count(2, now), count(100, now), count(2, now + LOG_PERIOD)];
        assert_eq!(counts, [2, LOG_LINES_MAX - 2, 2]);
    }
}
