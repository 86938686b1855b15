//! Reads the rules of a schema from its encoded options.
//!
//! Rules are read by number, so they mean the same with any copy of `validate.proto`. Reading a rule removes it, and a rule that is
//! left at the end counts as unenforced. So no rule is ever ignored in silence.

use std::{cell::RefCell, collections::BTreeMap, fmt::Display, ops::RangeBounds};

use kelda_cel::Compiler;
use kelda_schema::wire::{self, Value, WireType};

use super::scalar::Raw;
use crate::error::{RuleError, clip};

const UNENFORCED_MAX: usize = 10_000;

/// Only a limit fails the compilation.
pub(super) type Compiled<T = ()> = Result<T, RuleError>;

/// The rules that were left out so far.
pub(super) type Unenforced = RefCell<Vec<RuleError>>;

/// The unread fields of one message of rules.
pub(super) struct Declared<'a> {
    pub(super) unenforced: &'a Unenforced,
    place: &'a str,
    /// The start of the ids of its rules, such as `string`.
    pub(super) name: &'static str,
    fields: BTreeMap<u32, Vec<Value<'a>>>,
}

impl<'a> Declared<'a> {
    /// An encoded message that belongs to the `field`, `oneof` or `message` whose full name is `place`.
    pub(super) fn of(
        unenforced: &'a Unenforced,
        place: &'a str,
        name: &'static str,
        message: &'a [u8],
    ) -> Compiled<Self> {
        let none = Self {
            unenforced,
            place,
            name,
            fields: BTreeMap::new(),
        };
        none.parse(name, &[Raw::of_bytes(message)])
    }

    /// Merges the parts of a message.
    pub(super) fn parse(&self, name: &'static str, parts: &[Raw<'a>]) -> Compiled<Self> {
        let mut fields = BTreeMap::<_, Vec<_>>::new();
        for field in parts.iter().flat_map(|it| wire::fields(it.bytes)) {
            let Ok(field) = field else {
                self.skip_as(name, "the option is no message of rules")?;
                fields.clear();
                break;
            };
            fields.entry(field.number).or_default().push(field.value);
        }
        Ok(Self {
            unenforced: self.unenforced,
            place: self.place,
            name,
            fields,
        })
    }

    pub(super) fn has(&self, number: u32) -> bool {
        self.fields.contains_key(&number)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.fields.is_empty()
    }

    /// The numbers of the unread fields.
    pub(super) fn numbers(&self, range: impl RangeBounds<u32>) -> impl Iterator<Item = u32> {
        self.fields.range(range).map(|(number, _)| *number)
    }

    /// The unread fields in this range as a message. They stay unread.
    pub(super) fn encode(&self, range: impl RangeBounds<u32>) -> Vec<u8> {
        let mut message = Vec::new();
        for (number, values) in self.fields.range(range) {
            for value in values {
                wire::put(&mut message, *number, *value);
            }
        }
        message
    }

    /// Counts a field as read.
    pub(super) fn remove(&mut self, number: u32) {
        self.fields.remove(&number);
    }

    /// Drops all rules, because the schema turns them off.
    pub(super) fn clear(&mut self) {
        self.fields.clear();
    }

    pub(super) fn list(&mut self, number: u32, wire_type: WireType) -> Compiled<Vec<Raw<'a>>> {
        let mut list = Vec::new();
        for value in self.fields.remove(&number).unwrap_or_default() {
            let is_read = match value {
                _ if value.wire_type() == wire_type => {
                    list.push(value.into());
                    true
                }
                Value::Bytes(payload) => wire::packed(payload, wire_type)
                    .try_for_each(|it| it.map(|it| list.push(it.into())))
                    .is_ok(),
                _ => false,
            };
            if !is_read {
                self.skip(format!("option {number} has the wrong type"))?;
                return Ok(Vec::new());
            }
        }
        Ok(list)
    }

    pub(super) fn one(&mut self, number: u32, wire_type: WireType) -> Compiled<Option<Raw<'a>>> {
        let mut list = self.list(number, wire_type)?;
        if list.len() > 1 {
            self.skip(format!("option {number} is set more than once"))?;
            return Ok(None);
        }
        Ok(list.pop())
    }

    pub(super) fn integer(&mut self, number: u32) -> Compiled<Option<u64>> {
        Ok(self.one(number, WireType::Varint)?.map(|it| it.bits))
    }

    pub(super) fn flag(&mut self, number: u32) -> Compiled<bool> {
        Ok(self.integer(number)?.is_some_and(|it| it != 0))
    }

    pub(super) fn texts(&mut self, number: u32) -> Compiled<Vec<&'a str>> {
        let list = self.list(number, WireType::Bytes)?;
        let texts: Result<_, _> = list.iter().map(|it| str::from_utf8(it.bytes)).collect();
        texts.or_else(|error| self.skip(error).map(|()| Vec::new()))
    }

    pub(super) fn text(&mut self, number: u32) -> Compiled<Option<&'a str>> {
        Ok(self.texts(number)?.pop())
    }

    /// A nested message, which is empty if it is absent.
    pub(super) fn child(&mut self, number: u32, name: &'static str) -> Compiled<Self> {
        let parts = self.list(number, WireType::Bytes)?;
        self.parse(name, &parts)
    }

    /// Leaves out the rules that nobody has read.
    pub(super) fn finish(self) -> Compiled {
        self.numbers(..).try_for_each(|number| {
            self.skip(format!(
                "option {number} is unknown, or another one excludes it"
            ))
        })
    }

    /// Drops all rules if an option is not `known`, since that may be one that turns the others off. Returns whether it did.
    pub(super) fn clear_unless(&mut self, known: impl Fn(u32) -> bool) -> Compiled<bool> {
        let Some(number) = self.numbers(..).find(|it| !known(*it)) else {
            return Ok(false);
        };
        self.clear();
        self.skip(format!(
            "option {number} is unknown and may turn rules off, so no rule here is checked"
        ))?;
        Ok(true)
    }

    /// The number of unenforced rules in the whole schema so far.
    pub(super) fn skipped(&self) -> usize {
        self.unenforced.borrow().len()
    }

    /// Leaves a rule unenforced, for this cause.
    pub(super) fn skip(&self, cause: impl Display) -> Compiled {
        self.skip_as(self.name, cause)
    }

    pub(super) fn skip_as(&self, rule: &str, cause: impl Display) -> Compiled {
        if self.skipped() == UNENFORCED_MAX {
            let cause = format!("more than {UNENFORCED_MAX} rules cannot be enforced: remove some");
            return Err(self.error(rule, cause));
        }
        self.unenforced.borrow_mut().push(self.error(rule, cause));
        Ok(())
    }

    /// For a pattern or an expression that `cel` has refused. Beyond its budget all further ones would fail too.
    pub(super) fn skip_refused(&self, cel: &Compiler, rule: &str, cause: impl Display) -> Compiled {
        if cel.is_exhausted() {
            return Err(self.error(rule, cause));
        }
        self.skip_as(rule, cause)
    }

    fn error(&self, rule: &str, cause: impl Display) -> RuleError {
        RuleError {
            place: clip(self.place),
            rule: clip(rule),
            message: clip(&cause.to_string()),
        }
    }
}
