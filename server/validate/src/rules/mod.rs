//! The rules of a schema, as tables.
//!
//! `declared` reads the options, `compile` and `standard` turn them into the types below, and `walk` applies these to a value.
//! `pgv` rewrites the options of protoc-gen-validate as those of protovalidate first.
//! Rules judge the message that a parser would build: the last value wins, and the parts of a split message merge.

mod check;
mod compile;
mod custom;
mod declared;
mod link;
mod pgv;
mod scalar;
mod standard;
mod walk;

use kelda_schema::wire::WireType;

use self::{check::Check, scalar::Scalar};
use crate::{RuleError, table::Positions};

/// All rules of a schema.
pub(crate) struct RuleSet {
    pub(crate) passes: Vec<Rules>,
    pub(crate) unenforced: Vec<RuleError>,
    pub(crate) is_known_to_0_3: bool,
    /// The memory of patterns, CEL and `unenforced`.
    pub(crate) memory_bytes: usize,
}

#[derive(Debug)]
pub(crate) struct Rules {
    source: Source,
    messages: Vec<Message>,
    pub(crate) is_cheap: bool,
}

/// Where rules come from. Each source has a pass of its own, because its way to turn rules off must not affect the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    /// The label `required` of proto2.
    Labels,
    /// The options of protovalidate.
    Protovalidate,
    /// The options of protoc-gen-validate.
    Pgv,
}

#[derive(Debug)]
struct Message {
    /// Only the fields on which a rule depends.
    fields: Vec<Field>,
    positions: Positions,
    /// One slot for each field, then one for each of their oneofs.
    slot_count: usize,
    choices: Vec<Choice>,
    custom: Vec<Custom>,
}

/// Fields of which at most one may be set.
#[derive(Debug)]
struct Choice {
    /// Absent for the rule `message.oneof`.
    oneof_name: Option<String>,
    numbers: Vec<u32>,
    names: String,
    is_required: bool,
}

#[derive(Debug)]
struct Field {
    number: u32,
    name: String,
    /// The index of its oneof in the descriptor, and after linking the slot of that oneof.
    oneof: Option<usize>,
    has_presence: bool,
    is_required: bool,
    skips_unset: bool,
    /// Its value, each item of a list, or each value of a map.
    item: Item,
    collection: Option<Box<Collection>>,
}

/// Rules for a list or a map as a whole.
#[derive(Debug)]
struct Collection {
    /// Present for a map.
    key: Option<Item>,
    is_unique: bool,
    size: Vec<Check>,
    custom: Vec<Custom>,
}

/// Rules for one value.
#[derive(Debug)]
struct Item {
    wire_type: WireType,
    scalar: Scalar,
    /// The index of its type, if that is a message.
    message: Option<usize>,
    /// The checks apply to field 1 of the value, which is a wrapper or an `Any`.
    is_wrapped: bool,
    skips_zero: bool,
    checks: Vec<Check>,
    custom: Vec<Custom>,
    /// The message whose rules apply, too.
    nested: Option<usize>,
}

/// A rule in CEL.
#[derive(Debug)]
struct Custom {
    id: String,
    message: String,
    rule: kelda_cel::Rule,
}
