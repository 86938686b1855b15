//! Reads a schema from the user's files: `.proto` text, which `compile` turns into descriptors, or a descriptor set.

mod compile;
mod mend;
mod misplaced;
mod overridden;
mod parts;
mod qualify;
mod ranges;
mod rewrite;
mod roots;
#[cfg(test)]
mod tests;
mod text;

use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

use clap::Args;
use kelda_proto::{
    batch::{self, decompress},
    v1::Compression,
};
use kelda_schema::{Schema, SchemaError, limits::INPUT_BYTES_MAX};

pub(super) use self::compile::compile;
use crate::failure::Failure;

/// The options that name a schema in files.
#[derive(Debug, Default, Args)]
pub(crate) struct Source {
    /// The .proto file that declares or imports the message type; needs no protoc; - is standard input
    ///
    /// Repeat it for further files with the types that an Any holds.
    #[arg(long, value_name = "FILE", group = "schema")]
    proto: Vec<PathBuf>,
    /// Search this directory for imports first; may be repeated
    ///
    /// After these come the directory that has the path of the file's package, the modules of buf.yaml, the directories around the
    /// file, and the current one. google/protobuf and buf/validate are built in.
    #[arg(long = "include", short = 'I', value_name = "DIR")]
    #[arg(requires = "proto", conflicts_with = "descriptor_set")]
    includes: Vec<PathBuf>,
    /// Instead of --proto: the output of buf build -o, or of protoc --include_imports -o; - is standard input
    #[arg(long, value_name = "FILE", group = "schema")]
    descriptor_set: Option<PathBuf>,
    /// Full name of the values' message type, such as shop.v1.Order; a topic that has a schema knows it
    #[arg(long, value_name = "NAME", requires = "schema")]
    message: Option<String>,
    /// Accept rules that the broker cannot check, and list them; the other rules are still enforced
    #[arg(long)]
    pub(super) allow_unenforced_rules: bool,
}

/// Compiled files, of which a message type is yet to be chosen.
pub(super) struct Descriptors<'a> {
    path: &'a Path,
    set: Vec<u8>,
    /// Canonical path of a `.proto` file.
    file: Option<PathBuf>,
    /// Canonical paths of its imports, without the built-in ones.
    imported: Vec<PathBuf>,
}

impl Source {
    /// As `--proto` with `--include`.
    pub(crate) fn of_proto(path: PathBuf, includes: Vec<PathBuf>) -> Self {
        Self {
            proto: vec![path],
            includes,
            ..Self::default()
        }
    }

    /// As `--descriptor-set`.
    pub(crate) fn of_descriptor_set(path: PathBuf) -> Self {
        Self {
            descriptor_set: Some(path),
            ..Self::default()
        }
    }

    /// The file that is named, if any.
    pub(super) fn path(&self) -> Option<&Path> {
        let path = self.proto.first().or(self.descriptor_set.as_ref());
        path.map(PathBuf::as_path)
    }

    /// Reads the files, if any are named.
    pub(super) fn descriptors(&self) -> Result<Option<Descriptors<'_>>, Failure> {
        if let Some(path) = &self.descriptor_set {
            return Descriptors::read(path).map(Some);
        }
        let compiled = self.proto.iter().map(|it| compile(it, &self.includes));
        let mut all = compiled.collect::<Result<Vec<_>, _>>()?;
        // An import may give a file another name, which would declare its types twice.
        let imported = Vec::from_iter(all.iter().flat_map(|it| it.imported.clone()));
        all.retain(|it| it.file.as_ref().is_none_or(|file| !imported.contains(file)));
        Ok(all.into_iter().reduce(|mut all, next| {
            all.set.extend(next.set);
            all.imported.extend(next.imported);
            all
        }))
    }

    /// The schema, if files are named. Without `--message`, its type is `known`.
    pub(crate) fn load(&self, known: Option<&str>) -> Result<Option<Schema>, Failure> {
        self.descriptors()?
            .map(|it| self.choose(&it, known))
            .transpose()
    }

    /// Chooses the message type.
    pub(super) fn choose(
        &self,
        descriptors: &Descriptors<'_>,
        known: Option<&str>,
    ) -> Result<Schema, Failure> {
        let schema = descriptors.schema(self.message.as_deref().or(known).unwrap_or_default())?;
        if let Some(warning) = schema.left_out() {
            crate::output::write_stderr(&format!("warning: {warning}"));
        }
        Ok(schema)
    }
}

impl<'a> Descriptors<'a> {
    pub(super) fn read(path: &'a Path) -> Result<Self, Failure> {
        let set = unpack(read(path, INPUT_BYTES_MAX)?).map_err(|it| it.context(path.display()))?;
        let mistake = match set.as_slice() {
            [] => "is empty",
            [b'{', ..] => "is JSON: let buf build write a file that ends with .binpb",
            [0xff, 0xfe, ..] => {
                "is UTF-16, as from > in PowerShell: let the compiler write it with -o"
            }
            _ if is_proto(path) => "is a .proto file: give it with --proto",
            _ => {
                return Ok(Self {
                    path,
                    set,
                    file: None,
                    imported: Vec::new(),
                });
            }
        };
        let message = format!("the descriptor set {} {mistake}", path.display());
        Err(Failure::failed(message))
    }

    pub(super) fn schema(&self, message: &str) -> Result<Schema, Failure> {
        Schema::load(&self.set, message).map_err(|error| match error {
            SchemaError::MessageNotFound { .. } if message.is_empty() => {
                Failure::usage(format!("--message is missing: {error}"))
            }
            _ => self.error(&error),
        })
    }

    /// Refuses an earlier version that has found an import among the files of the `new` one, unless its `includes` ask for that.
    /// Such a file would be compared with itself.
    pub(super) fn check_apart(
        &self,
        new: &Descriptors<'_>,
        includes: &[PathBuf],
    ) -> Result<(), Failure> {
        let roots = Vec::from_iter(includes.iter().flat_map(|it| it.canonicalize()));
        let mut shared = self.imported.iter().filter(|it| new.imported.contains(it));
        match shared.find(|file| !roots.iter().any(|it| file.starts_with(it))) {
            Some(file) if self.file != new.file => Err(self.error(&format!(
                "both versions import {}, so its changes would go unnoticed: check out all earlier files, or name the root of shared ones with --against-include",
                file.display()
            ))),
            _ => Ok(()),
        }
    }

    fn error(&self, cause: &impl ToString) -> Failure {
        Failure::failed(cause.to_string()).context(self.path.display())
    }
}

pub(super) fn is_proto(path: &Path) -> bool {
    path.extension()
        .is_some_and(|it| it.eq_ignore_ascii_case("proto"))
}

/// buf compresses an image whose name ends with .gz or .zst.
fn unpack(saved: Vec<u8>) -> Result<Vec<u8>, Failure> {
    let compression = match saved.as_slice() {
        [0x1f, 0x8b, ..] => Compression::Gzip,
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Compression::Zstd,
        _ => return Ok(saved),
    };
    match decompress(compression, &saved.into(), INPUT_BYTES_MAX) {
        Ok(set) => Ok(set.into()),
        Err(batch::Error::DecompressedTooLarge { limit }) => Err(Failure::failed(format!(
            "it has more than {limit} bytes when it is unpacked"
        ))),
        Err(_) => Err(Failure::failed("it is compressed, and cannot be unpacked")),
    }
}

/// Reads a whole file, or standard input for `-`.
fn read(path: &Path, bytes_max: usize) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let mut take =
        |source: &mut dyn Read| source.take(bytes_max as u64 + 1).read_to_end(&mut bytes);
    let read = match path.to_str() {
        Some("-") => take(&mut io::stdin()),
        _ => File::open(path).and_then(|mut it| take(&mut it)),
    };
    let cause = match read {
        Ok(length) if length <= bytes_max => return Ok(bytes),
        Ok(_) => format!("it has more than {bytes_max} bytes"),
        Err(error) => error.to_string(),
    };
    Err(Failure::failed(format!(
        "cannot read {}: {cause}",
        path.display()
    )))
}
