//! Commands that set and delete quotas. Those of a topic go with it.

use std::sync::Arc;

use kelda_proto::v1;
use kelda_types::quota::{KINDS, Key, Quota, Subject};

use super::{Catalog, Change, QUOTAS_MAX, Rejection, limited};

impl Catalog {
    /// Goes through the quotas in ascending order of key.
    pub fn quotas(&self) -> impl Iterator<Item = Quota> {
        self.quotas.iter().map(|(key, per_second)| Quota {
            key: key.clone(),
            per_second: *per_second,
        })
    }

    pub(super) fn set_quota(&mut self, quota: &v1::Quota) -> Result<Change, Rejection> {
        let quota = Quota::try_from(quota).map_err(|_| Rejection::Malformed("invalid quota"))?;
        if let Subject::Topic(Some(topic)) = &quota.key.subject {
            self.topic(topic).ok_or(Rejection::UnknownTopic)?;
        }
        match self.quotas.get(&quota.key) {
            Some(before) if *before == quota.per_second => return Ok(Change::Unchanged),
            Some(_) => {}
            None => limited(self.quotas.len() + 1, QUOTAS_MAX)?,
        }
        Arc::make_mut(&mut self.quotas).insert(quota.key, quota.per_second);
        Ok(Change::QuotasChanged)
    }

    pub(super) fn delete_quota(&mut self, key: &v1::QuotaKey) -> Result<Change, Rejection> {
        let key = Key::try_from(key).map_err(|_| Rejection::Malformed("invalid quota"))?;
        Ok(self.remove_quota(&key))
    }

    pub(super) fn delete_quotas_of(&mut self, topic: &str) {
        for (kind, _) in KINDS {
            let subject = Subject::Topic(Some(topic.to_owned()));
            self.remove_quota(&Key { subject, kind });
        }
    }

    fn remove_quota(&mut self, key: &Key) -> Change {
        if !self.quotas.contains_key(key) {
            return Change::Unchanged;
        }
        Arc::make_mut(&mut self.quotas).remove(key);
        Change::QuotasChanged
    }
}
