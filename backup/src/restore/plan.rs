//! Chooses the backup and its topics, and refuses a restore before it has changed anything.

use kelda_proto::{batch::crc32c, v1};

use super::{RestoreAccess, RestoreOptions, Run, is_unfinished};
use crate::{
    Error, Store,
    access::is_internal,
    format::{
        manifest::{Manifest, Topic},
        names,
    },
};

/// The same for all runs that would write the same records. Never 0.
pub(super) fn restore_id(backup: &str, options: &RestoreOptions) -> u64 {
    let [topic, name] = [&options.topic, &options.new_name].map(|it| it.as_deref().unwrap_or(""));
    let choice = format!("{topic}/{name}/{}", options.until_ms.unwrap_or(i64::MAX));
    (u64::from(crc32c(backup.as_bytes())) << 32 | u64::from(crc32c(choice.as_bytes()))).max(1)
}

fn belongs_to(topic: &v1::Topic, restore_id: u64) -> bool {
    topic.restore.is_some_and(|it| it.restore_id == restore_id)
}

fn is_resumed(existing: &[v1::Topic], restore_id: u64) -> bool {
    existing
        .iter()
        .any(|it| is_unfinished(it) && belongs_to(it, restore_id))
}

/// The backup of an unfinished restore, although there may be a newer one by now. Otherwise the newest that fits, or with a time
/// the first one after it, in which retention has deleted the least.
pub(super) async fn backup(
    store: &Store,
    options: &RestoreOptions,
    existing: &[v1::Topic],
) -> Result<Manifest, Error> {
    let ids = store.chosen_ids(options.backup.as_deref()).await?;
    if let Some(id) = ids
        .iter()
        .find(|id| is_resumed(existing, restore_id(id, options)))
    {
        return store.manifest(id).await;
    }
    let until_ms = options.until_ms.unwrap_or(i64::MAX);
    let (mut best, mut other) = (None, None);
    for id in ids.iter().rev() {
        let manifest = store.manifest(id).await?;
        let is_before = manifest.start_time_ms < until_ms;
        if is_before && best.is_some() {
            break;
        }
        // A topic that was deleted and created again is not the one of that time.
        let existed = |topic: &Topic| names::create_time_ms(&topic.source.0) <= until_ms;
        let fits = match options.topic.as_ref().map(|name| manifest.topic(name)) {
            // A timer may have gone on with a cluster that came up empty.
            None => {
                manifest.selection.is_empty()
                    && (options.access == RestoreAccess::Only
                        || manifest.topics.iter().any(existed))
            }
            Some(Some(topic)) => existed(topic),
            Some(None) => continue,
        };
        match (fits, is_before) {
            (true, true) => return Ok(manifest),
            (true, false) => best = Some(manifest),
            (false, _) => other = other.or(Some(manifest)),
        }
    }
    best.or(other).ok_or_else(|| {
        let id = options.backup.as_ref().map(|id| format!(" {id}"));
        let (id, topic) = (
            id.unwrap_or_default(),
            options.topic.as_deref().unwrap_or(""),
        );
        store.lacks(format!("backup{id} with topic {topic}"))
    })
}

/// The topics to restore.
pub(super) fn topics<'a>(
    run: &'a Run<'_>,
    existing: &[v1::Topic],
) -> Result<Vec<&'a Topic>, Error> {
    let (options, manifest) = (run.options, &run.manifest);
    let is_foreign =
        |it: &&v1::Topic| !is_internal(&it.name, run.mode) && !belongs_to(it, run.restore_id);
    let foreign = |name: &str| {
        existing
            .iter()
            .filter(is_foreign)
            .find(|it| it.name == name)
    };
    let in_the_way = match options.new_name.as_ref().or(options.topic.as_ref()) {
        Some(name) => foreign(name),
        None if is_resumed(existing, run.restore_id) => None,
        None => existing.iter().find(is_foreign),
    };
    if let Some(found) = in_the_way {
        let topic = found.name.clone();
        return Err(match options.topic {
            _ if is_unfinished(found) => Error::OtherRestore { topic },
            Some(_) => Error::TopicExists { topic },
            None => Error::NotEmpty { topic },
        });
    }
    let Some(name) = &options.topic else {
        let all = manifest.topics.iter();
        return Ok(all.filter(|it| !is_internal(&it.name, run.mode)).collect());
    };
    let mut names = vec![name.clone()];
    // Dead letters name their topic, so they are of no use to one with another name.
    if options.new_name.is_none() {
        let groups = manifest.groups.iter().filter(|it| it.uses(name));
        names.extend(
            groups
                .map(|it| it.dead_letter_topic())
                .filter(|it| foreign(it).is_none()),
        );
    }
    Ok(manifest
        .topics
        .iter()
        .filter(|it| names.contains(&it.name))
        .collect())
}
