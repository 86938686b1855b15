//! The budgets that follow from `--memory`.

use std::fmt::Write as _;

use super::{Config, load};

const MIB: u64 = 1 << 20;
const ALL: [&str; 3] = [
    "--cluster-port=7946",
    "--kafka-port=9092",
    "--tier=s3://bucket",
];

fn with_memory(memory: &str, flags: &[&str]) -> Config {
    load("", &[("KELDA_MEMORY", memory)], flags).expect("valid")
}

#[test]
fn without_a_limit_or_with_plenty_the_budgets_are_the_defaults() {
    let defaults = Config::default();
    assert_eq!(with_memory("0", &[]), defaults);
    let mut plenty = with_memory("8GiB", &[]);
    assert_eq!(plenty.memory.budgets, defaults.memory.budgets);
    plenty.memory = defaults.memory.clone();
    assert_eq!(plenty, defaults);
}

#[test]
fn the_budgets_fill_four_fifths_of_the_memory() {
    for mebibytes in [640, 1024, 2048, 4096] {
        for flags in [&[][..], &ALL] {
            let config = with_memory(&format!("{mebibytes}MiB"), flags);
            let percent = config.memory_needed() * 100 / (mebibytes * MIB);
            assert!((75..=80).contains(&percent), "{mebibytes}: {percent}");
        }
    }
}

#[test]
fn a_budget_that_any_source_sets_wins_and_leaves_the_others_alone() {
    let variables = [("KELDA_RECEIVE_BYTES", "256MiB")];
    let flags = ["--memory=512MiB", "--key-index-bytes=1GiB"];
    let config = load("tail_bytes = \"1MiB\"", &variables, &flags).expect("valid");
    let expected = Config {
        receive_bytes: 256 << 20,
        key_index_bytes: 1 << 30,
        tail_bytes: 1 << 20,
        ..with_memory("512MiB", &[])
    };
    assert_eq!(config, expected);
}

#[test]
fn only_a_budget_for_keys_that_the_user_has_set_drops_indexes_earlier() {
    let loaded = |flags| {
        with_memory("256MiB", flags)
            .broker()
            .unlimited_key_index_bytes
    };
    assert_eq!(loaded(&[]), 1024 * MIB);
    assert_eq!(loaded(&["--key-index-bytes=2MiB"]), 2 * MIB);
}

#[test]
fn a_number_without_its_unit_is_refused() {
    let mistake = load("", &[], &["--memory=512"]).expect_err("too little");
    assert!(mistake.to_string().contains("such as 512MiB"), "{mistake}");
}

#[test]
fn the_manual_has_the_budgets_of_usual_containers() {
    let mut rows = String::new();
    for memory in ["256MiB", "512MiB", "1GiB", "2GiB", "4GiB", "0"] {
        let config = with_memory(memory, &ALL[..1]);
        let shown = [
            config.receive_bytes as u64,
            config.in_flight_bytes as u64,
            config.session_bytes,
            config.key_index_bytes,
            config.watches_max as u64 * MIB,
            config.memory_needed(),
        ];
        let shown = shown.map(|it| (it / MIB).to_string()).join(" | ");
        writeln!(rows, "| {memory} | {shown} |").expect("a string grows");
    }
    let page = include_str!("../../../../../docs/run/memory.md");
    assert!(page.contains(&rows), "docs/run/memory.md needs:\n{rows}");
}
