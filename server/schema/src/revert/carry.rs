//! Carries the types that an `Any` can hold from one version into the next.

use prost_reflect::MessageDescriptor;

use super::merged;
use crate::{
    Schema,
    error::excerpt,
    evolution::{Breach, deleted_payloads},
};

/// The version that follows `stored` if an update brings `new`, and a warning if `new` lacks messages that an `Any` could hold.
///
/// These stay, without their rules. If they exceed a limit or clash with `new`, the result is `new`, which a check then judges.
/// The same `new` again gives the same result.
pub fn with_payloads(new: &Schema, stored: &Schema) -> (Schema, Option<Breach>) {
    let mut deleted = deleted_payloads(stored, new);
    // The stored order changes with this very step, and would make a repeat differ.
    deleted.sort_by(|a, b| a.full_name().cmp(b.full_name()));
    let has_same_root = new.message_name() == stored.message_name();
    let Some(first) = deleted.first().filter(|_| has_same_root) else {
        return (new.clone(), None);
    };
    let carried = match stored.without_supplied_files().is_ok_and(|it| it == *new) {
        true => Ok(stored.clone()),
        false => merged(new, stored, |merge| {
            deleted.iter().for_each(|it| merge.payload(it));
        }),
    };
    let carried = carried.map_err(|it| it.to_string());
    let carried = carried.and_then(|it| with_all(it, &deleted));
    let lacks = match deleted.len() - 1 {
        0 => "the new schema lacks this message".to_owned(),
        more => format!("the new schema lacks this message and {more} more"),
    };
    let (rule, outcome) = match &carried {
        Ok(_) => (
            "MESSAGE_NO_DELETE",
            "such messages stay, since stored records may hold them in an Any".to_owned(),
        ),
        Err(cause) => ("ANY_TYPES_KEPT", format!("it cannot keep them: {cause}")),
    };
    let warning = Breach {
        field: first.full_name().to_owned(),
        rule,
        message: excerpt(&format!("{lacks}; {outcome}")),
    };
    (carried.unwrap_or_else(|_| new.clone()), Some(warning))
}

/// Loading leaves out supplied files that do not fit, and a merge skips a name that is taken.
fn with_all(schema: Schema, messages: &[MessageDescriptor]) -> Result<Schema, String> {
    let pool = schema.message().parent_pool();
    let mut names = messages.iter().map(MessageDescriptor::full_name);
    let taken = names.find(|it| pool.get_message_by_name(it).is_none());
    match (&schema.left_out, taken) {
        (Some(cause), _) => Err(cause.to_string()),
        (None, Some(name)) => Err(format!("another declaration has the name {name}")),
        (None, None) => Ok(schema),
    }
}
