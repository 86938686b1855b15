//! How dead letters are shown.

use kelda_proto::v1::DeadLetter;
use kelda_rest::record::Decoded;
use prost_types::Timestamp;
use serde_json::{Value, json};

use crate::{
    commands::consume::view::Content,
    output::{Table, pairs},
};

/// A dead letter as JSON, with its record as `consume` writes it.
pub(crate) fn json(letter: &DeadLetter) -> Value {
    json!({
        "offset": letter.offset,
        "reason": letter.reason().to_string(),
        "detail": letter.detail,
        "attempts": letter.attempts,
        "source_topic": letter.source_topic,
        "source_partition": letter.source_partition,
        "source_offset": letter.source_offset,
        "due_time_ms": letter.due_time_ms,
        "dead_time_ms": letter.dead_time_ms,
        "record": letter.record.as_ref().map(Content::from),
    })
}

/// Dead letters in one table.
pub(super) fn table(letters: &[DeadLetter]) -> String {
    let mut table = Table::new([
        "OFFSET", "DIED", "SOURCE", "KEY", "ATTEMPTS", "REASON", "DETAIL",
    ]);
    for letter in letters {
        table.row([
            letter.offset.to_string(),
            time(letter.dead_time_ms),
            source(letter),
            text(letter.record.as_ref().and_then(|it| it.key.as_deref())),
            letter.attempts.to_string(),
            letter.reason().to_string(),
            letter.detail.clone(),
        ]);
    }
    table.render()
}

/// One dead letter with its whole record.
pub(super) fn description(letter: &DeadLetter, decoded: Option<&Decoded>) -> String {
    let record = letter.record.clone().unwrap_or_default();
    let mut facts = vec![
        ("offset", letter.offset.to_string()),
        ("source", source(letter)),
        ("due", time(letter.due_time_ms)),
        ("died", time(letter.dead_time_ms)),
        ("attempts", letter.attempts.to_string()),
        ("reason", letter.reason().to_string()),
        ("detail", letter.detail.clone()),
        ("key", text(record.key.as_deref())),
    ];
    for header in &record.headers {
        let value = String::from_utf8_lossy(&header.value);
        facts.push(("header", format!("{}={value}", header.key)));
    }
    let stored = ("value", text(record.value.as_deref()));
    match decoded {
        None => facts.push(stored),
        Some(Ok(json)) => facts.push(("value", json.get().to_owned())),
        Some(Err(cause)) => facts.extend([stored, ("value error", cause.clone())]),
    }
    pairs(&facts)
}

fn source(letter: &DeadLetter) -> String {
    format!(
        "{}/{}:{}",
        letter.source_topic, letter.source_partition, letter.source_offset
    )
}

fn text(bytes: Option<&[u8]>) -> String {
    String::from_utf8_lossy(bytes.unwrap_or(b"-")).into_owned()
}

/// A time as in RFC 3339, in whole seconds.
pub(crate) fn time(time_ms: i64) -> String {
    let seconds = time_ms.div_euclid(1000);
    Timestamp { seconds, nanos: 0 }.to_string()
}
