//! Quotas as a setting.

use super::{
    number::{per_second, whole},
    size::size,
    text::{clean, word},
};
use crate::{
    machine::topic_config::validate_name,
    types::quota::{Key, Kind, Quota, Subject},
};

/// Reads `SUBJECT:KIND=RATE`.
pub(super) fn quota(text: &str) -> Result<Quota, String> {
    let example = "expected SUBJECT:KIND=RATE, such as topic/orders:bytes-in=10MiB";
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        let cause = "a comma separates quotas, so a rate cannot have one";
        return Err(format!("{example}: {cause}"));
    }
    // A principal may have an equals sign.
    let (key, rate) = text.rsplit_once('=').ok_or(example)?;
    // An IPv6 address has colons too.
    let (whose, counted) = key.rsplit_once(':').ok_or(example)?;
    let (subject, kind) = (subject(whose)?, kind(counted)?);
    with_rate(Key { subject, kind }, rate)
}

/// Reads a subject.
///
/// # Errors
/// Says how to write it, or the name of its topic.
pub fn subject(typed: &str) -> Result<Subject, String> {
    // The name of a topic keeps its case.
    let subject = match clean(typed).split_once('/') {
        Some((scope, name)) => format!("{}/{}", word(scope), clean(name)).parse()?,
        None => word(typed).parse()?,
    };
    if let Subject::Topic(Some(topic)) = &subject {
        validate_name(topic)?;
    }
    Ok(subject)
}

/// Reads a kind.
///
/// # Errors
/// Names the kinds.
pub fn kind(typed: &str) -> Result<Kind, &'static str> {
    word(typed).parse()
}

/// The quota of `key` with a rate per second: a size for bytes, otherwise a number.
///
/// # Errors
/// Says how to write the rate.
pub fn with_rate(key: Key, rate: &str) -> Result<Quota, String> {
    let rate = per_second(rate);
    let number = match key.kind {
        // A size has no sign.
        Kind::BytesIn | Kind::BytesOut if !rate.starts_with(['-', '+']) => size(rate)?.into(),
        _ => whole(rate).map_err(|cause| format!("the rate is wrong: {cause}"))?,
    };
    let per_second = i64::try_from(number).unwrap_or(i64::MAX);
    Quota::new(key, per_second).map_err(|invalid| format!("the rate {}", invalid.rule))
}

#[cfg(test)]
mod tests {
    use kelda_proto::v1::{self, QuotaKind};

    use super::*;

    #[test]
    #[rustfmt::skip]
    fn a_quota_means_the_same_as_text_and_in_the_contract() {
        for (text, subject, kind, per_second) in [
            ("node:requests=1", "node", QuotaKind::Requests, 1),
            ("topic:records-in=9007199254740992", "topic", QuotaKind::RecordsIn, 1 << 53),
            ("topic/a.b:bytes-in=10MiB", "topic/a.b", QuotaKind::BytesIn, 10 << 20),
            ("Topic/Aa : BYTES_IN = 1.50 KiB/s", "topic/Aa", QuotaKind::BytesIn, 1536),
            ("NODE:Records-Out=12k records/s", "node", QuotaKind::RecordsOut, 12_000),
            ("address/::ffff:10.0.0.1:records-out=5", "address/10.0.0.1", QuotaKind::RecordsOut, 5),
            ("address/1:2:3:4:5:6:7:8:bytes-out=5", "address/1:2:3:4::", QuotaKind::BytesOut, 5),
        ] {
            let quota = quota(text).unwrap();
            assert_eq!(quota.key.subject.to_string(), subject);
            assert_eq!(quota.per_second, per_second);
            assert_eq!(v1::QuotaKey::from(&quota.key).kind(), kind);
            assert_eq!(Quota::try_from(&v1::Quota::from(&quota)), Ok(quota));
        }
    }

    #[test]
    fn a_wrong_quota_is_told_how_to_write_it() {
        for (text, advice) in [
            ("node:requests", "SUBJECT:KIND=RATE"),
            ("000", "a comma separates quotas"),
            ("node:requests=0.5", "whole number"),
            ("node=5", "SUBJECT:KIND=RATE"),
            ("node/1:requests=5", "expected node, address"),
            ("address/10.0.0.1:80:requests=5", "address/IP"),
            ("topic/:requests=5", "a topic name must have"),
            ("node:calls=5", "expected requests"),
            ("node:requests=1KiB", "must be a number"),
            ("node:requests=0", "from 1 to 2^53"),
            ("node:bytes-in=-1", "from 1 to 2^53"),
            ("node:requests=9007199254740993", "from 1 to 2^53"),
        ] {
            let error = quota(text).unwrap_err();
            assert!(error.contains(advice), "{text}: {error}");
        }
    }
}
