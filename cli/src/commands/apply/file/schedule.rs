//! A schedule of the file as a request, and back.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use kelda_proto::v1::{Header, LogRecord, PutScheduleRequest, ScheduleConfig};

use super::{
    resolve::Fault,
    spec::Schedule,
    values::{Age, Flag, Missed, Period, Text, Verbatim},
};

impl Schedule {
    /// The broker checks the rest before the first change.
    pub(in crate::commands::apply) fn request(
        &self,
        topic: &str,
        name: &str,
    ) -> Result<PutScheduleRequest, Fault> {
        if self.every.is_some() == self.cron.is_some() {
            return Err(("", "a schedule needs either every or cron".to_owned()));
        }
        if self.every.is_some() && self.time_zone.is_some() {
            return Err(("time-zone", "time-zone is only for cron".to_owned()));
        }
        let bytes = |it: &Verbatim| Bytes::from(it.0.clone());
        let value = match (&self.value, &self.value_base64) {
            (text, None) => Ok(text.as_ref().map(bytes).unwrap_or_default()),
            (None, Some(it)) => BASE64_STANDARD
                .decode(&it.0)
                .map(Bytes::from)
                .map_err(|error| format!("the value is no base64: {error}")),
            (Some(_), Some(_)) => Err("give either value or value-base64".to_owned()),
        };
        let headers = self.headers.iter().flatten();
        let config = ScheduleConfig {
            interval_ms: self.every.as_ref().map_or(0, |it| it.0),
            cron: self.cron.clone().map(|it| it.0).unwrap_or_default(),
            time_zone: self.time_zone.clone().map(|it| it.0).unwrap_or_default(),
            missed_ticks: self.missed_ticks.as_ref().map_or(0, |it| it.0.into()),
            grace_ms: self.grace.as_ref().map_or(0, |it| it.0),
            record: Some(LogRecord {
                key: self.key.as_ref().map(bytes),
                value: Some(value.map_err(|cause| ("value-base64", cause))?),
                headers: headers
                    .map(|(key, it)| Header::nullable(key.clone(), Some(bytes(it))))
                    .collect(),
                ttl_ms: self.ttl.as_ref().map(|it| it.0),
                ..Default::default()
            }),
            json_value: self.value.is_some(),
        };
        Ok(PutScheduleRequest {
            topic: topic.to_owned(),
            name: name.to_owned(),
            config: Some(config.with_defaults()),
            paused: self.paused.as_ref().map(|it| it.0),
            ..Default::default()
        })
    }

    /// The keys that differ from their defaults. They cannot hold every record, such as one with a binary key.
    pub(in crate::commands::apply) fn of(config: Option<&ScheduleConfig>, is_paused: bool) -> Self {
        let default = ScheduleConfig::default().with_defaults();
        let config = config.unwrap_or(&default);
        let record = config.record.clone().unwrap_or_default();
        let text = |bytes: &[u8]| Verbatim(String::from_utf8_lossy(bytes).into_owned());
        let headers = record
            .headers
            .iter()
            .map(|it| (it.key.clone(), text(&it.value)));
        let is_binary = !config.json_value && !record.value().is_empty();
        Self {
            every: Some(Period(config.interval_ms)).filter(|it| it.0 > 0),
            cron: Some(Verbatim(config.cron.clone())).filter(|it| !it.0.is_empty()),
            time_zone: Some(Text(config.time_zone.clone())).filter(|it| !it.0.is_empty()),
            missed_ticks: Some(Missed(config.missed_ticks()))
                .filter(|it| it.0 != default.missed_ticks()),
            grace: Some(Period(config.grace_ms)).filter(|it| it.0 != default.grace_ms),
            key: record.key.as_deref().map(text),
            value: config.json_value.then(|| text(record.value())),
            value_base64: is_binary.then(|| Text(BASE64_STANDARD.encode(record.value()))),
            headers: (!record.headers.is_empty()).then(|| headers.collect()),
            ttl: record.ttl_ms.map(Age),
            paused: is_paused.then_some(Flag(true)),
        }
    }
}
