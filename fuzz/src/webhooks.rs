//! What `kelda push` reads: its secrets, and the response of a receiver.

#[path = "../../cli/src/commands/push/parse.rs"]
mod parse;

use std::time::UNIX_EPOCH;

use super::edit::Edit;

const SECRETS: &str = "whsec_MDEyMzQ1Njc4OWFiY2RlZg==\nwhsec_ZmVkY2JhOTg3NjU0MzIxMA\n";
const RETRY_AFTER: [&str; 4] = [
    "120",
    "Fri, 31 Dec 9999 23:59:59 GMT",
    "Thursday, 01-Jan-70 00:00:09 GMT",
    "Thu Jan  1 00:00:09 1970",
];

/// An edit of each sample.
pub fn webhooks(input: &[u8]) {
    let Some((kind, edit)) = Edit::of(input) else {
        return;
    };
    match parse::keys(&edit.text(SECRETS)) {
        Ok(keys) => assert!(!keys.is_empty() && keys.iter().all(|it| it.len() >= 16)),
        Err(message) => assert!(!message.contains("MDEy") && !message.contains("ZmVk")),
    }
    let sample = RETRY_AFTER[kind % RETRY_AFTER.len()];
    let edited = edit.text(sample);
    for (value, date) in [(edited.as_str(), None), (sample, Some(edited.as_str()))] {
        let wait = parse::retry_after(value, date, UNIX_EPOCH);
        assert!(wait.is_some() || value != sample);
        assert!(wait <= Some(parse::RETRY_AFTER_MAX));
    }
    let page = edit.text(&"é token-42\r\n".repeat(60));
    let detail = parse::detail(&page, &["token-42".to_owned()]);
    assert!(detail.len() <= parse::DETAIL_BYTES_MAX);
    assert!(!detail.contains("token-42") && !detail.contains(char::is_control));
}
