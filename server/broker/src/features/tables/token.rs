//! Tokens of pages and watches: the topic's id and some numbers, with dots between them.

use std::fmt::Write as _;

use kelda_types::{COUNTER_MAX, TopicId};

use crate::{Error, directory::TopicHandle};

pub(super) fn encode(topic: &TopicHandle, numbers: impl IntoIterator<Item = u64>) -> String {
    let mut token = topic.topic.id.0.to_string();
    for number in numbers {
        write!(token, ".{number}").expect("a string grows");
    }
    token
}

/// The `count` numbers of a token in this field; none if it is empty.
pub(super) fn decode(
    topic: &TopicHandle,
    (field, token): (&'static str, &str),
    count: usize,
) -> Result<Vec<u64>, Error> {
    if token.is_empty() {
        return Ok(Vec::new());
    }
    let number = |text: &str| text.parse().ok().filter(|it| *it <= COUNTER_MAX);
    let numbers: Option<Vec<u64>> = token.split('.').take(count + 2).map(number).collect();
    match numbers.as_deref() {
        Some([id, _, ..]) if *id != topic.topic.id.0 => Err(topic.replaces(TopicId(*id))),
        Some([_, numbers @ ..]) if numbers.len() == count => Ok(numbers.to_vec()),
        _ => Err(Error::invalid(
            field,
            "must be empty, or the token of a response to the same request",
        )),
    }
}
