//! The commonest causes of the failures of the last minutes, in a table of bounded size.

use std::{cmp::Reverse, iter};

use kelda_proto::v1::{FailureCause, FailureReason};

/// Causes that are counted, and those that are shown.
const KEPT_MAX: usize = 16;
const SHOWN_MAX: usize = 10;
const MINUTE_MS: i64 = 60_000;
/// Five minutes, and the present one.
const MINUTES: usize = 6;
/// Stands for the values that differ among the details of one cause.
const ANY: &str = "…";
/// A short number after one of these words tells causes apart. Other numbers are ids, amounts or times.
const BEFORE_CODES: [&str; 5] = ["code", "errno", "error", "http", "status"];
const CODE_DIGITS_MAX: usize = 5;

/// See the module. The one that happened last is last.
#[derive(Clone, Debug, Default)]
pub struct Causes(Vec<Cause>);

#[derive(Clone, Debug)]
struct Cause {
    reason: FailureReason,
    detail: String,
    last_ms: i64,
    /// The first is that of the minute of `last_ms`, and the others go back from there.
    counts: [i64; MINUTES],
}

impl Causes {
    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the causes of a shorter time.
    pub fn extend(&mut self, later: &Self) {
        for it in &later.0 {
            self.add(it.reason, &it.detail, it.count(it.last_ms), it.last_ms);
        }
    }

    /// Counts failures.
    pub(super) fn add(&mut self, reason: FailureReason, detail: &str, count: i64, now_ms: i64) {
        let detail = detail.trim_start().lines().next().unwrap_or_default();
        let is_same = |it: &Cause| it.reason == reason && are_alike(&it.detail, detail);
        let mut cause = match self.0.iter().rposition(is_same) {
            Some(index) => self.0.remove(index),
            None => Cause {
                reason,
                detail: detail.to_owned(),
                last_ms: now_ms,
                counts: [0; MINUTES],
            },
        };
        if cause.detail != detail {
            let pairs = tokens(&cause.detail).zip(tokens(detail));
            let common: String = pairs.map(|(a, b)| if a == b { a.0 } else { ANY }).collect();
            cause.detail = common;
        }
        let passed = cause.minutes_until(now_ms);
        cause.counts.rotate_right(passed);
        cause.counts[..passed].fill(0);
        cause.counts[0] += count;
        cause.last_ms = now_ms;
        // The newer half stays, so that a new cause has time to become common.
        if self.0.len() >= KEPT_MAX
            && let Some(rarest) = (0..KEPT_MAX / 2).min_by_key(|it| self.0[*it].count(now_ms))
        {
            self.0.remove(rarest);
        }
        self.0.push(cause);
    }

    /// Those of the last minutes, the commonest first.
    pub fn commonest(&self, now_ms: i64) -> Vec<FailureCause> {
        let shown = self.0.iter().rev().map(|it| FailureCause {
            reason: it.reason.into(),
            detail: it.detail.clone(),
            count: it.count(now_ms),
            last_time_ms: it.last_ms,
        });
        let mut shown: Vec<_> = shown.filter(|it| it.count > 0).collect();
        shown.sort_by_key(|it| Reverse(it.count));
        shown.truncate(SHOWN_MAX);
        shown
    }
}

impl Cause {
    fn minutes_until(&self, now_ms: i64) -> usize {
        (now_ms / MINUTE_MS - self.last_ms / MINUTE_MS).clamp(0, MINUTES as i64) as usize
    }

    fn count(&self, now_ms: i64) -> i64 {
        let recent = MINUTES - self.minutes_until(now_ms);
        self.counts[..recent].iter().sum()
    }
}

/// Whether two details differ only in values.
fn are_alike(one: &str, other: &str) -> bool {
    let shape = |text| tokens(text).map(|(token, is_value)| if is_value { ANY } else { token });
    one == other || shape(one).eq(shape(other))
}

/// The words, quotations and other characters of a text, each with whether it is a value.
fn tokens(text: &str) -> impl Iterator<Item = (&str, bool)> {
    let (mut rest, mut last_word, mut follows_word) = (text, "", false);
    iter::from_fn(move || {
        let first = rest.chars().next()?;
        let is_word = is_in_word(first);
        // An apostrophe begins no quotation.
        let is_quotation = matches!(first, '"' | '\'' | '`') && !follows_word;
        let length = if is_quotation {
            rest[1..].find(first).map_or(rest.len(), |end| end + 2)
        } else if is_word {
            word_length(rest)
        } else {
            first.len_utf8()
        };
        let (token, after) = rest.split_at(length);
        let is_code = token.len() <= CODE_DIGITS_MAX
            && token.bytes().all(|it| it.is_ascii_digit())
            && BEFORE_CODES
                .iter()
                .any(|it| last_word.eq_ignore_ascii_case(it));
        let is_id = token.contains(|it: char| it.is_ascii_digit() || matches!(it, '@' | '…'));
        (rest, follows_word) = (after, is_word);
        if is_word {
            last_word = token;
        }
        Some((token, is_quotation || (is_id && !is_code)))
    })
}

fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || matches!(character, '-' | '_' | '@' | '…')
}

/// A dot or a colon inside an address, an amount or a time does not end it.
fn word_length(text: &str) -> usize {
    let ends = |&(at, character): &(usize, char)| match character {
        '.' | ':' => !text[at + 1..].starts_with(char::is_alphanumeric),
        _ => !is_in_word(character),
    };
    text.char_indices().find(ends).map_or(text.len(), |it| it.0)
}
