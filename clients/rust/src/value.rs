//! Values of records as text, JSON and protobuf.

use std::fmt::Display;
use std::time::Duration;

use kelda_proto::v1::LogRecord;
use prost::Message;

use crate::error::Error;
use crate::producer::now_ms;

/// Makes a [`LogRecord`] of a value, and reads its value. Each error is [`Error::Value`], also that of a record without a value.
///
/// ```
/// use kelda_client::{RecordValue, v1::LogRecord};
///
/// let record = LogRecord { key: Some("anna".into()), ..LogRecord::from_text("hello") };
/// assert_eq!(record.text(), Ok("hello"));
/// ```
pub trait RecordValue: Sized + sealed::Sealed {
    /// A record with this text in UTF-8.
    fn from_text(text: impl Into<String>) -> Self;

    /// The value as UTF-8.
    fn text(&self) -> Result<&str, Error>;

    /// A record with this message.
    fn from_protobuf(message: &impl Message) -> Self;

    /// The value as a message.
    fn protobuf<T: Message + Default>(&self) -> Result<T, Error>;

    /// A record with this value as JSON. It needs the feature `json`.
    #[cfg(feature = "json")]
    fn from_json(value: &(impl serde::Serialize + ?Sized)) -> Result<Self, Error>;

    /// The value as JSON. It needs the feature `json`.
    #[cfg(feature = "json")]
    fn json<'a, T: serde::Deserialize<'a>>(&'a self) -> Result<T, Error>;

    /// Sets `deliver_at_ms` to this machine's time plus `delay`, so that queues get the record no earlier.
    #[must_use]
    fn with_delay(self, delay: Duration) -> Self;
}

mod sealed {
    /// No other crate implements the trait, so it may gain methods.
    pub trait Sealed {}
    impl Sealed for super::LogRecord {}
}

impl RecordValue for LogRecord {
    fn with_delay(mut self, delay: Duration) -> Self {
        let delay_ms = i64::try_from(delay.as_millis()).unwrap_or(i64::MAX);
        self.deliver_at_ms = Some(now_ms().saturating_add(delay_ms));
        self
    }

    fn from_text(text: impl Into<String>) -> Self {
        with_value(text.into().into_bytes())
    }

    fn text(&self) -> Result<&str, Error> {
        read(self, "text", str::from_utf8)
    }

    fn from_protobuf(message: &impl Message) -> Self {
        with_value(message.encode_to_vec())
    }

    fn protobuf<T: Message + Default>(&self) -> Result<T, Error> {
        read(self, "protobuf", T::decode)
    }

    #[cfg(feature = "json")]
    fn from_json(value: &(impl serde::Serialize + ?Sized)) -> Result<Self, Error> {
        let written = serde_json::to_vec(value).map_err(|error| invalid("JSON", error));
        written.map(with_value)
    }

    #[cfg(feature = "json")]
    fn json<'a, T: serde::Deserialize<'a>>(&'a self) -> Result<T, Error> {
        read(self, "JSON", serde_json::from_slice)
    }
}

fn with_value(value: Vec<u8>) -> LogRecord {
    LogRecord {
        value: Some(value.into()),
        ..LogRecord::default()
    }
}

fn read<'a, T, E: Display>(
    record: &'a LogRecord,
    format: &'static str,
    decode: impl FnOnce(&'a [u8]) -> Result<T, E>,
) -> Result<T, Error> {
    let value = record.value.as_deref();
    let value = value.ok_or_else(|| invalid(format, "the record has no value"))?;
    decode(value).map_err(|error| invalid(format, error))
}

fn invalid(format: &'static str, detail: impl Display) -> Error {
    let detail = detail.to_string();
    Error::Value { format, detail }
}
