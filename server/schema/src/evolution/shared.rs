//! Pairs the types of two versions by name.

use prost_reflect::{EnumDescriptor, MessageDescriptor};

use crate::Schema;
use crate::reach::{Reach, is_library};

/// Types that values of both versions can have, each as the old and the new one.
#[derive(Default)]
pub(super) struct Pairs {
    pub(super) messages: Vec<[MessageDescriptor; 2]>,
    pub(super) enums: Vec<[EnumDescriptor; 2]>,
}

#[derive(Default)]
pub(super) struct Shared {
    /// Both roots reach these through fields.
    pub(super) fields: Pairs,
    /// The other ones, which can be in an `Any`.
    pub(super) payloads: Pairs,
    /// Messages that could be in an `Any` and are gone, although only an `Any` could have held them.
    pub(super) lost: Vec<MessageDescriptor>,
    /// Messages that could be in an `Any`, and are gone with the fields that had their type.
    pub(super) unused: Vec<MessageDescriptor>,
}

impl Shared {
    pub(super) fn of(old: &Schema, new: &Schema) -> Self {
        let (before, after) = (Reach::of(old.message()), Reach::of(new.message()));
        let is_in_fields = |name: &str| before.names.contains(name) && after.names.contains(name);
        let mut shared = Self {
            fields: Pairs::of(&before, new, is_in_fields),
            ..Self::default()
        };
        if !before.has_any() || !after.has_any() {
            return shared;
        }
        let before = Reach::with_payloads(old.message());
        let after = Reach::with_payloads(new.message());
        shared.payloads = Pairs::of(&before, new, |name| {
            after.names.contains(name) && !is_in_fields(name)
        });
        let pool = new.message().parent_pool();
        let (kept, mut gone): (Vec<_>, Vec<_>) = before
            .messages
            .into_iter()
            .partition(|it| pool.get_message_by_name(it.full_name()).is_some());
        gone.retain(|it| !it.is_map_entry() && !is_library(it));
        let used = Reach::of_all(kept).names;
        (shared.unused, shared.lost) = gone
            .into_iter()
            .partition(|it| used.contains(it.full_name()));
        shared
    }
}

impl Pairs {
    fn of(before: &Reach, new: &Schema, is_wanted: impl Fn(&str) -> bool) -> Self {
        let pool = new.message().parent_pool();
        let message =
            |it: &MessageDescriptor| Some([it.clone(), pool.get_message_by_name(it.full_name())?]);
        let declared =
            |it: &EnumDescriptor| Some([it.clone(), pool.get_enum_by_name(it.full_name())?]);
        let messages = before.messages.iter();
        let enums = before.enums.iter();
        Self {
            messages: messages
                .filter(|it| is_wanted(it.full_name()))
                .filter_map(message)
                .collect(),
            enums: enums
                .filter(|it| is_wanted(it.full_name()))
                .filter_map(declared)
                .collect(),
        }
    }
}
