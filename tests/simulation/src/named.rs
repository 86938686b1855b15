//! Seeds that have shown a bug, and what they have shown: they stay for ever. A change of the simulation gives a seed
//! another run, so a bug that needs more than luck to come back has a test of its own where it was.

use std::iter::successors;

use kelda_storage::Mistake;

use crate::{
    panics,
    run::{Outcome, run},
    schedule::Faults,
    steps::{Crash, STEPS_MAX},
    world::Plan,
};

fn holds(seed: u64, faults: Faults) -> Outcome {
    panics::record();
    let outcome = run(seed, faults, false);
    assert!(outcome.violations.is_empty(), "{outcome:#?}");
    outcome
}

#[test]
fn a_seed_is_the_same_run_each_time() {
    panics::record();
    for (seed, faults) in [
        (3, Faults::Mixed),
        (8, Faults::Mixed),
        (13, Faults::Mixed),
        (5, Faults::Power),
        (1, Faults::Rows),
    ] {
        let [one, other] = [(); 2].map(|()| run(seed, faults, false));
        assert_eq!(
            (one.trace, one.steps),
            (other.trace, other.steps),
            "seed {seed}"
        );
        assert!(one.steps > 1000, "{one:?}");
    }
}

#[test]
fn two_seeds_are_two_runs() {
    assert_ne!(holds(1, Faults::Mixed).trace, holds(2, Faults::Mixed).trace);
}

/// A leader that was left out went on to speak for the group while openraft handed its lead to another node.
#[test]
fn a_leader_that_is_left_out_is_silent_before_another_leads() {
    holds(29, Faults::Mixed);
}

/// A voter that had told a leader that nobody else could lead forgot it with a crash and voted for another node at once:
/// two nodes spoke for the group, and the first could deny what the second had acknowledged.
#[test]
fn a_restarted_voter_keeps_what_it_has_promised() {
    holds(34, Faults::Mixed);
    holds(37, Faults::Mixed);
}

/// Each group held elections of its own when messages were late, which made them later still.
#[test]
fn nodes_that_get_a_tenth_of_their_time_keep_their_leaders() {
    for seed in 1..=10 {
        holds(seed, Faults::Busy);
    }
}

/// Heartbeats and votes had to be answered within 200 ms.
#[test]
fn nodes_that_are_far_from_each_other_replicate() {
    for seed in 1..=10 {
        holds(seed, Faults::Far);
    }
}

/// One damaged row ended its node, or kept its other groups from writing.
#[test]
fn a_damaged_row_costs_one_replica_which_is_replaced() {
    for seed in 1..=5 {
        holds(seed, Faults::Rows);
    }
}

/// Each of hundreds of groups held elections when it liked, late ones again and again.
#[test]
fn groups_that_lose_their_leader_together_elect_another_a_few_at_a_time() {
    holds(1, Faults::Storm);
}

/// A crash between the install of a snapshot and the purge after it kept a replica from starting.
#[test]
fn a_node_comes_back_that_lost_its_power_while_it_installed_a_snapshot() {
    // About one seed in thirty cuts an install. The search begins at one that does.
    assert!((48..200).any(|seed| holds(seed, Faults::Mixed).installs_cut > 0));
}

#[test]
fn compaction_loses_no_record_to_a_purge_or_a_snapshot() {
    let outcomes = Vec::from_iter((1..=10).map(|seed| holds(seed, Faults::Compaction)));
    assert!(
        outcomes
            .iter()
            .all(|it| it.counts.passes > 0 && it.counts.purges > 0)
    );
    assert!(outcomes.iter().any(|it| it.installs_cut > 0));
}

#[test]
fn staged_records_outlast_purges_and_snapshots_and_show_only_when_published() {
    let outcomes = Vec::from_iter((1..=10).map(|seed| holds(seed, Faults::Transactions)));
    assert!(outcomes.iter().all(|it| it.counts.publishes > 0));
    assert!(
        outcomes
            .iter()
            .any(|it| it.counts.purges > 0 && it.counts.passes > 0)
    );
    assert!(
        outcomes
            .iter()
            .any(|it| it.counts.purges > 0 && it.counts.passes == 0)
    );
}

#[test]
fn uploaded_records_stay_readable_through_purges_and_snapshots() {
    let outcomes = Vec::from_iter((1..=6).map(|seed| holds(seed, Faults::Tiering)));
    assert!(outcomes.iter().all(|it| it.counts.uploads > 0));
    assert!(
        outcomes
            .iter()
            .any(|it| it.counts.purges > 0 && it.counts.publishes > 0)
    );
}

/// A candidate died during a founding, and its voters had no members. The new leader of a move died, and the old one was no voter.
#[test]
fn a_crash_during_a_change_of_members_leaves_a_leader() {
    crash_at_steps(|step| 3 * step + 1);
}

#[ignore = "takes about half an hour"]
#[test]
fn a_crash_at_every_step_of_a_change_of_members_leaves_a_leader() {
    crash_at_steps(|step| step + 1);
}

fn crash_at_steps(next: fn(u64) -> u64) {
    for (run, crash) in (0..).zip(Crash::all()) {
        let crashes = |step: &u64| {
            let counts = holds(run * STEPS_MAX + step, Faults::Steps).counts;
            counts.kills + counts.power_cuts > 0
        };
        let steps = successors(Some(1), |it| Some(next(*it)).filter(|it| *it < STEPS_MAX));
        let last = steps.take_while(crashes).last();
        println!("up to step {last:?} of {crash:?}");
        assert!(last.is_some_and(|it| next(it) < STEPS_MAX));
    }
}

/// Seeds within which a planted mistake must be found.
const SEEDS: u64 = 40;

/// The first violation that a mistake of the writers leads to.
fn found(mistake: Mistake, faults: Faults) -> String {
    found_with(Plan {
        mistake,
        ..faults.into()
    })
}

fn found_with(plan: Plan) -> String {
    panics::record();
    let violations = (1..=SEEDS).flat_map(|seed| {
        let outcome = run(seed, plan, false);
        let violations = outcome.violations.into_iter();
        violations.map(move |violation| format!("seed {seed}: {violation}"))
    });
    let found = violations.into_iter().next();
    let found = found.unwrap_or_else(|| panic!("nothing was found with {plan:?}"));
    println!("{plan:?}: {found}");
    found
}

#[test]
fn an_answer_before_the_sync_is_found() {
    found(Mistake::EarlyCallback, Faults::Power);
    found(Mistake::EarlyCallback, Faults::Mixed);
    let violation = found(Mistake::CallbackFirst, Faults::Mixed);
    assert!(violation.contains("before it is durable"), "{violation}");
}

#[test]
fn a_vote_that_is_not_stored_is_found() {
    let violation = found(Mistake::LostVotes, Faults::Mixed);
    assert!(violation.contains("its vote went back"), "{violation}");
}

/// A start replayed a frame whose sync had failed, and the power cut after it left a hole in the log.
#[test]
fn a_start_after_a_failed_sync_trusts_only_the_disk() {
    let failed_syncs = (1..=3).map(|seed| holds(seed, Faults::Sync).counts.failed_syncs);
    assert!(failed_syncs.sum::<u64>() > 0);
    found_with(Plan {
        trusts_cache: true,
        ..Faults::Sync.into()
    });
}
