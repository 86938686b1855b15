//! The rows of the schedules at a home.

use bytes::Bytes;
use kelda_machine::{catalog::Catalog, transaction::RowChange};
use kelda_proto::{
    internal::v1::{SchedulesRequest, SchedulesResponse, StoredSchedule, schedules_request::Call},
    v1::{ListSchedulesRequest, PutScheduleRequest, Schedule, ScheduleConfig},
};
use prost::Message as _;
use tokio::task::coop::consume_budget;

use super::{config, creator, schedules::PAGE_SIZE_MAX};
use crate::{Error, error::ScheduleError, transactions::Tenure};

/// The key of a row is this, and the schedule's path.
pub(super) const PREFIX: &str = "s";

const PER_TOPIC_MAX: usize = 1000;
/// Bytes of the rows at one home. A creator may take no more than it leaves free, so it cannot crowd out the others.
const BYTES_MAX: usize = 4 << 20;
/// A row counts for at least this. That bounds the number of tasks, and leaves room for the counters of its ticks.
const ROW_BYTES_MIN: usize = 512;

/// A schedule as it was read.
pub(super) struct Row {
    pub(super) schedule: Schedule,
    pub(super) topic_id: u64,
    catalog_version: u64,
}

impl Row {
    pub(super) fn decode(value: Bytes) -> Result<Self, Error> {
        let stored = StoredSchedule::decode(value).map_err(|_| Error::Internal {
            detail: "the row of a schedule cannot be decoded".to_owned(),
        })?;
        Ok(Self {
            schedule: stored.schedule.unwrap_or_default(),
            topic_id: stored.topic_id,
            catalog_version: stored.catalog_version,
        })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let stored = StoredSchedule {
            schedule: Some(self.schedule.clone()),
            topic_id: self.topic_id,
            catalog_version: self.catalog_version,
        };
        stored.encode_to_vec()
    }

    /// Whether its topic was deleted. Then it counts as absent, until its task deletes it.
    pub(super) fn is_orphan(&self, catalog: &Catalog) -> bool {
        let topic = catalog.topic(&self.schedule.topic);
        catalog.version() >= self.catalog_version && topic.is_none_or(|it| it.id.0 != self.topic_id)
    }
}

pub(super) fn path(topic: &str, name: &str) -> String {
    format!("{topic}/{name}")
}

pub(super) fn key(topic: &str, name: &str) -> Bytes {
    format!("{PREFIX}{}", path(topic, name)).into()
}

pub(super) fn list(
    tenure: &Tenure,
    catalog: &Catalog,
    list: &ListSchedulesRequest,
) -> Result<Vec<Schedule>, Error> {
    let prefix = match list.topic.as_str() {
        "" => PREFIX.into(),
        topic => key(topic, ""),
    };
    let after = format!("{PREFIX}{}", list.page_token);
    let rows = tenure.rows(&prefix).into_iter().filter(|it| it.0 > after);
    rows.map(|(_, value)| Row::decode(value))
        .filter(|row| !row.as_ref().is_ok_and(|it| it.is_orphan(catalog)))
        .take(PAGE_SIZE_MAX)
        .map(|row| Ok(row?.schedule))
        .collect()
}

/// Carries out a put, a pause or a delete. It fails with `RowChanged` if a tick comes between.
pub(super) async fn change(
    tenure: &Tenure,
    catalog: &Catalog,
    (topic, name): (&str, &str),
    request: &SchedulesRequest,
) -> Result<SchedulesResponse, Error> {
    // Otherwise a late call for a deleted topic could replace a schedule of its successor.
    if catalog
        .topic(topic)
        .is_none_or(|it| it.id.0 != request.topic_id)
    {
        return Err(Error::NotReady);
    }
    let key = key(topic, name);
    let value = tenure.row(&key);
    let old = value.clone().map(Row::decode).transpose()?;
    let old = old
        .filter(|it| !it.is_orphan(catalog))
        .map(|it| it.schedule);
    let mut response = SchedulesResponse {
        created: old.is_none(),
        ..Default::default()
    };
    let new = match (&request.call, old) {
        (Some(Call::Put(put)), Some(old)) if put.if_not_exists => Some(old),
        (_, Some(old))
            if request
                .only_of
                .as_ref()
                .is_some_and(|it| it != creator::name(&old)) =>
        {
            response.is_foreign = true;
            return Ok(response);
        }
        (Some(Call::Put(put)), old) => {
            let new = replaced(old.unwrap_or_default(), put, tenure.now_ms())?;
            check_room(tenure, catalog, &new).await?;
            Some(new)
        }
        (Some(Call::Pause(pause)), Some(old)) => {
            Some(with_pause(old, !pause.resume, tenure.now_ms())?)
        }
        (Some(Call::Delete(_)), Some(_)) => None,
        _ => {
            let (topic, name) = (topic.to_owned(), name.to_owned());
            return Err(ScheduleError::Unknown { topic, name }.into());
        }
    };
    response.schedules.extend(new.clone());
    let (topic_id, catalog_version) = (request.topic_id, catalog.version());
    let change = match new {
        Some(schedule) => RowChange::put(
            key,
            Row {
                schedule,
                topic_id,
                catalog_version,
            }
            .encode(),
        ),
        None => RowChange::delete(key),
    };
    tenure.write(vec![change.expecting(value)]).await?;
    Ok(response)
}

/// A schedule after a put. It keeps its history, and with the same times also its next tick.
pub(super) fn replaced(
    old: Schedule,
    put: &PutScheduleRequest,
    now_ms: i64,
) -> Result<Schedule, Error> {
    let times = |it: &ScheduleConfig| (it.interval_ms, it.cron.clone(), it.time_zone.clone());
    let keeps_times = old.config.as_ref().map(times) == put.config.as_ref().map(times);
    let is_paused = put.paused.unwrap_or(old.paused);
    let new = Schedule {
        topic: put.topic.clone(),
        name: put.name.clone(),
        config: put.config.clone(),
        creator: put.creator.clone(),
        next_tick_time_ms: old.next_tick_time_ms.filter(|_| keeps_times),
        ..old
    };
    with_pause(new, is_paused, now_ms)
}

fn with_pause(mut schedule: Schedule, is_paused: bool, now_ms: i64) -> Result<Schedule, Error> {
    // The clock of an earlier home may have been ahead.
    let last_ms = schedule
        .last_tick_time_ms
        .filter(|it| it - now_ms <= config::CLOCK_AHEAD_MAX_MS);
    let after_ms = now_ms.max(last_ms.unwrap_or(now_ms));
    if config::is_ahead(&schedule, now_ms) {
        schedule.next_tick_time_ms = None;
    }
    let first_ms = config::first_tick(schedule.config.get_or_insert_default(), after_ms)?;
    let next_ms = schedule.next_tick_time_ms.unwrap_or(first_ms);
    (schedule.paused, schedule.next_tick_time_ms) = (is_paused, (!is_paused).then_some(next_ms));
    Ok(schedule)
}

async fn check_room(tenure: &Tenure, catalog: &Catalog, new: &Schedule) -> Result<(), Error> {
    let size =
        |it: &Schedule| (it.encoded_len() + it.topic.len() + it.name.len()).max(ROW_BYTES_MIN);
    let (mut in_topic, mut own_bytes, mut other_bytes) = (1, size(new), 0);
    for (_, value) in tenure.rows(PREFIX.as_bytes()) {
        consume_budget().await;
        let row = Row::decode(value)?;
        let other = &row.schedule;
        let is_sibling = other.topic == new.topic && !row.is_orphan(catalog);
        if is_sibling && other.name == new.name {
            if size(new) <= size(other) {
                return Ok(());
            }
            continue;
        }
        in_topic += usize::from(is_sibling);
        if creator::name(other) == creator::name(new) {
            own_bytes += size(other);
        } else {
            other_bytes += size(other);
        }
    }
    let budget = BYTES_MAX.saturating_sub(other_bytes) / 2;
    let (what, limit) = if in_topic > PER_TOPIC_MAX {
        ("schedules of a topic", PER_TOPIC_MAX)
    } else if own_bytes > budget {
        ("bytes for the schedules of one principal", budget)
    } else {
        return Ok(());
    };
    Err(ScheduleError::Limit { what, limit }.into())
}
