//! Documents that are made from the contract, and the files that documents name.

use std::{
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
};

use kelda_proto::{DESCRIPTORS, v1::ErrorReason};
use prost::Message as _;
use prost_types::FileDescriptorSet;
use support::root;
use tonic::Code;

const HEAD: &str = "# Errors

Every error of a broker has a gRPC code and a `google.rpc.ErrorInfo` with domain `kelda` and one of these reasons. Match on
reasons, never on messages. The table is made from `proto/kelda/v1/errors.proto`.

Either all reasons of one gRPC code can be retried or none, so that the retries of gRPC libraries can go by the code:
see [clients.md](clients.md).

| reason | gRPC code | retry | what happened | what to do | metadata |
|---|---|---|---|---|---|
";

/// What the contract says above each value of an enum, on one line, with its number, in the order of the file.
fn comments(file: &str) -> Vec<(i32, String)> {
    // The first enum of the file, and its values: see descriptor.proto.
    const VALUES: [i32; 3] = [5, 0, 2];
    let set = FileDescriptorSet::decode(DESCRIPTORS).expect("descriptors");
    let file = set.file.into_iter().find(|it| it.name() == file);
    let file = file.expect("it is of the contract");
    let source = file.source_code_info.expect("comments");
    let of_values = source.location.iter().filter_map(|location| {
        let [value] = location.path.strip_prefix(&VALUES[..])? else {
            return None;
        };
        let words: Vec<_> = location.leading_comments().split_whitespace().collect();
        Some((*value, words.join(" ")))
    });
    let mut comments: Vec<_> = of_values.collect();
    comments.sort_unstable();
    let numbers = file.enum_type[0].value.iter().map(|it| it.number());
    let texts = comments.into_iter().map(|(_, text)| text);
    numbers.zip(texts).collect()
}

/// A code as gRPC writes it: `INVALID_ARGUMENT`.
fn code(code: Code) -> String {
    let mut name = String::new();
    for letter in format!("{code:?}").chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

#[test]
fn the_table_of_errors_is_that_of_the_contract() {
    let mut text = HEAD.to_owned();
    for (number, comment) in comments("kelda/v1/errors.proto").into_iter().skip(1) {
        let reason = ErrorReason::try_from(number).expect("it is of the enum");
        let meaning = reason.meaning();
        let metadata: Vec<_> = meaning
            .metadata
            .iter()
            .map(|key| format!("`{key}`"))
            .collect();
        writeln!(
            text,
            "| {} | {} | {} | {comment} | {} | {} |",
            reason.name(),
            code(meaning.code),
            if meaning.retryable { "yes" } else { "no" },
            meaning.advice,
            metadata.join(", "),
        )
        .expect("a string");
    }
    let path = &root().join("docs/reference/errors.md");
    let written = fs::read_to_string(path).unwrap_or_default();
    if written != text {
        fs::write(path, &text).expect("the docs can be written");
        panic!(
            "docs/reference/errors.md did not fit the contract and was written anew: look at it and commit it"
        );
    }
}

/// Endings of names that are those of a file here, and not of a type, a host or a file of a user.
const ENDINGS: [&str; 8] = ["binpb", "json", "md", "proto", "rs", "sh", "toml", "txt"];

/// Where the paths of documents begin: in the repository, or in the rooms of the broker.
const ROOTS: [&str; 2] = ["", "server/src"];

/// The documents for readers of today. Decisions tell of files as they were.
fn documents() -> Vec<PathBuf> {
    let docs = fs::read_dir(root().join("docs")).expect("there are docs");
    let docs = docs.map(|entry| entry.expect("it can be read").path());
    let pages = docs.filter(|path| path.extension().is_some_and(|it| it == "md"));
    let top = ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md"];
    top.map(|name| root().join(name))
        .into_iter()
        .chain(pages)
        .collect()
}

/// Whether code in a sentence is the path of a file or directory of this repository.
fn is_path(code: &str) -> bool {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "_-./".contains(letter);
    let ending = Path::new(code).extension().and_then(|it| it.to_str());
    let in_a_room = |room: &str| {
        ROOTS
            .iter()
            .any(|base| root().join(base).join(room).is_dir())
    };
    code.starts_with(|first: char| first.is_ascii_alphanumeric())
        && code.chars().all(is_plain)
        && (code.ends_with('/')
            || ending.is_some_and(|ending| ENDINGS.contains(&ending))
            || code
                .split_once('/')
                .is_some_and(|(room, _)| in_a_room(room)))
}

/// The file that a path means. One that follows another may begin in any directory of that one: `a/b.rs`, `c.rs`.
fn find(path: &str, previous: &Path) -> Option<PathBuf> {
    let roots = ROOTS.into_iter().map(|base| root().join(base));
    let mut files = roots
        .chain(previous.ancestors().map(Path::to_owned))
        .map(|root| root.join(path));
    files.find(|file| file.exists())
}

/// Paths in a paragraph that lead nowhere.
fn missing<'p>(paragraph: &'p str, document: &Path, previous: &mut PathBuf) -> Vec<&'p str> {
    let mut missing = Vec::new();
    // Every second piece is code.
    let code = paragraph.split('`').skip(1).step_by(2);
    for path in code.filter(|code| is_path(code)) {
        match find(path, previous) {
            Some(file) => *previous = file,
            None => missing.push(path),
        }
    }
    let links = paragraph.split("](").skip(1);
    let targets = links.filter_map(|link| link.split([')', '#']).next());
    // The rest are pages of others, and parts of this document.
    let files = targets.filter(|target| !target.is_empty() && !target.contains("://"));
    let directory = document.parent().expect("it is a file");
    missing.extend(files.filter(|file| !directory.join(file).exists()));
    missing
}

#[test]
fn every_file_that_a_document_names_exists() {
    let mut all_missing = Vec::new();
    for document in documents() {
        let text = fs::read_to_string(&document).expect("it can be read");
        let mut previous = PathBuf::new();
        // Every second piece is a block of code.
        let prose = text.split("```").step_by(2);
        for paragraph in prose.flat_map(|piece| piece.split("\n\n")) {
            for path in missing(paragraph, &document, &mut previous) {
                all_missing.push(format!("{}: {path}", document.display()));
            }
        }
    }
    assert!(all_missing.is_empty(), "{all_missing:#?}");
}
