//! Messages as JSON, for the pages of a node and for `-o json` of the command line. Names are those of the contract, and
//! 64-bit numbers are numbers, since all of them stay below 2^53. `build.rs` says which messages have this form.

use std::fmt;

use prost_types::Timestamp;
use serde::{Serialize as _, Serializer};

use crate::v1::{
    AssignmentReason, DeadLetterReason, GroupMode, MemberState, ReplicaState, ThrottleReason,
};

/// A time as in RFC 3339.
pub(crate) fn time<S: Serializer>(
    time: &Option<Timestamp>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    time.map(|time| time.to_string()).serialize(serializer)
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
lower_case!(throttle_reason, ThrottleReason, "THROTTLE_REASON_");

impl fmt::Display for DeadLetterReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        lower(self.as_str_name(), "DEAD_LETTER_REASON_", f)
    }
}

fn lower(name: &str, prefix: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.write_str(&name.strip_prefix(prefix).unwrap_or(name).to_lowercase())
}
