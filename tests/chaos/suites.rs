//! The runs that have names.

/// The word of a run, its rounds, and its `WORKLOADS:FAULTS` if these are not the suite's workload and that word.
pub(crate) type Entry = (&'static str, u32, &'static str);

const TOGETHER: &str = "log+groups+tables+transactions+jobs+backups+moves+partitions:\
    kill-leader+cut-power+freeze-coordinator+cut-leader+kill-gateway+lose-node+roll";
const OVERTAKE: &str = "jobs:kill-coordinator+kill-leader+kill-coordinator";

/// The word of each suite, its result file if it has one, and its runs.
#[rustfmt::skip]
pub(crate) const SUITES: [(&str, &str, &[Entry]); 6] = [
    ("groups", "chaos-groups", &[
        ("rebalance-members", 6, ""), ("churn-members", 500, ""), ("kill-coordinator", 50, ""), ("kill-gateway", 50, ""),
        ("stall-member", 1, ""), ("freeze-member", 20, ""), ("cut-gateway", 16, "groups:cut-gateway+cut-link-gateway"),
        ("jump-coordinator-clock", 20, ""), ("overtake-queues", 30, OVERTAKE),
    ]),
    ("transactions", "chaos-transactions", &[
        ("cut-power", 10, ""), ("kill-node", 10, ""), ("pause-node", 10, ""), ("isolate-node", 10, ""),
        ("kill-home", 2, ""), ("delay-stage", 2, ""), ("repeat-messages", 2, ""), ("replace-home", 2, ""),
    ]),
    ("log", "chaos", &[
        ("kill-leader", 100, ""), ("kill-all", 20, ""), ("cut-power", 20, ""), ("freeze-leader", 20, ""),
        ("cut-leader", 17, ""), ("cut-minority", 11, ""), ("mute-leader", 11, ""), ("deafen-leader", 11, ""),
        ("roll", 10, ""), ("wipe", 3, ""), ("put-back", 3, ""), ("damage", 10, ""),
        ("read-error", 10, ""), ("jump-clock", 10, ""), ("cancel-admin", 10, ""), ("grow", 10, ""),
    ]),
    ("kafka", "chaos-kafka", &[
        ("kill-leader", 50, ""), ("cut-power", 10, ""), ("freeze-leader", 10, ""), ("cut-leader", 9, ""),
        ("cut-minority", 6, ""), ("mute-leader", 6, ""), ("deafen-leader", 6, ""), ("roll", 5, ""),
    ]),
    ("tiering", "chaos-tiering", &[
        ("stop-store", 4, ""), ("freeze-store", 4, ""), ("kill-leader", 20, ""), ("cut-power", 4, ""),
        ("freeze-leader", 4, ""), ("roll", 2, ""), ("wipe", 1, ""), ("grow", 2, ""),
    ]),
    ("mixed", "", &[
        ("moves", 10, "moves:kill-node"), ("partitions", 20, "partitions:lose-node"), ("together", 14, TOGETHER),
        ("store", 6, "tiering+kafka:cut-store+kill-leader+cut-leader"),
    ]),
];
