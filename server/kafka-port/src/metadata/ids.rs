//! The ids of the cluster and its topics in Kafka's form. Clients compare them over restarts, so they must never change.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use kelda_kafka::Uuid;
use kelda_types::TopicId;
use sha2::{Digest as _, Sha256};

use crate::Call;

/// A digest of the cluster's id, which may be a secret. Except for its first bit it is the `cluster_digest` of `GetStatus`,
/// with which `kelda doctor` compares it.
pub(crate) struct Ids(Uuid);

impl Ids {
    pub(crate) fn of(call: &Call) -> Self {
        Self::new(&call.port.broker.status().cluster_id())
    }

    fn new(cluster_id: &str) -> Self {
        let digest = Sha256::digest(format!("public cluster id {cluster_id}"));
        let mut id: Uuid = std::array::from_fn(|at| digest[at]);
        // In Base64, it must not begin with a dash, which tools take for an option.
        id[0] &= 0x7f;
        Self(id)
    }

    pub(super) fn cluster(&self) -> String {
        URL_SAFE_NO_PAD.encode(self.0)
    }

    pub(crate) fn topic(&self, topic: TopicId) -> Uuid {
        let mut id = self.0;
        id[8..].copy_from_slice(&topic.0.to_be_bytes());
        id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ids_are_the_same_in_every_release() {
        let ids = Ids::new("a");
        assert_eq!(ids.cluster(), "Vf7F7I-0NqGgNHe-qOAh9Q");
        assert_eq!(
            URL_SAFE_NO_PAD.encode(ids.topic(TopicId(7))),
            "Vf7F7I-0NqEAAAAAAAAABw"
        );
    }
}
