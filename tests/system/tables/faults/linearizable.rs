//! The schedule of faults. `make planted` shows that it finds three real bugs.

/// The first power cut makes all replicas read their bases from the disk. The last one tests all that the others have left.
const SCHEDULE: &str =
    "cut-power+cut-leader+kill-leader+freeze-leader+depose-leader+deafen-leader+cut-power";

/// The least that the history must have.
const COUNTS_MIN: [(usize, &[&str]); 8] = [
    (100, &["values.node1", "values.node2", "values.node3"]),
    (100, &["mismatches"]),
    (50, &["writes.node1", "writes.node2", "writes.node3"]),
    (50, &["writes.Put", "writes.Delete", "writes.Produce"]),
    (50, &["absent_keys"]),
    (30, &["matching_revisions"]),
    (14, &["passes"]),
    (5, &["unknown_writes"]),
];

#[ignore = "needs root and Go: make linearizability"]
#[tokio::test]
async fn calls_about_keys_are_linearizable_under_kills_pauses_cut_networks_and_power_cuts() {
    let Some(outcome) = support::faults::survive("tables", SCHEDULE).await else {
        return;
    };
    for (least, names) in COUNTS_MIN {
        for name in names {
            assert!(outcome.count(name) >= least, "too few {name}");
        }
    }
    assert!(outcome.count("tombstone_horizon") > 0);
    assert!(!outcome.samples["undone_writes"].contains(&0));
}
