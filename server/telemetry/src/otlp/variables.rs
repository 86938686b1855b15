//! Reads single `OTEL_…` variables as OpenTelemetry's specification says: a value that cannot be used gets a warning, and
//! counts as not set. Platforms put these variables into every pod, so none of them may keep a node from starting.

use std::{collections::BTreeSet, ops::RangeInclusive, time::Duration};

use percent_encoding::percent_decode_str;

/// Longest time in milliseconds, which is 24 days. It also stands for no limit.
const TIME_MS_MAX: u32 = i32::MAX.unsigned_abs();

/// An environment, and the warnings about it so far.
pub(super) struct Variables<'a> {
    pub(super) look_up: &'a dyn Fn(&str) -> Option<String>,
    /// A set, since all signals read the common variables.
    pub(super) warnings: BTreeSet<String>,
}

impl Variables<'_> {
    /// An empty variable counts as not set.
    pub(super) fn text(&self, name: &str) -> Option<String> {
        // A file of variables may leave spaces or a carriage return around a value.
        let text = (self.look_up)(name)?;
        Some(text.trim().to_owned()).filter(|text| !text.is_empty())
    }

    /// One of `choices`, in any case.
    pub(super) fn choice(&mut self, name: &str, choices: &[&'static str]) -> Option<&'static str> {
        let find = |text: &str| {
            choices
                .iter()
                .copied()
                .find(|it| it.eq_ignore_ascii_case(text))
        };
        self.parsed(name, &choices.join(" or "), find)
    }

    pub(super) fn boolean(&mut self, name: &str) -> Option<bool> {
        Some(self.choice(name, &["true", "false"])? == "true")
    }

    /// The entries of a list of names, in lower case.
    pub(super) fn names(&self, name: &str) -> Vec<String> {
        let text = self.text(name).unwrap_or_default();
        entries(&text).map(str::to_ascii_lowercase).collect()
    }

    /// The entries of `key=value,other=value`, percent-decoded; `None` for one that is no pair.
    pub(super) fn pairs(&self, name: &str) -> Vec<Option<(String, String)>> {
        let decode = |text: &str| {
            let text = text.trim();
            percent_decode_str(text)
                .decode_utf8()
                .unwrap_or(text.into())
                .into_owned()
        };
        let pair = |entry: &str| {
            let (key, value) = entry.split_once('=')?;
            (!key.is_empty()).then(|| (decode(key), decode(value)))
        };
        entries(&self.text(name).unwrap_or_default())
            .map(pair)
            .collect()
    }

    pub(super) fn time(&mut self, name: &str, min_ms: u32) -> Option<Duration> {
        let time_ms = self.number(name, min_ms..=TIME_MS_MAX)?;
        Some(Duration::from_millis(time_ms.into()))
    }

    /// Zero means no limit.
    pub(super) fn timeout(&mut self, name: &str) -> Option<Duration> {
        match self.time(name, 0)? {
            Duration::ZERO => Some(Duration::from_millis(TIME_MS_MAX.into())),
            time => Some(time),
        }
    }

    pub(super) fn number(&mut self, name: &str, range: RangeInclusive<u32>) -> Option<u32> {
        let advice = format!(
            "a number from {} to {} without a unit",
            range.start(),
            range.end()
        );
        self.parsed(name, &advice, |text| {
            text.parse().ok().filter(|it| range.contains(it))
        })
    }

    /// Not for secrets: the warning repeats the value.
    pub(super) fn parsed<T>(
        &mut self,
        name: &str,
        advice: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Option<T> {
        let text = self.text(name)?;
        let parsed = parse(&text);
        if parsed.is_none() {
            self.warn(
                name,
                &format!("is {text:?}, which is ignored: use {advice}"),
            );
        }
        parsed
    }

    pub(super) fn warn(&mut self, name: &str, problem: &str) {
        self.warnings.insert(format!("{name} {problem}"));
    }
}

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|it| !it.is_empty())
}
