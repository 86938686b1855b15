//! The command line, and the Rust library below it.

mod library;

use std::fs;

use support::{root, transcript::check_transcript};

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap()
}

#[tokio::test]
async fn the_walk_through_works_word_for_word() {
    let page = read("docs/use/tables.md");
    let script = String::from_iter(page.split("```").filter_map(|it| it.strip_prefix("sh\n")));
    assert!(script.matches("\n#> ").count() > 20, "{script}");
    check_transcript(&script).await;
}

#[tokio::test]
async fn kv_keeps_any_bytes_speaks_json_and_tells_its_outcomes_apart() {
    check_transcript(&read("tests/system/tables/cli/keys.sh")).await;
}

#[tokio::test]
async fn commands_count_records_across_holes_and_explain_a_hold() {
    check_transcript(&read("tests/system/tables/cli/topics.sh")).await;
}

#[tokio::test]
async fn apply_compacts_only_with_consent_and_its_export_changes_nothing() {
    check_transcript(&read("tests/system/tables/cli/apply.sh")).await;
}

#[tokio::test]
async fn a_redrive_overwrites_a_table_only_if_it_names_it() {
    check_transcript(&read("tests/system/tables/cli/redrive.sh")).await;
}
