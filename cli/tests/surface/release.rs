//! The files of the releases, in `tests/releases`.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::{Lines, missing};

const SURFACE: &str = "surface.txt";
/// The lines that a later release has contradicted, in paragraphs that begin with a comment that says why.
const EXCEPTIONS: &str = "exceptions.txt";

pub(crate) struct Release {
    pub(crate) commit: String,
    pub(crate) lines: Lines,
    exceptions: Lines,
}

impl Release {
    /// Those that are recorded.
    pub(crate) fn all() -> Vec<Self> {
        let read = |commit: String| {
            let text = |name| fs::read_to_string(root().join(&commit).join(name));
            Some(Self {
                lines: text(SURFACE).ok()?.lines().map(str::to_owned).collect(),
                exceptions: exceptions(&text(EXCEPTIONS).unwrap_or_default()),
                commit,
            })
        };
        commits().filter_map(read).collect()
    }

    pub(crate) fn unrecorded() -> Vec<String> {
        let is_unrecorded = |commit: &String| !root().join(commit).join(SURFACE).exists();
        commits().filter(is_unrecorded).collect()
    }

    pub(crate) fn file_to_record(commit: &str) -> PathBuf {
        assert!(is_commit(commit), "{commit:?} is not a commit's hash");
        let file = root().join(commit).join(SURFACE);
        assert!(!file.exists(), "{commit} is recorded, and is never renewed");
        file
    }

    pub(crate) fn write(file: &Path, lines: &Lines) {
        let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
        fs::create_dir_all(file.parent().expect("it is in a folder")).expect("a folder");
        fs::write(file, text).expect("it can be written");
    }

    /// The lines that a build lacks, and the exceptions that it does not need.
    pub(crate) fn faults(&self, observed: &Lines) -> Vec<String> {
        let commit = &self.commit;
        let missing = missing(&self.lines, observed);
        let lost = missing.iter().filter(|it| !self.exceptions.contains(**it));
        let exceptions = self.exceptions.iter();
        let needless = exceptions.filter(|it| !missing.contains(&it.as_str()));
        lost.map(|line| format!("{commit} had, and this build lacks: {line}"))
            .chain(needless.map(|line| format!("{commit} has a needless exception: {line}")))
            .collect()
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/releases")
}

fn commits() -> impl Iterator<Item = String> {
    let entries = fs::read_dir(root()).into_iter().flatten();
    let names = entries.filter_map(|entry| entry.expect("an entry").file_name().into_string().ok());
    names.filter(|name| is_commit(name))
}

fn is_commit(name: &str) -> bool {
    name.len() >= 7 && name.chars().all(|it| it.is_ascii_hexdigit())
}

fn exceptions(text: &str) -> Lines {
    for paragraph in text.split_terminator("\n\n") {
        assert!(paragraph.starts_with("# "), "no reason for: {paragraph}");
    }
    let lines = text
        .lines()
        .filter(|it| !it.is_empty() && !it.starts_with('#'));
    lines.map(str::to_owned).collect()
}

#[test]
fn an_exception_excuses_its_own_line_and_must_be_needed() {
    let release = Release {
        commit: "abc".to_owned(),
        lines: ["excused", "kept", "lost"].map(str::to_owned).into(),
        exceptions: exceptions("# Why.\nexcused\n\n# Why.\nkept\n"),
    };
    assert_eq!(
        release.faults(&Lines::from(["kept".to_owned()])),
        [
            "abc had, and this build lacks: lost",
            "abc has a needless exception: kept"
        ]
    );
}
