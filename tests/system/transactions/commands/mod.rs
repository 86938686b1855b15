//! The command line.

use support::transcript::check_transcript;

#[tokio::test]
async fn priorities_and_the_key_interval_are_declared_obeyed_and_changed() {
    check_transcript(include_str!("pacing.sh")).await;
}

#[tokio::test]
async fn a_format_in_capitals_is_no_output_topic() {
    let script = r#"
kelda topic create notes >/dev/null
echo hello | kelda produce notes >/dev/null 2>&1
kelda consume notes -o JSON | grep -o '"value":"hello"'
#> "value":"hello"
"#;
    check_transcript(script).await;
}
