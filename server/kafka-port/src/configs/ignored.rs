//! Kafka's settings that Kelda lacks. It accepts and forgets the values that nobody can miss, and refuses the others.

const BOOLEANS: &[&str] = &["true", "false"];
const CODECS: &[&str] = &["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"];
/// The default of `message.timestamp.after.max.ms` since Kafka 4.0, which MirrorMaker may copy.
const HOUR_MS: i64 = 3_600_000;

/// The error continues a sentence that begins with the name.
pub(super) fn check(name: &str, value: &str) -> Result<(), String> {
    let at_least = |min| number(value, min, i64::MAX).map(drop);
    let ensure = |is_valid: bool, rule: &str| is_valid.then_some(()).ok_or_else(|| rule.to_owned());
    match name {
        // Kelda has other files, and syncs every write on a majority.
        "segment.bytes"
        | "segment.ms"
        | "segment.index.bytes"
        | "flush.messages"
        | "min.insync.replicas" => at_least(1),
        "segment.jitter.ms" | "index.interval.bytes" | "file.delete.delay.ms" | "flush.ms" => {
            at_least(0)
        }
        "preallocate" | "unclean.leader.election.enable" | "message.downconversion.enable" => {
            one_of(&value.to_ascii_lowercase(), BOOLEANS)
        }
        "message.format.version"
        | "leader.replication.throttled.replicas"
        | "follower.replication.throttled.replicas" => Ok(()),
        "min.cleanable.dirty.ratio" => ensure(
            value.parse().is_ok_and(|it: f64| (0.0..=1.0).contains(&it)),
            "must be a number from 0 to 1",
        ),
        "compression.type" => one_of(value, CODECS),
        "compression.gzip.level" | "compression.lz4.level" | "compression.zstd.level" => {
            number(value, -131_072, 22).map(drop)
        }
        "remote.log.copy.disable" | "remote.log.delete.on.disable" => ensure(
            value.eq_ignore_ascii_case("false"),
            "must be false: remote.storage.enable=false stops the uploads, and keeps all records readable",
        ),
        "message.timestamp.type" => ensure(
            value == "CreateTime",
            "must be CreateTime, since Kelda keeps the producer's timestamps",
        ),
        "message.timestamp.after.max.ms" if value.parse() == Ok(HOUR_MS) => Ok(()),
        "message.timestamp.after.max.ms"
        | "message.timestamp.before.max.ms"
        | "message.timestamp.difference.max.ms" => ensure(
            value.parse() == Ok(i64::MAX),
            "would not be enforced, since Kelda accepts any timestamp: leave it out",
        ),
        _ => Err("is not a setting that Kelda knows: correct it, or leave it out".to_owned()),
    }
}

pub(super) fn number(value: &str, min: i64, max: i64) -> Result<i64, String> {
    let valid = value.parse().ok().filter(|it| (min..=max).contains(it));
    valid.ok_or_else(|| match (min, max) {
        (i64::MIN, i64::MAX) => "must be an integer".to_owned(),
        (_, i64::MAX) => format!("must be an integer of at least {min}"),
        _ => format!("must be an integer from {min} to {max}"),
    })
}

fn one_of(value: &str, valid: &[&str]) -> Result<(), String> {
    match valid.contains(&value) {
        true => Ok(()),
        false => Err(format!("must be one of {}", valid.join(", "))),
    }
}
