//! Finds the files of a descriptor set, and the root among their messages, without decoding them.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};

use super::{RULES_FILE, short_name};
use crate::SchemaError;
use crate::error::{at_most, excerpt};
use crate::limits::{INPUT_DECLARATIONS_MAX, NESTING_MAX};
use crate::reach::{join, split};
use crate::wire::{self, Field, Value};

const CANDIDATES_MAX: usize = 8;
/// Packages that come along as imports, and are seldom meant.
const LIBRARIES: [&str; 2] = ["google.", "buf.validate."];

// Numbers of fields in descriptor.proto.
pub(super) const SET_FILE: u32 = 1;
const NAME: u32 = 1;
const FILE_PACKAGE: u32 = 2;
const FILE_MESSAGE: u32 = 4;
const FILE_EXTENSION: u32 = 7;
const MESSAGE_NESTED: u32 = 3;
const MESSAGE_EXTENSION: u32 = 6;
const FIELD_EXTENDEE: u32 = 2;

#[derive(Default)]
pub(super) struct Index<'a> {
    /// The copies of each file: sets that were concatenated repeat their imports.
    pub(super) files: HashMap<&'a str, Vec<&'a [u8]>>,
    /// For the full name of a message, the files that extend it.
    pub(super) extenders: HashMap<&'a str, BTreeSet<&'a str>>,
    /// The files that have a message, apart from those that only describe schemas and their rules.
    pub(super) supplied: BTreeSet<&'a str>,
    pub(super) root_file: Option<&'a str>,
    root: &'a str,
    /// Compilers put imports first, so a later file is likelier.
    candidates: BTreeSet<(Likeness, Reverse<usize>, String)>,
    declarations: usize,
}

/// How close a message is to the name that was asked for, closest first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Likeness {
    SameName,
    SameStart,
    Other,
}

impl<'a> Index<'a> {
    pub(super) fn read(input: &'a [u8], root: &'a str) -> Result<Self, SchemaError> {
        let mut index = Self {
            root,
            ..Self::default()
        };
        for field in wire::fields(input) {
            if let Field {
                number: SET_FILE,
                value: Value::Bytes(file),
            } = field?
            {
                let name = name_in(file, NAME)?;
                index.count()?;
                index.files.entry(name).or_default().push(file);
                index.scope(name, name_in(file, FILE_PACKAGE)?, file, 0)?;
            }
        }
        if index.files.is_empty() {
            return Err(SchemaError::malformed("it has no files"));
        }
        Ok(index)
    }

    pub(super) fn not_found(&self) -> SchemaError {
        let names = self.candidates.iter().map(|(_, _, name)| name.clone());
        SchemaError::MessageNotFound {
            name: excerpt(self.root),
            candidates: names.collect(),
        }
    }

    /// Reads a file, at depth 0, or a message.
    fn scope(
        &mut self,
        file: &'a str,
        scope: &str,
        bytes: &'a [u8],
        depth: usize,
    ) -> Result<(), SchemaError> {
        at_most(depth, NESTING_MAX, "levels of nested declarations")?;
        for field in wire::fields(bytes) {
            let Field {
                number,
                value: Value::Bytes(child),
            } = field?
            else {
                continue;
            };
            match (depth, number) {
                (0, FILE_MESSAGE) | (1.., MESSAGE_NESTED) => {
                    self.count()?;
                    let name = join(scope, name_in(child, NAME)?);
                    short_name(&name)?;
                    self.scope(file, &name, child, depth + 1)?;
                    self.message(file, name, depth)?;
                }
                (0, FILE_EXTENSION) | (1.., MESSAGE_EXTENSION) => {
                    self.count()?;
                    let extendee = name_in(child, FIELD_EXTENDEE)?.trim_start_matches('.');
                    self.extenders.entry(extendee).or_default().insert(file);
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn message(&mut self, file: &'a str, name: String, depth: usize) -> Result<(), SchemaError> {
        if file != RULES_FILE && !file.starts_with("google/protobuf/") {
            self.supplied.insert(file);
        }
        if name == self.root {
            return match self.root_file.replace(file) {
                Some(other) if other != file => Err(SchemaError::invalid(
                    &name,
                    &format!("both {other} and {file} declare it"),
                )),
                _ => Ok(()),
            };
        }
        let (short, wanted) = (split(&name).1, split(self.root).1);
        let likeness = if short.eq_ignore_ascii_case(wanted) {
            Likeness::SameName
        } else if depth > 0 || LIBRARIES.iter().any(|package| name.starts_with(package)) {
            return Ok(());
        } else if wanted
            .get(..3)
            .is_some_and(|start| short.starts_with(start))
        {
            Likeness::SameStart
        } else {
            Likeness::Other
        };
        self.candidates
            .insert((likeness, Reverse(self.files.len()), name));
        if self.candidates.len() > CANDIDATES_MAX {
            self.candidates.pop_last();
        }
        Ok(())
    }

    fn count(&mut self) -> Result<(), SchemaError> {
        self.declarations += 1;
        at_most(
            self.declarations,
            INPUT_DECLARATIONS_MAX,
            "files, messages and extensions in its descriptor set",
        )
    }
}

/// The string field `number` of a descriptor.
fn name_in(descriptor: &[u8], number: u32) -> Result<&str, SchemaError> {
    let mut name: &[u8] = &[];
    for field in wire::fields(descriptor) {
        let field = field?;
        if field.number == number
            && let Value::Bytes(bytes) = field.value
        {
            name = bytes;
        }
    }
    let name = str::from_utf8(name).map_err(|_| SchemaError::malformed("a name is not UTF-8"))?;
    short_name(name)?;
    Ok(name)
}
