use std::sync::LazyLock;

use kelda_cel::{EvalError, Filter, Record};
use kelda_proto::v1::LogRecord;
use kelda_schema::Schema;
use prost::Message;
use prost_reflect::DynamicMessage;

pub(crate) static ORDER: LazyLock<Schema> = LazyLock::new(|| {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/language");
    let files = protox::compile(["order.proto"], [folder]).expect("the protos compile");
    Schema::load(&files.encode_to_vec(), "shop.v1.Order").expect("the schema loads")
});

pub(crate) fn order(json: &str) -> Vec<u8> {
    let json = &mut serde_json::Deserializer::from_str(json);
    let message = DynamicMessage::deserialize(ORDER.message().clone(), json);
    message.expect("an order").encode_to_vec()
}

pub(crate) fn record(value: impl AsRef<[u8]>) -> LogRecord {
    LogRecord {
        value: Some(value.as_ref().to_vec().into()),
        ..LogRecord::default()
    }
}

/// The answer of a filter, and its cost.
pub(crate) fn run(filter: &Filter, record: &LogRecord) -> (Result<bool, EvalError>, u64) {
    let record = Record {
        encoded: &record.encode_to_vec(),
        partition: 3,
        offset: 42,
        append_time_ms: 1500,
    };
    let mut fuel = 0;
    (filter.matches(&record, &mut fuel), fuel)
}

/// Each line is a filter that must match, or has `=>` and a part of the answer: `false`, `fails: …` or `refused: …`.
#[track_caller]
pub(crate) fn check(schema: Option<&Schema>, record: &LogRecord, table: &str) {
    let mut wrong = Vec::new();
    for line in table.trim().lines().map(str::trim) {
        let (text, expected) = line.split_once(" => ").unwrap_or((line, "true"));
        let (outcome, part) = expected.split_once(": ").unwrap_or((expected, ""));
        let answer = match Filter::compile(text, schema).map(|filter| run(&filter, record).0) {
            Ok(Ok(truth)) => truth.to_string(),
            Ok(Err(error)) => format!("fails: {error}"),
            Err(error) => format!("refused: {error}"),
        };
        if !answer.starts_with(outcome) || !answer.contains(part) {
            wrong.push(format!("{line:.200}\n    got {answer}"));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}
