//! Compiles a `.proto` file with its imports into a descriptor set.
//!
//! protox's own `Compiler` follows imports to any depth, and takes quadratic time to keep the places of options and errors.
//! So only its parser is used, and the places stay here.

use std::{
    collections::{BTreeSet, HashMap},
    fmt::Display,
    path::{Path, PathBuf},
    thread,
};

use kelda_schema::{
    editions::{Syntax, distinguish_json_names, has_similar_names},
    wire::{self, Value},
};
use kelda_validate::{VALIDATE_PROTO, VALIDATE_PROTO_PATH};
use miette::Diagnostic;
use prost_types::{FileDescriptorProto, SourceCodeInfo};
use protox::{
    file::{File, FileResolver as _, GoogleFileResolver},
    prost_reflect::{DescriptorError, DescriptorPool},
};

use super::{
    Descriptors, mend, misplaced, overridden, qualify, ranges, read, roots::Roots, text::Text,
};
use crate::failure::Failure;

pub(super) const FILE_BYTES_MAX: usize = 2 << 20;
pub(super) const IMPORTED_BYTES_MAX: usize = 8 << 20;
pub(super) const IMPORTS_MAX: usize = 1000;
pub(super) const IMPORT_DEPTH_MAX: usize = 100;
/// Unless it is optimised, the lexer recurses for each character of a string that is not ASCII.
const STACK_BYTES: usize = 128 << 20;
/// Number of the field `dependency` in `FileDescriptorProto`.
const DEPENDENCY: i32 = 3;
/// Number of the field `file` in `FileDescriptorSet`.
const FILE: u32 = 1;

struct Compiler {
    roots: Roots,
    pool: DescriptorPool,
    /// The compiled files with their true syntax. The pool has some of them as proto2.
    set: Vec<u8>,
    /// The files that wait for an import, the main one first.
    importing: Vec<String>,
    /// The files that each file passes on with `import public`.
    exports: HashMap<String, BTreeSet<String>>,
    imported: Vec<PathBuf>,
    imported_bytes: usize,
    /// Of all files so far.
    statements: usize,
}

struct Parsed<'a> {
    text: Text<'a>,
    descriptor: FileDescriptorProto,
    places: SourceCodeInfo,
}

pub(in crate::commands::schema) fn compile<'a>(
    path: &'a Path,
    includes: &[PathBuf],
) -> Result<Descriptors<'a>, Failure> {
    if let Some(missing) = includes.iter().find(|it| !it.is_dir()) {
        let message = format!("the import root {} is no directory", missing.display());
        return Err(Failure::usage(message));
    }
    // As for protoc, the name may be relative to an import root.
    let mut included = includes.iter().map(|it| it.join(path));
    let included = included.find(|it| !path.exists() && it.exists());
    let file = included.as_deref().unwrap_or(path);
    let work = || -> Result<Descriptors<'a>, Failure> {
        let parsed = Parsed::new(file, &read(file, FILE_BYTES_MAX)?, 0)?;
        let roots = Roots::new(file, parsed.descriptor.package(), includes);
        let name = roots.main_name.clone();
        let mut compiler = Compiler {
            roots,
            pool: DescriptorPool::new(),
            set: Vec::new(),
            importing: Vec::new(),
            exports: HashMap::new(),
            imported: Vec::new(),
            imported_bytes: 0,
            statements: parsed.text.statements,
        };
        compiler.add(&name, &parsed)?;
        Ok(Descriptors {
            path,
            set: compiler.set,
            file: file.canonicalize().ok(),
            imported: Vec::from_iter(compiler.imported.iter().flat_map(|it| it.canonicalize())),
        })
    };
    thread::scope(|scope| {
        let thread = thread::Builder::new().stack_size(STACK_BYTES);
        thread.spawn_scoped(scope, work)?.join().map_err(|_| {
            Failure::failed(format!(
                "the compiler crashed on {}: compile it with buf or protoc, and use --descriptor-set",
                file.display()
            ))
        })?
    })
}

impl Compiler {
    fn add(&mut self, name: &str, parsed: &Parsed<'_>) -> Result<(), Failure> {
        self.importing.push(name.to_owned());
        for (index, import) in (0..).zip(&parsed.descriptor.dependency) {
            self.import(import, &|cause| {
                parsed.error(&[DEPENDENCY, index], format!("import {import:?} {cause}"))
            })?;
        }
        self.importing.pop();
        ranges::check(&parsed.descriptor).map_err(|(path, cause)| parsed.error(&path, cause))?;
        let mut descriptor = FileDescriptorProto {
            name: Some(name.to_owned()),
            ..parsed.descriptor.clone()
        };
        self.flatten_imports(&mut descriptor);
        qualify::file(&mut descriptor, &self.pool);
        qualify::past(&self.only_for_options(parsed), &mut descriptor, &self.pool)
            .map_err(|cause| parsed.error(&[], cause))?;
        let withheld = withhold_syntax(&mut descriptor, parsed.text.edition);
        let added = self.pool.add_file_descriptor_proto(descriptor);
        added
            .map_err(|error| parsed.error(error.path().unwrap_or_default(), self.cause(&error)))?;
        let compiled = self.pool.get_file_by_name(name).expect("it was added");
        misplaced::check(&compiled, parsed.text.edition.is_some())
            .map_err(|(path, cause)| parsed.error(&path, cause))?;
        let mut file = compiled.encode_to_vec();
        if let Some(syntax) = withheld {
            syntax.put(&mut file);
        }
        wire::put(&mut self.set, FILE, Value::Bytes(&file));
        match overridden::find(&parsed.descriptor, &compiled) {
            Some(path) => Err(parsed.error(
                &path,
                "this rule and a later one of its field exclude each other: keep one of them",
            )),
            None => Ok(()),
        }
    }

    /// The files that `parsed` sees through `import option` alone.
    fn only_for_options(&self, parsed: &Parsed<'_>) -> BTreeSet<&str> {
        let seen_through = |is_for_options: bool| -> BTreeSet<&str> {
            let imports = parsed.descriptor.dependency.iter();
            imports
                .filter(|it| parsed.text.option_imports.contains(it) == is_for_options)
                .filter_map(|it| self.exports.get_key_value(it))
                .flat_map(|(name, exports)| exports.iter().chain([name]))
                .map(String::as_str)
                .collect()
        };
        &seen_through(true) - &seen_through(false)
    }

    /// The built-in descriptor.proto is older than that of protoc, so an option that it lacks need not be a mistake.
    fn cause(&self, error: &DescriptorError) -> String {
        let cause = explain(error);
        if !cause.starts_with("option field") && !cause.contains("'google.protobuf.") {
            return cause;
        }
        let compiled = self.exports.keys();
        let command = self
            .roots
            .protoc_command(compiled.chain(&self.importing).map(String::as_str));
        format!(
            "{cause}; if protoc accepts the file, run `{command}` and use --descriptor-set schema.binpb"
        )
    }

    /// Makes plain imports of the files that `import public` passes on, in the order that the broker gives them. `prost-reflect`
    /// follows only one such step, and takes exponential time where they meet.
    fn flatten_imports(&mut self, file: &mut FileDescriptorProto) {
        let public = std::mem::take(&mut file.public_dependency).into_iter();
        let public = BTreeSet::from_iter(public.map(|it| &file.dependency[it as usize]));
        let direct = BTreeSet::from_iter(&file.dependency);
        let passed_on = direct.iter().flat_map(|it| &self.exports[*it]);
        let indirect = BTreeSet::from_iter(passed_on.filter(|it| !direct.contains(*it)).cloned());
        let exports = public
            .into_iter()
            .flat_map(|it| self.exports[it].iter().chain([it]));
        let exports = BTreeSet::from_iter(exports.cloned());
        self.exports.insert(file.name().to_owned(), exports);
        file.dependency.extend(indirect);
    }

    fn import(&mut self, name: &str, refuse: &dyn Fn(&str) -> Failure) -> Result<(), Failure> {
        if self.pool.get_file_by_name(name).is_some() {
            return Ok(());
        }
        self.check_import(name).map_err(|cause| refuse(&cause))?;
        // A copy on the disk may be newer than the parser.
        if let Ok(file) = GoogleFileResolver::new().open_file(name) {
            let parsed = Parsed::of(Text::new(Path::new(name), b"", 0)?, file);
            return self.add(name, &parsed);
        }
        let (saved, path) = match self.roots.find(name) {
            Some(path) => (read(&path, FILE_BYTES_MAX)?, path),
            None if name == VALIDATE_PROTO_PATH => (VALIDATE_PROTO.into(), name.into()),
            None => {
                return Err(refuse(
                    "is not found: name its root directory with -I; for dependencies of buf, pipe buf build -o - into --descriptor-set -",
                ));
            }
        };
        self.imported.push(path.clone());
        self.imported_bytes += saved.len();
        if self.imported.len() > IMPORTS_MAX || self.imported_bytes > IMPORTED_BYTES_MAX {
            return Err(refuse(&format!(
                "exceeds the limit of {IMPORTS_MAX} imported files with {IMPORTED_BYTES_MAX} bytes in all"
            )));
        }
        let parsed = Parsed::new(&path, &saved, self.statements)?;
        self.statements = parsed.text.statements;
        self.add(name, &parsed)
    }

    fn check_import(&self, name: &str) -> Result<(), String> {
        if let Some(first) = self.importing.iter().position(|it| it == name) {
            let cycle = self.importing[first..].join(" -> ");
            return Err(format!("makes a cycle: {cycle} -> {name}"));
        }
        if self.importing.len() > IMPORT_DEPTH_MAX {
            return Err(format!("is more than {IMPORT_DEPTH_MAX} imports deep"));
        }
        Ok(())
    }
}

impl<'a> Parsed<'a> {
    fn new(path: &'a Path, saved: &[u8], statements_before: usize) -> Result<Self, Failure> {
        let text = Text::new(path, saved, statements_before)?;
        let file = File::from_source("", &text.content).map_err(|error| {
            let label = error.labels().into_iter().flatten().last();
            let offset = label.map_or(text.content.trim_end().len(), |it| it.offset());
            text.error(offset, explain(&error))
        })?;
        // prost-reflect panics if these types differ from the true ones.
        let declared = file.file_descriptor_proto();
        let mut messages = declared.message_type.iter();
        if declared.package() == "google.protobuf"
            && messages.any(|it| it.name().ends_with("Options"))
        {
            return Err(text.error(0, "the options of google.protobuf are built in: import \"google/protobuf/descriptor.proto\""));
        }
        Ok(Self::of(text, file))
    }

    fn of(text: Text<'a>, file: File) -> Self {
        let mut descriptor = FileDescriptorProto::from(file);
        let places = descriptor.source_code_info.take().unwrap_or_default();
        mend::file(&mut descriptor);
        Self {
            text,
            descriptor,
            places,
        }
    }

    /// A failure at the element with this path, or at the nearest one around it that stands in the text.
    fn error(&self, path: &[i32], cause: impl Display) -> Failure {
        let places = self.places.location.iter();
        let around = places.filter(|it| path.starts_with(&it.path));
        let offset = match around.max_by_key(|it| it.path.len()).map(|it| &it.span[..]) {
            Some(&[line, column, ..]) => self.text.line_start(line as usize) + column as usize,
            _ => 0,
        };
        self.text.error(offset, cause)
    }
}

/// Makes a file acceptable to the pool. Returns its syntax if the pool must take it for proto2.
fn withhold_syntax(file: &mut FileDescriptorProto, edition: Option<Syntax>) -> Option<Syntax> {
    if file.syntax() != "proto3" {
        distinguish_json_names(file, edition.unwrap_or(Syntax::Proto2));
        return edition;
    }
    has_similar_names(file).then(|| {
        file.syntax = None;
        Syntax::Proto3
    })
}

fn explain(error: &impl Diagnostic) -> String {
    let cause = error.source().map(ToString::to_string);
    let help = error.help().map(|it| it.to_string());
    // The parser calls this mistake an invalid group name.
    if help
        .as_ref()
        .is_some_and(|it| it.starts_with("imports may not"))
    {
        return "an import must be a path below an import root, with / and without . or .."
            .to_owned();
    }
    let parts = [Some(error.to_string()), cause, help].into_iter().flatten();
    // They quote the file.
    Vec::from_iter(parts.map(|it| format!("{it:.500}"))).join(": ")
}
