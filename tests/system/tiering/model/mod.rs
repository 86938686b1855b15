//! The purge's model, with a bucket that fails, lags and loses answers.
//!
//! Replica 0 applies each entry at once. The others lag, but upload and sweep too, as deposed leaders do.

mod bucket;
mod replica;
mod world;

use proptest::{
    collection::vec,
    prelude::*,
    test_runner::{RngSeed, TestError, TestRunner},
};

use self::world::World;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Mistake {
    #[default]
    None,
    PurgeBeforeCommit,
    SweepBeyondEnd,
    SkippedChecksum,
}

/// What becomes of a put and its command.
#[derive(Clone, Copy, Debug)]
enum Fate {
    Committed,
    Failed,
    LostAnswer,
    LatePut,
    LateCommand,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Append { lost: bool },
    Stage,
    Publish,
    Trim,
    Upload(Fate),
    Page(Fate),
    LandPut,
    LandCommand,
    RaiseLocalStart,
    Purge { is_full: bool },
    CatchUp,
    Restart,
    Sweep,
    Read { garbled: bool },
}

fn fate() -> impl Strategy<Value = Fate> {
    prop_oneof![
        4 => Just(Fate::Committed),
        1 => Just(Fate::Failed),
        1 => Just(Fate::LostAnswer),
        1 => Just(Fate::LatePut),
        3 => Just(Fate::LateCommand),
    ]
}

/// A step, its replica, and a number of records, segments or entries.
fn step() -> impl Strategy<Value = (Step, usize, u64)> {
    let step = prop_oneof![
        10 => Just(Step::Append { lost: false }),
        1 => Just(Step::Append { lost: true }),
        2 => Just(Step::Stage),
        2 => Just(Step::Publish),
        1 => Just(Step::Trim),
        8 => fate().prop_map(Step::Upload),
        3 => fate().prop_map(Step::Page),
        1 => Just(Step::LandPut),
        4 => Just(Step::LandCommand),
        2 => Just(Step::RaiseLocalStart),
        3 => any::<bool>().prop_map(|is_full| Step::Purge { is_full }),
        8 => Just(Step::CatchUp),
        1 => Just(Step::Restart),
        4 => Just(Step::Sweep),
        1 => any::<bool>().prop_map(|garbled| Step::Read { garbled }),
    ];
    (step, prop_oneof![Just(0_usize), 1..3_usize], 1..5_u64)
}

type Steps = Vec<(Step, usize, u64)>;

fn run(mistake: Mistake) -> Result<(), TestError<Steps>> {
    let mut config = ProptestConfig {
        failure_persistence: None,
        max_shrink_iters: 4096,
        ..ProptestConfig::default()
    };
    if mistake != Mistake::None {
        // Another seed may miss the mistake, or find another symptom first.
        (config.rng_seed, config.max_shrink_iters) = (RngSeed::Fixed(1), 0);
    }
    TestRunner::new(config).run(&vec(step(), 0..250), |steps| {
        World::run(mistake, &steps).map_err(TestCaseError::fail)
    })
}

#[test]
fn every_visible_record_is_in_a_tier_and_no_object_is_left_over() {
    run(Mistake::None).unwrap();
}

#[test]
fn the_same_runs_find_each_planted_mistake() {
    for (mistake, symptom) in [
        (Mistake::PurgeBeforeCommit, "in neither tier"),
        (Mistake::SweepBeyondEnd, "is missing"),
        (Mistake::SkippedChecksum, "wrong records"),
    ] {
        let Err(TestError::Fail(found, _)) = run(mistake) else {
            panic!("{mistake:?} is not found");
        };
        assert!(found.message().contains(symptom), "{mistake:?}: {found}");
    }
}
