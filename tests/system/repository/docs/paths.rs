//! The paths that documents write as code exist.

use std::iter;

use super::{Files, assert_none, folder_of, markdown, resolve};

/// Endings of names that are those of a file here, and not of a type, a host or a file of a user.
const ENDINGS: [&str; 8] = ["binpb", "json", "md", "proto", "rs", "sh", "toml", "txt"];

/// Where any path may begin: in the repository, among the crates of the server, or where the imports of schemas do.
const ROOTS: [&str; 3] = ["", "server", "server/validate/proto"];

/// Whether code in a sentence is the path of a file or folder of this repository.
fn is_path(files: &Files, code: &str) -> bool {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "_-./".contains(letter);
    let is_folder = |name| {
        let mut places = ROOTS.iter().filter_map(|root| resolve(root, name));
        places.any(|place| files.has_folder(&place))
    };
    code.starts_with(|first: char| first.is_ascii_alphanumeric())
        && code.chars().all(is_plain)
        && (code.ends_with('/')
            || code
                .rsplit_once('.')
                .is_some_and(|(_, ending)| ENDINGS.contains(&ending))
            || code
                .split_once('/')
                .is_some_and(|(first, _)| is_folder(first)))
}

/// A path may also begin beside its document, in a folder that the document has named, or in any folder of the
/// previous path: `a/b.rs`, `c.rs`.
fn missing_in(files: &Files, document: &str, text: &str) -> Vec<String> {
    let mut folders = Vec::from(ROOTS.map(str::to_owned));
    folders.push(folder_of(document).to_owned());
    let mut previous = String::new();
    let mut missing = Vec::new();
    for path in markdown::inline_code(text)
        .iter()
        .filter(|it| is_path(files, it))
    {
        let above = iter::successors(Some(&*previous), |it| Some(it.rsplit_once('/')?.0));
        let bases = above.chain(folders.iter().map(String::as_str));
        let found = bases
            .filter_map(|base| resolve(base, path))
            .find(|it| files.has(it));
        let Some(found) = found else {
            missing.push(format!("{document}: {path}"));
            continue;
        };
        if path.ends_with('/') {
            folders.push(found.clone());
        }
        previous = found;
    }
    missing
}

fn missing(files: &Files) -> Vec<String> {
    // Decisions tell of files as they were, and the other documents also name the files of their users.
    let is_checked = |path: &str| {
        ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md"].contains(&path)
            || path.starts_with("docs/") && !path.starts_with("docs/internals/adr/")
    };
    let documents = files.documents().filter(|(path, _)| is_checked(path));
    documents
        .flat_map(|(path, text)| missing_in(files, path, text))
        .collect()
}

#[test]
fn every_file_that_a_document_names_exists() {
    assert_none(&missing(&Files::of_this_repository()));
}

#[test]
fn missing_files_are_found() {
    let page = "`broker/src/a.rs`, `b.rs`, `server/broker/src/`, `README.md`, `a.rs`, `topic/orders`\n\n\
        `c.rs`, `broker/a`, `gone/`";
    let files = Files::planted(&[
        ("README.md", page),
        ("server/broker/src/a.rs", ""),
        ("server/broker/src/b.rs", ""),
    ]);
    let expected = ["README.md: c.rs", "README.md: broker/a", "README.md: gone/"];
    assert_eq!(missing(&files), expected);
}
