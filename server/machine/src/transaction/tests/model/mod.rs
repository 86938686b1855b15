//! The real machines of a home, two partitions and a consumer group, joined by messages that are lost, late and doubled.
//!
//! Competing workers turn each input into one output in each partition. Leaders change, and deposed homes go on working.

mod participants;
mod world;

use world::World;

/// Each planted fault must show within as many seeds as pass without one.
const SEEDS: u64 = 400;

/// A mistake in the code that drives the machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    PublishWithoutNumber,
    AnswerWithoutLease,
    RowDeletedEarly,
    DropByTimer,
    NoAsking,
    GroupsFirst,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Violation {
    /// An output is readable, and its transaction has no decision.
    AbortedRead,
    /// A stage of a committed transaction is gone, and was not published.
    Torn,
    /// An input has two outputs in one partition.
    Doubled,
    /// An input is settled, and an output is not readable yet.
    InputFirst,
    /// Ordered transactions have different orders in the two partitions.
    Cycle,
    /// A stage or a row stays although no message is lost any more.
    LeftOver,
    /// An input is never settled.
    Unsettled,
}

#[test]
fn each_input_has_its_outputs_once_whatever_happens_to_messages_and_leaders() {
    for seed in 0..SEEDS {
        assert_eq!(World::new(seed, None).run(), Ok(()), "seed {seed}");
    }
}

#[test]
fn each_planted_fault_is_found() {
    for (fault, violation) in [
        (Fault::PublishWithoutNumber, Violation::Doubled),
        (Fault::AnswerWithoutLease, Violation::Torn),
        (Fault::RowDeletedEarly, Violation::Torn),
        (Fault::DropByTimer, Violation::Torn),
        (Fault::NoAsking, Violation::LeftOver),
        (Fault::GroupsFirst, Violation::InputFirst),
    ] {
        let finds = |seed| World::new(seed, Some(fault)).run() == Err(violation);
        assert!((0..SEEDS).any(finds), "{fault:?} goes unnoticed");
    }
}
