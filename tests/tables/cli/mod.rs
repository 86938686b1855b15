//! The command line, and the Rust library below it.
//!
//! A transcript is a shell script whose lines with `#>` are its whole output.

mod library;

use std::{env, fs, process::Command};

use support::{TestNode, cluster::Build, root};

async fn check_transcript(script: &str) {
    let (node, directory) = (TestNode::ephemeral().await, tempfile::tempdir().unwrap());
    std::os::unix::fs::symlink(Build::This.path(), directory.path().join("kelda")).unwrap();
    let path = format!(
        "{}:{}",
        directory.path().display(),
        env::var("PATH").unwrap()
    );
    let mut shell = Command::new(root().join("tests/support/timeout"));
    shell
        .args(["120", "sh", "-ec", &format!("exec 2>&1\n{script}")])
        .current_dir(directory.path())
        .env_clear()
        .env("HOME", directory.path())
        .env("PATH", path)
        .env("KELDA_SERVER", node.node.address().to_string());
    let ended = tokio::task::spawn_blocking(move || shell.output().unwrap());
    let ended = ended.await.unwrap();
    let output = String::from_utf8_lossy(&ended.stdout);
    assert!(ended.status.success(), "{}:\n{output}", ended.status);
    // A slow machine shows the progress of a pass.
    let lines = Vec::from_iter(output.lines().filter(|it| !it.contains(" %, ")));
    let expected = Vec::from_iter(script.lines().filter_map(|it| it.strip_prefix("#> ")));
    for (line, expected) in lines.iter().zip(&expected) {
        assert_eq!(line.trim_end(), *expected, "\n{output}");
    }
    assert_eq!(lines.len(), expected.len(), "\n{output}");
}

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
    check_transcript(&read("tests/tables/cli/keys.sh")).await;
}

#[tokio::test]
async fn commands_count_records_across_holes_and_explain_a_hold() {
    check_transcript(&read("tests/tables/cli/topics.sh")).await;
}

#[tokio::test]
async fn apply_compacts_only_with_consent_and_its_export_changes_nothing() {
    check_transcript(&read("tests/tables/cli/apply.sh")).await;
}

#[tokio::test]
async fn a_redrive_overwrites_a_table_only_if_it_names_it() {
    check_transcript(&read("tests/tables/cli/redrive.sh")).await;
}
