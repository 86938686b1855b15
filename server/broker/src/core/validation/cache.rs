//! Compiles the newest schema of a topic at its first use, and keeps those that were used last.

use std::{
    cmp::Reverse,
    collections::HashMap,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use kelda_machine::{
    catalog::Topic,
    protocol::{SECOND, THIRD},
};
use kelda_schema::Schema;
use kelda_types::lock::Locked as _;
use kelda_validate::Validator;
use tokio::sync::Semaphore;

use crate::{Error, SchemaError, blocking::run_blocking};

/// Memory that a byte of a descriptor set takes when it is loaded, about.
const LOADED_BYTES_PER_BYTE: usize = 24;
const COMPILED_AT_ONCE: usize = 2;

/// See the module. Clones share the schemas, and so do topics.
#[derive(Clone)]
pub(crate) struct SchemaCache {
    entries: Arc<Mutex<Entries<Arc<Compiled>>>>,
    compilers: Arc<Semaphore>,
}

/// A schema with its rules.
pub(crate) struct Compiled {
    pub(crate) schema: Schema,
    pub(crate) validator: Validator,
}

/// Hash of the descriptor set, and name of the message.
type Key = (Bytes, String);

struct Entries<T> {
    by_key: HashMap<Key, Entry<T>>,
    uses: u64,
    bytes_max: usize,
}

struct Entry<T> {
    value: T,
    bytes: usize,
    last_use: u64,
}

impl SchemaCache {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            entries: Arc::new(Mutex::new(Entries::new(bytes_max))),
            compilers: Arc::new(Semaphore::new(COMPILED_AT_ONCE)),
        }
    }

    /// The newest schema of a topic, if it has one.
    pub(crate) async fn schema(&self, topic: &Topic) -> Result<Option<Schema>, Error> {
        Ok(self.compiled(topic).await?.map(|it| it.schema.clone()))
    }

    pub(crate) async fn compiled(&self, topic: &Topic) -> Result<Option<Arc<Compiled>>, Error> {
        let Some((current, newest)) = topic.current_schema().zip(topic.schema_versions().last())
        else {
            return Ok(None);
        };
        let key = (newest.sha256.clone(), current.message_name.clone());
        if let Some(compiled) = self.entries.locked().get(&key) {
            return Ok(Some(compiled));
        }
        let (cache, set) = (self.clone(), newest.descriptor_set.clone());
        // A stream that nobody polls would keep a permit that it is handed, so a task waits for it.
        let compiling = kelda_task::spawn(cache.compile(key, set)).abort_on_drop();
        compiling.await.unwrap_or(Err(Error::NotReady)).map(Some)
    }

    async fn compile(self, key: Key, set: Bytes) -> Result<Arc<Compiled>, Error> {
        let Self { entries, compilers } = self;
        let permit = compilers.acquire_owned().await;
        let compiled = run_blocking(move || {
            let _permit = permit;
            // Another caller may have compiled it meanwhile.
            if let Some(compiled) = entries.locked().get(&key) {
                return Ok(compiled);
            }
            let compiled = Arc::new(Compiled::new(&set, &key.1)?);
            let bytes = set.len() * LOADED_BYTES_PER_BYTE + compiled.validator.memory_bytes();
            entries.locked().insert(key, Arc::clone(&compiled), bytes);
            Ok(compiled)
        });
        compiled
            .await?
            .map_err(|error: SchemaError| Error::Internal {
                detail: format!("the stored schema does not compile: {error}"),
            })
    }
}

impl Compiled {
    pub(crate) fn new(descriptor_set: &[u8], message_name: &str) -> Result<Self, SchemaError> {
        let schema = Schema::load(descriptor_set, message_name).map_err(SchemaError::invalid)?;
        let validator = Validator::new(&schema).map_err(SchemaError::invalid)?;
        Ok(Self { schema, validator })
    }

    /// Refuses it if it has a rule that the broker cannot check.
    pub(crate) fn require_enforced(&self) -> Result<(), SchemaError> {
        let refusal = self.validator.refusal();
        refusal.map_or(Ok(()), |it| Err(SchemaError::Invalid(it)))
    }

    /// The protocol from which on all nodes can compile it.
    pub(crate) fn protocol(&self) -> u32 {
        match self.validator.is_known_to_0_3() {
            true => SECOND,
            false => THIRD,
        }
    }
}

impl<T: Clone> Entries<T> {
    fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            by_key: HashMap::new(),
            uses: 0,
        }
    }

    fn get(&mut self, key: &Key) -> Option<T> {
        let entry = self.by_key.get_mut(key)?;
        self.uses += 1;
        entry.last_use = self.uses;
        Some(entry.value.clone())
    }

    /// It goes through all entries, which costs less than the compilation before it.
    fn insert(&mut self, key: Key, value: T, bytes: usize) {
        let mut total = bytes + self.by_key.values().map(|it| it.bytes).sum::<usize>();
        if total > self.bytes_max {
            let mut entries: Vec<_> = self.by_key.drain().collect();
            entries.sort_unstable_by_key(|(_, it)| Reverse(it.last_use));
            while let Some((_, oldest)) = entries.pop_if(|_| total > self.bytes_max) {
                total -= oldest.bytes;
            }
            self.by_key.extend(entries);
        }
        self.uses += 1;
        let last_use = self.uses;
        self.by_key.insert(
            key,
            Entry {
                value,
                bytes,
                last_use,
            },
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_schemas_that_were_used_longest_ago_make_room() {
        let key = |number: usize| (Bytes::new(), number.to_string());
        let mut entries = Entries::new(400);
        for number in 0..4 {
            entries.insert(key(number), number, 100);
        }
        assert_eq!(entries.get(&key(0)), Some(0));
        entries.insert(key(4), 4, 200);
        let kept: Vec<_> = (0..5).filter_map(|it| entries.get(&key(it))).collect();
        assert_eq!(kept, [0, 3, 4]);
    }
}
