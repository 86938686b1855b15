//! The table of errors, which is made from the contract.

use std::{fmt::Write as _, fs};

use kelda_proto::{DESCRIPTORS, v1::ErrorReason};
use prost::Message as _;
use prost_types::FileDescriptorSet;
use support::root;
use tonic::Code;

const HEAD: &str = "# Errors

Every error of a broker has a gRPC code and a `google.rpc.ErrorInfo` with domain `kelda` and one of these reasons. Match on
reasons, never on messages. The table is made from `proto/kelda/v1/errors.proto`.

Either all reasons of one gRPC code can be retried or none, so that the retries of gRPC libraries can go by the code:
see [Clients](../use/clients.md).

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
