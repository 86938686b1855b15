//! Whether a queue may copy the records of a topic into dead letters while no consumer asks for that topic (ADR 0053).
//!
//! Nothing is stored about who has used a queue. The grants alone decide, so the answer is the same after a restore.

use std::sync::Arc;

use kelda_proto::DEAD_LETTER_SUFFIX;
use kelda_types::access::{
    Identity,
    Operation::{self, Consume, Manage},
    Principal, Resource,
};

use crate::access::Access;

/// The principals around one queue, as of one version of the grants.
#[derive(Debug, Default)]
pub struct Audience {
    /// They were given this queue. A grant for all consumer groups does not count, since it says nothing about this one.
    workers: Vec<Arc<Identity>>,
    /// They can read its dead letters, or test them with the settings of that topic.
    readers: Vec<Arc<Identity>>,
}

impl Audience {
    /// Goes through all tokens and all principals with grants.
    pub fn of(group: &str, access: &Access, wall_ms: i64) -> Self {
        let letters = format!("{group}{DEAD_LETTER_SUFFIX}");
        let mut audience = Self::default();
        for identity in identities(access, wall_ms) {
            let may =
                |operation: Operation, resource| access.allows(&identity, operation, resource);
            if may(Consume, Resource::ConsumerGroup(group))
                && !may(Consume, Resource::ConsumerGroupPrefix(""))
            {
                audience.workers.push(Arc::clone(&identity));
            }
            if may(Consume, Resource::Topic(&letters)) || may(Manage, Resource::Topic(&letters)) {
                audience.readers.push(identity);
            }
        }
        audience
    }

    /// Whether a worker may consume the topic, or the copies would tell their readers nothing new.
    pub fn may_copy(&self, topic: &str, access: &Access) -> bool {
        let may = |it: &Arc<Identity>| access.allows(it, Consume, Resource::Topic(topic));
        self.workers.iter().any(may) || self.readers.iter().all(may)
    }
}

/// The cluster does not know the groups in certificates and JWTs, so each of those stands for itself.
fn identities(access: &Access, wall_ms: i64) -> impl Iterator<Item = Arc<Identity>> {
    let mut principals: Vec<_> = access.grants().map(|it| it.principal).collect();
    principals.dedup();
    principals.retain(|it| {
        !matches!(
            it.as_str().split_once(':'),
            Some(("token" | "token-group", _))
        )
    });
    let others = principals.into_iter().map(|principal| {
        let account = principal.as_str().strip_prefix("k8s:");
        let namespace = account.and_then(|it| Principal::k8s_group(it.split_once('/')?.0).ok());
        Arc::new(Identity {
            principal,
            groups: Vec::from_iter(namespace),
        })
    });
    let tokens = access.tokens().filter(move |it| it.is_valid(wall_ms));
    tokens.map(|it| Arc::clone(&it.identity)).chain(others)
}
