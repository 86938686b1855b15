//! The documents: their links, the files that they name, the book's table of contents, and the table of errors.

mod book;
mod errors;
mod links;
mod markdown;
mod paths;

use std::{collections::BTreeMap, fs, process::Command};

use support::root;

/// Copies of releases, which never change and so name the pages of their time.
const FROZEN: [&str; 3] = ["proto/baseline/", "server/legacy/proto/", "tests/releases/"];

/// The files of a repository by their paths, with their text. A binary file has no text.
struct Files(BTreeMap<String, String>);

impl Files {
    /// Those that git tracks or would add.
    fn of_this_repository() -> Self {
        let listed = Command::new("git")
            .args([
                "ls-files",
                "-z",
                "--cached",
                "--others",
                "--exclude-standard",
            ])
            .current_dir(root())
            .output()
            .expect("git runs");
        assert!(listed.status.success(), "{listed:?}");
        let paths = String::from_utf8(listed.stdout).expect("paths are UTF-8");
        // git also lists a file that was deleted since the last commit.
        let present = paths
            .split_terminator('\0')
            .filter(|path| root().join(path).exists());
        let read = |path| fs::read_to_string(root().join(path)).unwrap_or_default();
        Self(present.map(|path| (path.to_owned(), read(path))).collect())
    }

    fn planted(files: &[(&str, &str)]) -> Self {
        let owned = files.iter().map(|&(path, text)| (path.into(), text.into()));
        Self(owned.collect())
    }

    fn text(&self, path: &str) -> Option<&str> {
        self.0.get(path).map(String::as_str)
    }

    fn has_folder(&self, path: &str) -> bool {
        let prefix = format!("{path}/");
        let next = self.0.range(prefix.clone()..).next();
        path.is_empty() || next.is_some_and(|(file, _)| file.starts_with(&prefix))
    }

    fn has(&self, path: &str) -> bool {
        self.0.contains_key(path) || self.has_folder(path)
    }

    /// Paths and texts, without those of releases.
    fn current(&self) -> impl Iterator<Item = (&str, &str)> {
        let is_frozen = |path: &str| {
            FROZEN.iter().any(|it| path.starts_with(it)) && !path.ends_with("/README.md")
        };
        let all = self.0.iter().map(|(path, text)| (&**path, &**text));
        all.filter(move |(path, _)| !is_frozen(path))
    }

    fn documents(&self) -> impl Iterator<Item = (&str, &str)> {
        self.current().filter(|(path, _)| path.ends_with(".md"))
    }
}

fn folder_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(folder, _)| folder)
}

/// The path from the root that `relative` means in `folder`; `None` if it leaves the repository.
fn resolve(folder: &str, relative: &str) -> Option<String> {
    let mut names = Vec::new();
    for name in folder.split('/').chain(relative.split('/')) {
        match name {
            "" | "." => {}
            ".." => _ = names.pop()?,
            _ => names.push(name),
        }
    }
    Some(names.join("/"))
}

#[track_caller]
fn assert_none(faults: &[String]) {
    assert!(faults.is_empty(), "\n{}\n", faults.join("\n"));
}
