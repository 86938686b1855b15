//! Selects the files that the root needs, and writes each after its imports.
//!
//! A file that `import public` passes on becomes a plain import. `prost-reflect` follows only one such step, and takes exponential
//! time where they meet.

use std::collections::{BTreeSet, HashMap};

use prost::Message;
use prost_reflect::DescriptorPool;
use prost_types::FileDescriptorProto;

use super::canonical::{self, Budget, FILE_IMPORT, FILE_PUBLIC_IMPORT};
use super::index::{Index, SET_FILE};
use super::supplied::Files;
use super::{RULES_FILE, RULES_PACKAGE, declarations};
use crate::SchemaError;
use crate::editions::lower;
use crate::error::{at_most, excerpt, require};
use crate::limits::{FILES_MAX, IMPORT_DEPTH_MAX, IMPORTS_MAX};
use crate::wire::{self, Field, Value};

struct Selection<'a> {
    index: &'a Index<'a>,
    well_known: DescriptorPool,
    budget: Budget,
    imports: usize,
    /// The files that each file passes on; `None` until its imports are written.
    exports: HashMap<String, Option<BTreeSet<String>>>,
    /// Files that are needed even if none imports them.
    wanted: BTreeSet<&'a str>,
    set: Vec<u8>,
}

/// The checked descriptor set for a root in `root_file`.
pub(super) fn select<'a>(
    index: &'a Index<'a>,
    root_file: &'a str,
    files: Files,
) -> Result<Vec<u8>, SchemaError> {
    let mut selection = Selection {
        index,
        well_known: DescriptorPool::global(),
        budget: Budget::default(),
        imports: 0,
        exports: HashMap::new(),
        wanted: BTreeSet::from([root_file]),
        set: Vec::new(),
    };
    // They come last, so that a set without others keeps its order, and with that its hash.
    let mut supplied = index.supplied.iter().filter(|_| files == Files::Supplied);
    while let Some(file) = (selection.wanted.pop_first()).or_else(|| supplied.next().copied()) {
        selection.add(file, root_file, 0)?;
    }
    Ok(selection.set)
}

impl Selection<'_> {
    /// Adds a file once, and returns the files that it passes on.
    fn add(
        &mut self,
        name: &str,
        importer: &str,
        depth: usize,
    ) -> Result<BTreeSet<String>, SchemaError> {
        if let Some(exports) = self.exports.get(name) {
            let cycle =
                || SchemaError::invalid(name, &format!("it imports itself through {importer}"));
            return exports.clone().ok_or_else(cycle);
        }
        self.exports.insert(name.to_owned(), None);
        at_most(self.exports.len(), FILES_MAX, "files")?;
        at_most(depth, IMPORT_DEPTH_MAX, "levels of imports")?;
        let bytes = self.read(name, importer)?;
        let file = FileDescriptorProto::decode(bytes.as_slice())
            .map_err(|error| SchemaError::malformed(&error.to_string()))?;
        if self.well_known.get_file_by_name(name).is_none() {
            let extendable = declarations::check(&file, &self.well_known)?;
            // Extensions of protovalidate's messages are rules, and a file that uses a rule imports it.
            for message in extendable
                .iter()
                .filter(|_| file.package() != RULES_PACKAGE)
            {
                let files = self
                    .index
                    .extenders
                    .get(message.as_str())
                    .into_iter()
                    .flatten();
                self.wanted
                    .extend(files.filter(|file| self.well_known.get_file_by_name(file).is_none()));
                at_most(self.wanted.len(), FILES_MAX, "files")?;
            }
        }

        let public = BTreeSet::from_iter(&file.public_dependency);
        let (mut indirect, mut exports) = (BTreeSet::new(), BTreeSet::new());
        for (position, import) in (0..).zip(&file.dependency) {
            let passed_on = self.add(import, name, depth + 1)?;
            self.imports += 1 + passed_on.len();
            at_most(self.imports, IMPORTS_MAX, "imports")?;
            if public.contains(&position) {
                exports.extend(passed_on.iter().chain([import]).cloned());
            }
            indirect.extend(passed_on);
        }
        for import in &file.dependency {
            indirect.remove(import);
        }
        self.write(&bytes, &indirect)?;
        self.exports.insert(name.to_owned(), Some(exports.clone()));
        Ok(exports)
    }

    fn read(&mut self, name: &str, importer: &str) -> Result<Vec<u8>, SchemaError> {
        if let Some(file) = self.well_known.get_file_by_name(name) {
            return self.budget.file(name, &file.encode_to_vec());
        }
        let Some([first, copies @ ..]) = self.index.files.get(name).map(Vec::as_slice) else {
            return Err(SchemaError::MissingImport {
                file: excerpt(importer),
                import: excerpt(name),
            });
        };
        let cause = "the descriptor set has two different files of this name";
        require(canonical::are_same(first, copies)?, name, cause)?;
        // Generated code leaves out the files that only options need. Without protovalidate's, its rules would be lost.
        lower::imports(self.budget.file(name, first)?, |import| {
            import == RULES_FILE || self.index.files.contains_key(import)
        })
    }

    fn write(&mut self, file: &[u8], more_imports: &BTreeSet<String>) -> Result<(), SchemaError> {
        let mut fields: Vec<_> = wire::fields(file).collect::<Result<_, _>>()?;
        fields.retain(|field| field.number != FILE_PUBLIC_IMPORT);
        fields.extend(more_imports.iter().map(|name| Field {
            number: FILE_IMPORT,
            value: Value::Bytes(name.as_bytes()),
        }));
        fields.sort_by_key(|field| field.number);
        let mut out = Vec::new();
        for field in fields {
            wire::put(&mut out, field.number, field.value);
        }
        wire::put(&mut self.set, SET_FILE, Value::Bytes(&out));
        canonical::fits(self.set.len())
    }
}
