//! Copies the bytes of a file in canonical form, and counts what they declare.
//!
//! Decoding and encoding with `prost-types` would lose custom options, and would allocate before anything is counted.

use crate::SchemaError;
use crate::error::{at_most, require};
use crate::limits::{
    DECLARATIONS_MAX, LIST_LENGTH_MAX, NESTING_MAX, OPTION_VALUES_MAX, OPTIONS_BYTES_MAX,
    SCHEMA_BYTES_MAX,
};
use crate::wire::{self, Field, Value};

pub(super) const FILE_IMPORT: u32 = 3;
pub(super) const FILE_PUBLIC_IMPORT: u32 = 10;
const FILE_SYNTAX: u32 = 12;
const FILE_FEATURES: u32 = 50;
const UNINTERPRETED_OPTION: u32 = 999;
const FIRST_CUSTOM_OPTION: u32 = 1000;

/// Totals of the files copied so far.
#[derive(Default)]
pub(super) struct Budget {
    bytes: usize,
    declarations: usize,
    extensions: usize,
    option_values: usize,
    /// Of the file that is being copied.
    is_edition: bool,
}

/// The messages of descriptor.proto, and the kinds of their other fields.
#[derive(Clone, Copy, PartialEq)]
enum Part {
    File,
    Message,
    Field,
    Extension,
    Oneof,
    Enum,
    EnumValue,
    Range,
    ReservedName,
    Options,
    Syntax,
    /// The edition of a file, or an import for its options.
    OfEdition,
    Scalar,
}

impl Budget {
    /// The recursion is bounded because the index has checked the nesting of messages.
    pub(super) fn file(&mut self, name: &str, bytes: &[u8]) -> Result<Vec<u8>, SchemaError> {
        self.is_edition = wire::fields(bytes)
            .flatten()
            .any(|it| it.number == FILE_SYNTAX && it.value == Value::Bytes(b"editions"));
        self.copy(name, Part::File, bytes)
    }

    fn copy(&mut self, file: &str, parent: Part, bytes: &[u8]) -> Result<Vec<u8>, SchemaError> {
        let (mut out, mut options_bytes) = (Vec::new(), 0);
        for (part, Field { number, value }) in self.kept(parent, bytes)? {
            match (part, value) {
                (Part::Syntax, Value::Bytes(b"" | b"proto2")) => {}
                (Part::Syntax, Value::Bytes(b"proto3" | b"editions"))
                | (Part::Scalar | Part::ReservedName | Part::OfEdition, _) => {
                    wire::put(&mut out, number, value);
                }
                (Part::Syntax, _) => {
                    return Err(SchemaError::invalid(
                        file,
                        "its syntax is neither proto2 nor proto3 nor an edition",
                    ));
                }
                (Part::Options, Value::Bytes(options)) => {
                    options_bytes += options.len();
                    at_most(
                        options_bytes,
                        OPTIONS_BYTES_MAX,
                        "bytes of options on one declaration",
                    )?;
                    self.count_options(options, 0)?;
                    let kept = kept_options(file, parent, options, self.is_edition)?;
                    if !kept.is_empty() {
                        wire::put(&mut out, number, Value::Bytes(&kept));
                    }
                }
                (_, Value::Bytes(child)) => wire::put(
                    &mut out,
                    number,
                    Value::Bytes(&self.copy(file, part, child)?),
                ),
                _ => return Err(SchemaError::malformed("a declaration is not a message")),
            }
        }
        Ok(out)
    }

    /// The fields to keep, by number: compilers write them in different orders.
    fn kept<'a>(
        &mut self,
        parent: Part,
        bytes: &'a [u8],
    ) -> Result<Vec<(Part, Field<'a>)>, SchemaError> {
        let mut kept = Vec::new();
        for field in wire::fields(bytes) {
            let field = field?;
            let part = parent.child(field.number);
            let Some(part) = part.filter(|it| *it != Part::OfEdition || self.is_edition) else {
                continue;
            };
            if parent == Part::File {
                // At least this much, with tag and length. The exact size is checked at the end.
                self.bytes += match field.value {
                    Value::Bytes(bytes) | Value::Group(bytes) => 2 + bytes.len(),
                    _ => 2,
                };
                fits(self.bytes)?;
            }
            self.declarations += usize::from(!matches!(
                part,
                Part::Scalar | Part::Syntax | Part::OfEdition | Part::Options
            ));
            self.extensions += usize::from(part == Part::Extension);
            at_most(self.declarations, DECLARATIONS_MAX, "declarations")?;
            at_most(self.extensions, LIST_LENGTH_MAX, "extensions")?;
            kept.push((part, field));
        }
        kept.sort_by_key(|(_, field)| field.number);
        Ok(kept)
    }

    /// The types of options are not known yet, so any payload counts as a message for as long as it reads as one.
    fn count_options(&mut self, bytes: &[u8], depth: usize) -> Result<(), SchemaError> {
        for field in wire::fields(bytes).flatten() {
            self.option_values += 1;
            at_most(self.option_values, OPTION_VALUES_MAX, "values in options")?;
            at_most(depth, NESTING_MAX, "levels in the value of an option")?;
            if let Value::Bytes(inner) | Value::Group(inner) = field.value {
                self.count_options(inner, depth + 1)?;
            }
        }
        Ok(())
    }
}

impl Part {
    /// The kind of the field `number`. Source info, services and fields that Kelda does not know have none.
    fn child(self, number: u32) -> Option<Self> {
        Some(match (self, number) {
            (Self::File, 4) | (Self::Message, 3) => Self::Message,
            (Self::File, 5) | (Self::Message, 4) => Self::Enum,
            (Self::File, 7) | (Self::Message, 6) => Self::Extension,
            (Self::File, FILE_SYNTAX) => Self::Syntax,
            (Self::File, 14 | 15) => Self::OfEdition,
            (Self::Message, 2) => Self::Field,
            (Self::Message, 8) => Self::Oneof,
            (Self::Message, 5 | 9) | (Self::Enum, 4) => Self::Range,
            (Self::Message, 10) | (Self::Enum, 5) => Self::ReservedName,
            (Self::Enum, 2) => Self::EnumValue,
            (Self::File | Self::Field | Self::Extension, 8)
            | (Self::Message, 7)
            | (Self::Oneof, 2)
            | (Self::Enum | Self::EnumValue | Self::Range, 3) => Self::Options,
            (_, 1 | 2)
            | (Self::File, FILE_IMPORT | FILE_PUBLIC_IMPORT)
            | (Self::Field | Self::Extension, 3..=7 | 9 | 10 | 17) => Self::Scalar,
            _ => return None,
        })
    }
}

/// Apart from its features, the standard options of a file only steer code generators, and buf sets others for each language.
fn kept_options(
    file: &str,
    parent: Part,
    options: &[u8],
    is_edition: bool,
) -> Result<Vec<u8>, SchemaError> {
    let mut kept = Vec::new();
    for option in wire::fields(options) {
        let Field { number, value } = option?;
        let cause = "it has uninterpreted options; compile it with buf or protoc";
        require(number != UNINTERPRETED_OPTION, file, cause)?;
        let is_features = is_edition && number == FILE_FEATURES;
        if parent != Part::File || number >= FIRST_CUSTOM_OPTION || is_features {
            wire::put(&mut kept, number, value);
        }
    }
    Ok(kept)
}

/// Whether the copies of a file differ from it only in parts that are dropped.
pub(super) fn are_same(file: &[u8], copies: &[&[u8]]) -> Result<bool, SchemaError> {
    let kept = Budget::default().kept(Part::File, file)?;
    for copy in copies {
        if Budget::default().kept(Part::File, copy)? != kept {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(super) fn fits(bytes: usize) -> Result<(), SchemaError> {
    at_most(
        bytes,
        SCHEMA_BYTES_MAX,
        "bytes in the message's file and its imports",
    )
}
