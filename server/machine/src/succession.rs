//! The id of a recovered cluster ends with a checksum of the old cluster's id (ADR 0039). So each of its nodes can tell an old
//! node to stop, even before it has the catalog.

use kelda_proto::batch::crc32c;

/// The id of a cluster that replaces `predecessor`. It has 32 digits, as any other.
pub fn successor_id(predecessor: &str, random: [u8; 12]) -> String {
    let random = random.map(|byte| format!("{byte:02x}"));
    random.concat() + &checksum(predecessor)
}

/// Whether `cluster` was recovered from the directories of `predecessor`.
pub fn succeeds(cluster: &str, predecessor: &str) -> bool {
    !predecessor.is_empty() && cluster.ends_with(&checksum(predecessor))
}

fn checksum(cluster: &str) -> String {
    format!("{:08x}", crc32c(cluster.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovered_cluster_succeeds_only_the_one_that_it_was_made_from() {
        let [new, sibling] = [1, 2].map(|byte| successor_id("123456789", [byte; 12]));
        assert_eq!(new, "010101010101010101010101e3069283", "ids are stored");
        assert!(succeeds(&new, "123456789"));
        assert!(!succeeds("123456789", &new) && !succeeds(&new, &sibling));
        assert!(!succeeds(&successor_id("", [1; 12]), ""));
    }
}
