//! The command line.

use support::transcript::check_transcript;

#[tokio::test]
async fn priorities_and_the_key_interval_are_declared_obeyed_and_changed() {
    check_transcript(include_str!("pacing.sh")).await;
}
