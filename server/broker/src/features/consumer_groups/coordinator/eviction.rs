//! Lets one queue give up the records of a deletion. `machine/consumer_group/retention.rs` has the rules.

use std::time::Duration;

use futures::FutureExt as _;
use kelda_machine::consumer_group::{Act, Eviction, Judged, PartitionId};
use kelda_proto::internal::v1::{Deletion, Hold};
use tokio::{
    task::yield_now,
    time::{Instant, timeout_at},
};

use super::{
    feed::{find, find_all},
    running::Running,
};
use crate::{Error, consumer_groups::deletions::gets_on};

/// Returns how far the log may delete.
pub(super) async fn evict(running: &Running, mut deletion: Deletion, deadline: Instant) -> Hold {
    let evicted = timeout_at(deadline, give_up(running, &mut deletion)).await;
    running.with_state(|state, _| {
        let needed = || state.group.needed_from(&deletion);
        let offset = evicted
            .as_ref()
            .ok()
            .and_then(|it| *it)
            .unwrap_or_else(needed);
        let mut hold = Hold {
            topic_id: deletion.topic_id,
            partition: deletion.partition,
            offset,
            group: running.name.clone(),
            is_unfinished: evicted.is_err(),
            is_blocked: offset < state.group.held_from(&deletion),
            working_offset: None,
            unread_offset: None,
        };
        hold.working_offset = gets_on(&deletion, &hold).then_some(offset);
        hold
    })
}

/// `None` if the log cannot be read now, or dead letters are refused. Shortens the deletion at a record that waits. Safe to cancel.
async fn give_up(running: &Running, deletion: &mut Deletion) -> Option<i64> {
    loop {
        match running.change(|state, _| state.group.evict(deletion)) {
            Eviction::Done(offset) => return Some(offset),
            Eviction::Wait => wait_for_dead_letters(running, deletion).await?,
            Eviction::Read(from) => match find_evicted(running, deletion, from).await {
                Ok((filter, found)) => running.change(|state, _| {
                    state.group.evict_judged(deletion, from, &filter, &found);
                }),
                // No reader can have these records, and the log must get rid of them.
                Err(error) if error.is_corrupt() => running.change(|state, _| {
                    let end = error.damaged().map_or(from + 1, |it| it.end);
                    state.group.evict_damaged(deletion, from..end);
                }),
                Err(error) if error.is_loading() => {
                    let id = PartitionId::from(&*deletion);
                    running
                        .reader
                        .load(&deletion.topic, id, from, Duration::ZERO)
                        .await;
                }
                Err(_) => return None,
            },
        }
        // Pages from the cache never wait.
        yield_now().await;
    }
}

/// `None` at once if they are refused: the other queues of the coordinator share the time of this call.
async fn wait_for_dead_letters(running: &Running, deletion: &Deletion) -> Option<()> {
    let mut progress = running.progress.subscribe();
    let has_dead = || running.with_state(|state, _| state.group.has_dead_in(deletion));
    while has_dead() {
        let refused_from = running.with_state(|state, _| state.dead_letters_refused_from);
        if refused_from.is_some_and(|it| it <= Instant::now())
            || !running.may(Act::Copy, &deletion.topic)
        {
            running.change(|state, _| state.group.lose_overdue_dead(deletion));
            return (!has_dead()).then_some(());
        }
        // It cannot fail, as `running` has the sender.
        let _ = progress.changed().await;
    }
    Some(())
}

/// Unread records, with the filter of the consumer group as it was before they were read.
async fn find_evicted(
    running: &Running,
    deletion: &Deletion,
    from: i64,
) -> Result<(String, Vec<Judged>), Error> {
    let log = (PartitionId::from(deletion), deletion.topic.as_str());
    let filter = running.with_state(|state, _| state.group.filter().to_owned());
    // A filter that is not applied must not keep the disks from being freed, so it fails on each record. A retry applies it.
    if let Some(cause) = why_unjudged(running, &filter, deletion, from).boxed().await {
        let found = find_all(running, log, from).await?.into_iter();
        let fail = |it| Judged::Failed(it, cause.clone());
        let failed = found.flat_map(|run| match run {
            Judged::Matched(found) => found.into_iter().map(fail).collect(),
            hole => vec![hole],
        });
        return Ok((filter, failed.collect()));
    }
    let (found, _) = find(running, log, from, &filter, i64::MAX).await?;
    Ok((filter, found))
}

async fn why_unjudged(
    running: &Running,
    filter: &str,
    deletion: &Deletion,
    from: i64,
) -> Option<String> {
    if filter.is_empty() {
        None
    } else if from < deletion.overdue_end_offset {
        Some("retention could not wait for the filter".to_owned())
    } else if !running.may(Act::Filter, &deletion.topic) {
        Some("no worker had the permission to consume the topic".to_owned())
    } else {
        let compiled = running.reader.filter(filter, &deletion.topic).await;
        compiled.err().map(|error| {
            let mut cause = error.to_string();
            running.fit_detail(&mut cause);
            cause
        })
    }
}
