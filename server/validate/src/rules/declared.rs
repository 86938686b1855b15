//! Reads the rules of a schema from its encoded options.
//!
//! Rules are read by number, so they mean the same with any copy of `validate.proto`. Reading a rule removes it, and a rule that is
//! left at the end refuses the schema. So no rule is ever ignored.

use std::{collections::BTreeMap, fmt::Display};

use kelda_schema::wire::{self, Value, WireType};

use super::scalar::Raw;
use crate::error::{RuleError, clip};

/// The number of protovalidate's extension in the options of fields, oneofs and messages.
const PROTOVALIDATE: u32 = 1159;
const PROTOC_GEN_VALIDATE: u32 = 1071;
/// Users extend the standard rules from this number on.
const PREDEFINED_MIN: u32 = 1000;

pub(super) type Compiled<T = ()> = Result<T, RuleError>;

/// The unread fields of one message of rules.
pub(super) struct Declared<'a> {
    place: &'a str,
    /// The start of the ids of its rules, such as `string`.
    pub(super) name: &'static str,
    fields: BTreeMap<u32, Vec<Value<'a>>>,
}

impl<'a> Declared<'a> {
    /// The rules in the options of the `field`, `oneof` or `message` whose full name is `place`.
    pub(super) fn of(place: &'a str, name: &'static str, options: &'a [u8]) -> Compiled<Self> {
        let all = Self {
            place,
            name,
            fields: BTreeMap::new(),
        };
        let mut all = all.parse(name, &[Raw::of_bytes(options)])?;
        // On a message, that number only turns rules off.
        if all.has(PROTOC_GEN_VALIDATE) && name != "message" {
            let message = "protoc-gen-validate is not supported: write the rule with buf.validate";
            return Err(all.refuse_as("validate.rules", message));
        }
        all.child(PROTOVALIDATE, name)
    }

    /// Merges the parts of a message.
    pub(super) fn parse(&self, name: &'static str, parts: &[Raw<'a>]) -> Compiled<Self> {
        let mut fields = BTreeMap::<_, Vec<_>>::new();
        for field in parts.iter().flat_map(|it| wire::fields(it.bytes)) {
            let field = field.map_err(|error| self.refuse(error))?;
            fields.entry(field.number).or_default().push(field.value);
        }
        Ok(Self {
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

    /// Drops all rules, because the schema turns them off.
    pub(super) fn clear(&mut self) {
        self.fields.clear();
    }

    pub(super) fn list(&mut self, number: u32, wire_type: WireType) -> Compiled<Vec<Raw<'a>>> {
        let mut list = Vec::new();
        for value in self.fields.remove(&number).unwrap_or_default() {
            match value {
                _ if value.wire_type() == wire_type => list.push(value.into()),
                Value::Bytes(payload) => {
                    for element in wire::packed(payload, wire_type) {
                        list.push(element.map_err(|error| self.refuse(error))?.into());
                    }
                }
                _ => return Err(self.refuse(format!("option {number} has the wrong type"))),
            }
        }
        Ok(list)
    }

    pub(super) fn one(&mut self, number: u32, wire_type: WireType) -> Compiled<Option<Raw<'a>>> {
        let mut list = self.list(number, wire_type)?;
        if list.len() > 1 {
            return Err(self.refuse(format!("option {number} is set more than once")));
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
        texts.map_err(|error| self.refuse(error))
    }

    pub(super) fn text(&mut self, number: u32) -> Compiled<Option<&'a str>> {
        Ok(self.texts(number)?.pop())
    }

    /// A nested message, which is empty if it is absent.
    pub(super) fn child(&mut self, number: u32, name: &'static str) -> Compiled<Self> {
        let parts = self.list(number, WireType::Bytes)?;
        self.parse(name, &parts)
    }

    /// Refuses the rules that nobody has read.
    pub(super) fn finish(self) -> Compiled {
        match self.fields.keys().next() {
            None => Ok(()),
            Some(number @ PREDEFINED_MIN..) => Err(self.refuse(format!(
                "predefined rules are not supported: write extension {number} as a cel rule"
            ))),
            Some(number) => Err(self.refuse(format!(
                "option {number} is unknown: it belongs to another version of protovalidate"
            ))),
        }
    }

    pub(super) fn refuse(&self, message: impl Display) -> RuleError {
        self.refuse_as(self.name, message)
    }

    pub(super) fn refuse_as(&self, rule: &str, message: impl Display) -> RuleError {
        RuleError {
            place: clip(self.place),
            rule: clip(rule),
            message: clip(&message.to_string()),
        }
    }
}
