//! Reads every object of some backups as a restore would, and each only once.

use std::collections::{BTreeMap, HashSet};

use futures::{StreamExt as _, stream};
use serde::Serialize;

use crate::{
    Damage, Error, Meter, Store,
    format::{manifest::Manifest, names},
    store::lock::{Access, Lock},
};

const SEGMENTS_AT_ONCE: usize = 8;

/// What was read, and found.
#[derive(Serialize)]
pub struct Verified {
    /// Their ids.
    pub backups: Vec<String>,
    pub read_bytes: u64,
    pub damaged: Vec<DamagedObject>,
}

/// An object that a restore could not use.
#[derive(Serialize)]
pub struct DamagedObject {
    pub object: String,
    pub damage: Damage,
    /// For people: the records or the consumer group in it.
    pub content: String,
    /// Ids of the backups that need it.
    pub backups: Vec<String>,
}

struct Verifier<'a> {
    store: &'a Store,
    meter: &'a Meter,
    seen: HashSet<(String, u64)>,
    damaged: BTreeMap<String, DamagedObject>,
}

/// Verifies the backup of this id, or all. Damage is a part of the result, not an error.
pub async fn verify(store: &Store, id: Option<&str>, meter: &Meter) -> Result<Verified, Error> {
    // A wrong location gets no lock.
    store.chosen_ids(id).await?;
    let work = async {
        let mut verifier = Verifier {
            store,
            meter,
            seen: HashSet::new(),
            damaged: BTreeMap::new(),
        };
        let backups = store.chosen_ids(id).await?;
        for id in &backups {
            if let Some(manifest) = verifier.note(store.manifest(id).await)? {
                verifier.groups(&manifest).await?;
                verifier.segments(&manifest).await?;
            }
            verifier.blame(&names::manifest(id), id, || "the manifest".to_owned());
        }
        Ok(Verified {
            backups,
            read_bytes: meter.progress().bytes,
            damaged: verifier.damaged.into_values().collect(),
        })
    };
    Lock::new(store, Access::Read)
        .hold(meter, Box::pin(work))
        .await
}

impl Verifier<'_> {
    async fn groups(&mut self, manifest: &Manifest) -> Result<(), Error> {
        for group in &manifest.groups {
            self.note(self.store.group(&manifest.id, group).await)?;
            let name = names::group(&manifest.id, group.number);
            self.blame(&name, &manifest.id, || {
                format!("consumer group {}", group.name)
            });
        }
        Ok(())
    }

    async fn segments(&mut self, manifest: &Manifest) -> Result<(), Error> {
        let (store, meter) = (self.store, self.meter);
        let mut unseen = Vec::from_iter(manifest.segments());
        unseen.retain(|(name, it)| self.seen.insert((name.clone(), it.bytes)));
        for (_, segment) in &unseen {
            meter.plan(segment.end_offset - segment.start_offset);
        }
        let reading = unseen.into_iter().map(|(name, segment)| async move {
            store.segment(&name, *segment).await?;
            meter.transfer(segment.bytes as usize).await;
            meter.advance(segment.end_offset - segment.start_offset);
            Ok(())
        });
        let mut results = stream::iter(reading).buffer_unordered(SEGMENTS_AT_ONCE);
        while let Some(result) = results.next().await {
            self.note(result)?;
        }
        for topic in &manifest.topics {
            for (number, (folder, partition)) in topic.folders().enumerate() {
                for segment in &partition.segments {
                    let (name, first, last) =
                        (&topic.name, segment.start_offset, segment.end_offset - 1);
                    self.blame(&names::segment(&folder, segment), &manifest.id, || {
                        format!("offsets {first} to {last} in partition {number} of topic {name}")
                    });
                }
            }
        }
        Ok(())
    }

    /// Keeps damage for the report, and passes other errors on.
    fn note<T>(&mut self, read: Result<T, Error>) -> Result<Option<T>, Error> {
        let (object, damage) = match read {
            Err(Error::Damaged { object, damage }) => (object, damage),
            Err(Error::Archived { object }) => (object, Damage::Archived),
            read => return read.map(Some),
        };
        self.damaged.entry(object.clone()).or_insert(DamagedObject {
            object,
            damage,
            content: String::new(),
            backups: Vec::new(),
        });
        Ok(None)
    }

    /// If the object is damaged, notes that this backup needs it.
    fn blame(&mut self, object: &str, id: &str, content: impl FnOnce() -> String) {
        if let Some(damaged) = self.damaged.get_mut(object) {
            damaged.content = content();
            damaged.backups.push(id.to_owned());
        }
    }
}
