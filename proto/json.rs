//! Messages as JSON, for the pages of a node and for `-o json` of the command line. Names are those of the contract, and
//! 64-bit numbers are numbers, since all of them stay below 2^53. `build.rs` says which messages have this form.

use std::fmt;

use prost_types::Timestamp;
use serde::{Serialize as _, Serializer};

use crate::v1::{
    AssignmentReason, DeadLetterReason, GroupMode, MemberState, ReplicaState, RestoreState,
    StallReason, ThrottleReason, TierState, TopicRestore, ValidationMode,
};

/// A time as in RFC 3339.
pub(crate) fn time<S: Serializer>(
    time: &Option<Timestamp>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    time.map(with_fraction).serialize(serializer)
}

/// Also a whole second has its fraction: a script that parses a fixed format would otherwise fail on one time in a thousand.
fn with_fraction(time: Timestamp) -> String {
    match time.nanos {
        0 => time.to_string().replace('Z', ".000Z"),
        _ => time.to_string(),
    }
}

/// Shows the values of an enum in lower case and without their prefix, and defines the function that writes a field so.
macro_rules! lower_case {
    ($function:ident, $name:ident, $prefix:literal) => {
        pub(crate) fn $function<S: Serializer>(value: &i32, to: S) -> Result<S::Ok, S::Error> {
            to.collect_str(&$name::try_from(*value).unwrap_or_default())
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                lower(self.as_str_name(), $prefix, f)
            }
        }
    };
}

lower_case!(assignment_reason, AssignmentReason, "ASSIGNMENT_REASON_");
lower_case!(group_mode, GroupMode, "GROUP_MODE_");
lower_case!(member_state, MemberState, "MEMBER_STATE_");
lower_case!(replica_state, ReplicaState, "REPLICA_STATE_");
lower_case!(restore_state, RestoreState, "RESTORE_STATE_");
lower_case!(stall_reason, StallReason, "STALL_REASON_");
lower_case!(throttle_reason, ThrottleReason, "THROTTLE_REASON_");
lower_case!(tier_state, TierState, "TIER_STATE_");
lower_case!(validation_mode, ValidationMode, "VALIDATION_MODE_");

/// Null if there is none.
pub(crate) fn stall<S: Serializer>(reason: &i32, to: S) -> Result<S::Ok, S::Error> {
    match reason {
        0 => to.serialize_none(),
        reason => stall_reason(reason, to),
    }
}

/// Only its state: the id of a restore may exceed 2^53.
pub(crate) fn restore<S: Serializer>(
    restore: &Option<TopicRestore>,
    to: S,
) -> Result<S::Ok, S::Error> {
    match restore {
        Some(restore) => restore_state(&restore.state, to),
        None => to.serialize_none(),
    }
}

impl fmt::Display for DeadLetterReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        lower(self.as_str_name(), "DEAD_LETTER_REASON_", f)
    }
}

fn lower(name: &str, prefix: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.write_str(&name.strip_prefix(prefix).unwrap_or(name).to_lowercase())
}

/// Fields that had another name in a release. Each function writes its field under both names, since scripts still read the
/// old one. The old names have no null for a node or an address: they have 0, or the empty string.
pub(crate) mod renamed {
    use prost_types::Timestamp;
    use serde::{Serialize, Serializer, ser::SerializeMap as _};

    macro_rules! renamed {
        ($name:ident: $type:ty, $old_name:literal, $old_value:expr) => {
            pub(crate) fn $name<S: Serializer>(value: &$type, to: S) -> Result<S::Ok, S::Error> {
                both(
                    (stringify!($name), value),
                    ($old_name, $old_value(value)),
                    to,
                )
            }
        };
    }

    renamed!(catalog_leader_id: Option<u64>, "catalog_leader", or_zero);
    renamed!(leader_id: Option<u64>, "leader", or_zero);
    renamed!(new_leader_id: Option<u64>, "leader_after", or_zero);
    renamed!(new_replica_ids: [u64], "replicas_after", std::convert::identity);
    renamed!(old_leader_id: Option<u64>, "leader_before", or_zero);
    renamed!(old_replica_ids: [u64], "replicas_before", std::convert::identity);
    renamed!(peer_address: Option<String>, "raft_address", or_empty);
    renamed!(replica_ids: [u64], "replicas", std::convert::identity);

    pub(crate) fn start_time<S: Serializer>(
        time: &Option<Timestamp>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        let milliseconds = time.map(|time| {
            let whole = time.seconds.saturating_mul(1000);
            whole.saturating_add(i64::from(time.nanos / 1_000_000))
        });
        let text = time.map(super::with_fraction);
        both(("start_time", text), ("start_time_ms", milliseconds), to)
    }

    fn both<S: Serializer>(
        (name, value): (&str, impl Serialize),
        (old_name, old_value): (&str, impl Serialize),
        to: S,
    ) -> Result<S::Ok, S::Error> {
        let mut fields = to.serialize_map(Some(2))?;
        fields.serialize_entry(name, &value)?;
        fields.serialize_entry(old_name, &old_value)?;
        fields.end()
    }

    fn or_zero(id: &Option<u64>) -> u64 {
        id.unwrap_or_default()
    }

    fn or_empty(address: &Option<String>) -> &str {
        address.as_deref().unwrap_or_default()
    }
}
