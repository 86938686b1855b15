//! Unique and repeating jobs.

mod schedules;
mod unique;

use support::{secure::SecureNode, transcript::check_transcript};

fn read(path: &str) -> String {
    std::fs::read_to_string(support::root().join(path)).unwrap()
}

/// A transcript of this folder, after the functions that all share.
fn transcript(name: &str) -> String {
    ["common", name]
        .map(|it| read(&format!("tests/system/transactions/jobs/{it}.sh")))
        .concat()
}

#[tokio::test]
async fn the_walk_through_works_word_for_word() {
    let page = read("docs/use/jobs.md");
    let script = String::from_iter(page.split("```").filter_map(|it| it.strip_prefix("sh\n")));
    assert!(script.contains("kill -9"), "{script}");
    check_transcript(&script).await;
}

#[tokio::test]
async fn schedules_are_applied_exported_and_restored() {
    check_transcript(&transcript("declared")).await;
}

#[tokio::test]
async fn jobs_follow_the_schema_the_trims_and_the_deletion_of_their_topic() {
    check_transcript(&transcript("topics")).await;
}

/// Runs a transcript as the administrator of a secured node, with its secrets in `./secrets`.
async fn check_secured(name: &str) {
    let node = SecureNode::start().await;
    let (address, ca, token) = (node.address(), node.secrets.ca(), &node.secrets.admin_token);
    let secrets = node.secrets.path().display();
    let login = format!(
        "ln -s '{secrets}' secrets\necho '{ca}' >ca.pem\nexport KELDA_SERVER={address} KELDA_CA_FILE=ca.pem KELDA_TOKEN={token}\n"
    );
    check_transcript(&(login + &transcript(name))).await;
}

#[tokio::test]
async fn a_schedule_has_only_the_present_rights_of_its_creator() {
    check_secured("rights").await;
}

#[tokio::test]
async fn a_revoked_certificate_stops_its_schedules_also_after_a_restore() {
    check_secured("revoked").await;
}

#[tokio::test]
async fn a_tick_counts_as_a_request_of_its_creator_and_of_its_topic() {
    check_secured("quotas").await;
}
