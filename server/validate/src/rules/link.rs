//! Drops the fields that lead to no rule, so that they cost nothing when a value is checked.

use std::collections::{BTreeMap, BTreeSet};

use super::{Choice, Custom, Field, Item, Message};
use crate::table::Positions;

/// A message with all its fields.
pub(super) struct Draft {
    pub(super) fields: Vec<Field>,
    pub(super) choices: Vec<Choice>,
    pub(super) custom: Vec<Custom>,
}

/// For each message, whether it or a message below it has a rule.
pub(super) fn reach_rules(drafts: &[Draft]) -> Vec<bool> {
    let mut parents = vec![Vec::new(); drafts.len()];
    for (parent, draft) in drafts.iter().enumerate() {
        for child in draft.fields.iter().filter_map(|it| it.item.nested) {
            parents[child].push(parent);
        }
    }
    let mut has_rules = vec![false; drafts.len()];
    let mut pending: Vec<_> = (0..drafts.len())
        .filter(|it| drafts[*it].has_own_rules())
        .collect();
    while let Some(index) = pending.pop() {
        has_rules[index] = true;
        pending.append(&mut parents[index]);
    }
    has_rules
}

pub(super) fn link(drafts: Vec<Draft>, has_rules: &[bool]) -> Vec<Message> {
    // It takes all fields to tell whether a message is the zero value.
    let items = drafts.iter().flat_map(|it| &it.fields).map(|it| &it.item);
    let whole: BTreeSet<_> = items
        .filter(|it| it.skips_zero)
        .filter_map(|it| it.message)
        .collect();
    let drafts = drafts.into_iter().enumerate();
    drafts
        .map(|(index, it)| it.link(has_rules, whole.contains(&index)))
        .collect()
}

impl Draft {
    pub(super) fn has_own_rules(&self) -> bool {
        !self.choices.is_empty()
            || !self.custom.is_empty()
            || self.fields.iter().any(Field::has_own_rules)
    }

    fn link(self, has_rules: &[bool], keeps_all: bool) -> Message {
        let Self {
            mut fields,
            choices,
            custom,
        } = self;
        let mut numbers: BTreeSet<_> = choices.iter().flat_map(|it| &it.numbers).copied().collect();
        let mut oneofs = BTreeSet::new();
        for field in &mut fields {
            field.item.nested.take_if(|it| !has_rules[*it]);
            if keeps_all || field.has_own_rules() || field.item.nested.is_some() {
                numbers.insert(field.number);
            }
            oneofs.extend(field.oneof.filter(|_| numbers.contains(&field.number)));
        }
        // A member of a oneof without rules can replace one with rules.
        fields.retain(|it| {
            numbers.contains(&it.number) || it.oneof.is_some_and(|it| oneofs.contains(&it))
        });
        fields.sort_by_key(|it| it.number);
        fields.shrink_to_fit();
        let slots: BTreeMap<_, _> = oneofs.into_iter().zip(fields.len()..).collect();
        for field in &mut fields {
            field.oneof = field.oneof.map(|it| slots[&it]);
        }
        Message {
            positions: Positions::new(fields.iter().map(|it| it.number).collect()),
            slot_count: fields.len() + slots.len(),
            fields,
            choices,
            custom,
        }
    }
}

impl Field {
    fn has_own_rules(&self) -> bool {
        self.is_required
            || self.item.has_own_rules()
            || self.collection.as_ref().is_some_and(|it| {
                it.is_unique
                    || !it.size.is_empty()
                    || !it.custom.is_empty()
                    || it.key.as_ref().is_some_and(Item::has_own_rules)
            })
    }
}

impl Item {
    fn has_own_rules(&self) -> bool {
        !self.checks.is_empty() || !self.custom.is_empty()
    }
}
