//! Which topics the filter of a consumer group does not fit. The answer needs no record and no member, only a compilation.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{BuildHasher as _, RandomState},
    sync::Mutex,
    time::Duration,
};

use kelda_types::lock::Locked as _;
use tokio::{task::coop::consume_budget, time::Instant};

use super::context::CoordinatorContext;
use crate::Error;

/// Pairs of a filter and a schema whose result is kept.
const KNOWN_MAX: usize = 50_000;
/// Characters of a cause that are kept.
const CAUSE_CHARS_MAX: usize = 200;

/// The results by a hash of filter and schema. Without them, each survey would push the filters in use out of their cache.
#[derive(Default)]
pub(super) struct Misfits {
    hasher: RandomState,
    known: Mutex<HashMap<u64, Option<Box<str>>>>,
}

impl CoordinatorContext {
    /// Those of these topics that a filter does not fit, and why. It compiles while time is left for that, and a later call goes on.
    pub(super) async fn misfits(
        &self,
        filter: &str,
        topics: &[String],
        compiling_left: &mut Duration,
    ) -> BTreeMap<String, String> {
        let mut misfits = BTreeMap::new();
        if filter.is_empty() {
            return misfits;
        }
        let filter_hash = self.misfits.hasher.hash_one(filter);
        for topic in topics {
            // There may be thousands, and Raft runs on the same thread.
            consume_budget().await;
            let key = self.key_of(filter_hash, topic);
            let known = self.misfits.known.locked().get(&key).cloned();
            let cause = match known {
                Some(cause) => cause,
                None if compiling_left.is_zero() => None,
                None => {
                    let started = Instant::now();
                    let cause = self.compile(filter, filter_hash, topic).await;
                    *compiling_left = compiling_left.saturating_sub(started.elapsed());
                    cause
                }
            };
            misfits.extend(cause.map(|it| (topic.clone(), it.into_string())));
        }
        misfits
    }

    async fn compile(&self, filter: &str, filter_hash: u64, topic: &str) -> Option<Box<str>> {
        let key = self.key_of(filter_hash, topic);
        let cause: Option<Box<str>> = match self.reader.filter(filter, topic).await {
            Ok(_) => None,
            Err(Error::InvalidFilter { message, .. }) => {
                Some(message.chars().take(CAUSE_CHARS_MAX).collect())
            }
            Err(_) => return None,
        };
        // The schema may have changed meanwhile.
        if key == self.key_of(filter_hash, topic) {
            let mut known = self.misfits.known.locked();
            if known.len() >= KNOWN_MAX {
                known.clear();
            }
            known.insert(key, cause.clone());
        }
        cause
    }

    fn key_of(&self, filter_hash: u64, topic: &str) -> u64 {
        let catalog = self.catalog.view();
        let schema = catalog.topic(topic).and_then(|it| {
            let message_name = &it.current_schema()?.message_name;
            Some((message_name, &it.schema_versions().last()?.sha256))
        });
        self.misfits.hasher.hash_one((filter_hash, schema))
    }
}
