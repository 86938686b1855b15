//! The columns of the table of settings.

use kelda_proto::{
    limits::{IDEMPOTENCY_WINDOW_MS, IDEMPOTENCY_WINDOW_MS_MAX},
    v1::TopicConfig,
};

/// Stands for no limit in [`TopicConfig`].
pub const UNLIMITED: i64 = -1;

/// A setting of a topic. Its values are milliseconds, bytes, or 0 and 1 for a switch.
#[derive(Debug)]
pub struct Setting {
    /// Its name in [`TopicConfig`], in an update mask and in JSON.
    pub path: &'static str,
    pub kind: Kind,
    pub default: i64,
    /// The protocol version that brought it.
    pub since: u32,
    pub feature: Feature,
    /// Its flag, and its key in `kelda.yaml`.
    pub key: &'static str,
    /// Its name in `kelda topic describe`.
    pub title: &'static str,
    /// Its name in the console.
    pub label: &'static str,
    /// The help of its flag.
    pub help: &'static str,
    /// The text that editors show for its key.
    pub description: &'static str,
    /// The text below its checkbox in the console.
    pub hint: Option<&'static str>,
    /// For a number that Kafka has too: its name there, the name of a broker's default, and the lowest value that Kafka takes.
    pub kafka: Option<(&'static str, &'static str, i64)>,
    pub get: fn(&TopicConfig) -> Option<i64>,
    pub set: fn(&mut TopicConfig, Option<i64>),
}

/// The unit and the valid values of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Switch,
    /// Milliseconds from 0.
    Age,
    /// Milliseconds from 1.
    Period,
    /// Milliseconds from 2 minutes to 7 days.
    Window,
    /// Milliseconds from 1, or [`UNLIMITED`].
    AgeLimit,
    /// Bytes from 1 to this number.
    Size(usize),
    /// Bytes from 1, or [`UNLIMITED`].
    SizeLimit,
}

/// The settings of a feature are shown together, and only for a topic that uses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    General,
    Compaction,
    KeyIndex,
    Tiering,
}

impl Setting {
    /// Its value in a configuration that the broker reports, which leaves some defaults out.
    pub fn value(&self, reported: &TopicConfig) -> i64 {
        (self.get)(reported).unwrap_or(self.default)
    }
}

impl Kind {
    /// The lowest and the highest valid value, apart from [`UNLIMITED`].
    pub fn bounds(self) -> (i64, i64) {
        match self {
            Self::Switch => (0, 1),
            Self::Age => (0, i64::MAX),
            Self::Period | Self::AgeLimit | Self::SizeLimit => (1, i64::MAX),
            Self::Window => (IDEMPOTENCY_WINDOW_MS, IDEMPOTENCY_WINDOW_MS_MAX),
            Self::Size(max) => (1, max as i64),
        }
    }

    /// Whether [`UNLIMITED`] is valid.
    pub fn is_limit(self) -> bool {
        matches!(self, Self::AgeLimit | Self::SizeLimit)
    }

    /// The nearest valid value.
    #[inline]
    pub fn nearest(self, value: i64) -> i64 {
        let (min, max) = self.bounds();
        match value {
            ..0 if self.is_limit() => UNLIMITED,
            _ => value.clamp(min, max),
        }
    }

    /// Continues "must be".
    pub(super) fn rule(self) -> String {
        let (min, max) = self.bounds();
        match self {
            Self::AgeLimit | Self::SizeLimit => format!("at least {min}, or -1 for no limit"),
            Self::Age | Self::Period => format!("at least {min}"),
            Self::Window => format!("from {min} (2 minutes) to {max} (7 days)"),
            Self::Switch | Self::Size(_) => format!("from {min} to {max}"),
        }
    }
}

/// The type of a field of `TopicConfig` or `Effective`.
pub(super) trait Number {
    fn to_number(self) -> i64;
    fn from_number(number: i64) -> Self;
}

macro_rules! numbers {
    ($($type:ty: |$it:ident| $to:expr, $from:expr;)+) => {$(
        impl Number for $type {
            fn to_number(self) -> i64 { let $it = self; $to }
            fn from_number($it: i64) -> Self { $from }
        }
    )+};
}

numbers! {
    bool: |it| it.into(), it != 0;
    i32: |it| it.into(), it.try_into().unwrap_or(i32::MAX);
    i64: |it| it, it;
    usize: |it| it as i64, it as usize;
    Option<i64>: |it| it.unwrap_or(UNLIMITED), (it >= 0).then_some(it);
    Option<u64>: |it| it.map_or(UNLIMITED, u64::cast_signed), it.try_into().ok();
}
