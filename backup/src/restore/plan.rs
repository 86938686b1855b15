//! Chooses the backup and its topics, and refuses a restore before it has changed anything.

use std::collections::HashMap;

use kelda_client::Code;
use kelda_proto::{batch::crc32c, v1};

use super::{RestoreAccess, RestoreOptions, Run, is_unfinished};
use crate::{
    Error, Store,
    access::{self, is_internal},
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

/// What a backup must have to be chosen.
#[derive(Clone, Copy)]
enum Need<'a> {
    /// A topic that was deleted and created again is not the one of that time.
    TopicOfTheTime(&'a str),
    Topic(&'a str),
    Topics,
    TopicsAndAccess,
    Access,
    WholeCluster,
    Nothing,
}

impl Need<'_> {
    fn is_met(self, manifest: &Manifest, until_ms: i64) -> bool {
        let existed = |topic: &Topic| names::create_time_ms(&topic.source.0) <= until_ms;
        let is_whole = manifest.selection.is_empty();
        let has_topics = is_whole && manifest.topics.iter().any(existed);
        let has_access = access::count(&manifest.access) != (0, 0);
        match self {
            Self::TopicOfTheTime(name) => manifest.topic(name).is_some_and(existed),
            Self::Topic(name) => manifest.topic(name).is_some(),
            Self::Topics => has_topics,
            Self::TopicsAndAccess => has_topics && has_access,
            Self::Access => has_access,
            Self::WholeCluster => is_whole,
            Self::Nothing => true,
        }
    }
}

/// The backup of an unfinished restore, although there may be a newer one by now. Otherwise the one that fits best.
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
    let needs = match &options.topic {
        Some(name) => vec![Need::TopicOfTheTime(name), Need::Topic(name)],
        // A timer may have gone on with a cluster that came up empty.
        None => {
            let first = match options.access {
                RestoreAccess::Only => Need::TopicsAndAccess,
                _ => Need::Topics,
            };
            vec![first, Need::Access, Need::WholeCluster, Need::Nothing]
        }
    };
    for need in needs {
        if let Some(manifest) = find(store, &ids, options, need).await? {
            return Ok(manifest);
        }
    }
    let id = options.backup.as_ref().map(|id| format!(" {id}"));
    let topic = options.topic.as_deref().unwrap_or("");
    let id = id.unwrap_or_default();
    Err(store.lacks(format!("backup{id} with topic {topic}")))
}

/// The newest backup that meets a need, or with a time the first one after it, in which retention has deleted the least.
async fn find(
    store: &Store,
    ids: &[String],
    options: &RestoreOptions,
    need: Need<'_>,
) -> Result<Option<Manifest>, Error> {
    let until_ms = options.until_ms.unwrap_or(i64::MAX);
    let (mut after, mut newest_of_cluster) = (None, HashMap::new());
    for id in ids.iter().rev() {
        let manifest = store.manifest(id).await?;
        let fits = need.is_met(&manifest, until_ms);
        if manifest.start_time_ms >= until_ms {
            after = fits.then_some(manifest).or(after);
            continue;
        }
        if after.is_some() {
            break;
        }
        let is_whole = options.topic.is_none() && manifest.selection.is_empty();
        let cluster = manifest.cluster.clone().filter(|_| is_whole);
        let newest = cluster.map_or(id, |it| *newest_of_cluster.entry(it).or_insert(id));
        match fits {
            true if newest == id => return Ok(Some(manifest)),
            // Its own cluster has deleted the topics or withdrawn the rights since, and they must not come back.
            true => return store.manifest(newest).await.map(Some),
            false => {}
        }
    }
    Ok(after)
}

/// The id of a backup that the user may have meant instead: a timer goes on after a cluster was lost, or a topic was created again.
/// It is only a hint, so a failure leaves it out.
pub(super) async fn alternative(run: &Run<'_>) -> Option<String> {
    let (options, chosen) = (run.options, &run.manifest);
    let has_topics = |it: &Manifest| it.topics.iter().any(|it| !is_internal(&it.name, run.mode));
    if has_topics(chosen) && (options.backup.is_some() || options.until_ms.is_some()) {
        return None;
    }
    let is_foreign = |other: &Manifest| !other.may_be_of(chosen.cluster.as_deref());
    let differs = |other: &Manifest| match &options.topic {
        Some(name) => {
            let id = |it: &Manifest| it.topic(name).map(|topic| topic.source.0.id);
            // Each cluster counts its own ids.
            id(other).is_some() && (id(other) != id(chosen) || is_foreign(other))
        }
        None => {
            let is_other = !has_topics(chosen) || is_foreign(other);
            is_other && other.selection.is_empty() && has_topics(other)
        }
    };
    for id in run.store.ids().await.ok()?.into_iter().rev() {
        if run.store.manifest(&id).await.is_ok_and(|it| differs(&it)) {
            return Some(id);
        }
    }
    None
}

/// Refuses tables for a node that does not know them.
pub(super) async fn check_tables(run: &Run<'_>, topics: &[&Topic]) -> Result<(), Error> {
    let Some(table) = topics.iter().find(|it| it.is_table()) else {
        return Ok(());
    };
    let request = v1::DescribeTableRequest {
        topic: run.options.new_name.as_ref().unwrap_or(&table.name).clone(),
        // No topic has this id, so a node that knows the call refuses it at once.
        topic_id: Some(0),
    };
    match run.client.topics().describe_table(request).await {
        Err(error) if error.code() == Code::Unimplemented => Err(Error::NoTables {
            topic: table.name.clone(),
        }),
        _ => Ok(()),
    }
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
