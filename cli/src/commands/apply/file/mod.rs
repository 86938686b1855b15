//! Reads `kelda.yaml`: `tree` parses it, `decode` fills the types of `spec`, and `resolve` checks them and compiles the schemas.

mod decode;
pub(super) mod resolve;
mod schedule;
pub(super) mod spec;
#[cfg(test)]
mod tests;
mod topic;
mod tree;
pub(super) mod values;

use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
    rc::Rc,
};

use kelda_server::config::text::decode;
use serde::Deserialize as _;

use self::{spec::Spec, tree::Node};
use super::model::{Problem, Wanted};
use crate::{failure::Failure, output::write_stderr};

/// An export of all the schemas that a cluster can have fits.
const BYTES_MAX: usize = 64 << 20;
const PROBLEMS_SHOWN_MAX: usize = 20;

/// A file that was read, and can say where its keys are.
pub(super) struct Document {
    pub(super) name: String,
    root: Rc<Node>,
}

/// Something that is wrong with the text.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
struct Mistake {
    line: Option<usize>,
    cause: String,
}

impl Mistake {
    fn at(line: usize, cause: impl Into<String>) -> Self {
        Self {
            line: Some(line),
            cause: cause.into(),
        }
    }

    fn repeated(line: usize, first: usize) -> Self {
        let cause = format!("this key is also in line {first}: join the two, or remove one");
        Self::at(line, cause)
    }
}

/// Reads a file, or standard input for `-`, and finds all mistakes that need no cluster.
pub(super) fn load(path: &Path) -> Result<(Document, Wanted), Failure> {
    let is_stdin = path == Path::new("-");
    let name = match is_stdin {
        true => "standard input".to_owned(),
        false => path.display().to_string(),
    };
    let mut saved = Vec::new();
    let mut take =
        |source: &mut dyn Read| source.take(BYTES_MAX as u64 + 1).read_to_end(&mut saved);
    let read = match is_stdin {
        true => take(&mut io::stdin()),
        false => File::open(path).and_then(|mut it| take(&mut it)),
    };
    if read.map_err(|error| Failure::usage(format!("cannot read {name}: {error}")))? > BYTES_MAX {
        let message = format!("{name} has more than {} MiB: split it", BYTES_MAX >> 20);
        return Err(Failure::usage(message));
    }
    // A pipe has no directory of its own.
    let is_pipe = is_stdin || !path.is_file() || path == Path::new("/dev/stdin");
    let directory = path.parent().filter(|_| !is_pipe);
    parse(
        name,
        &saved,
        directory.map(PathBuf::from).unwrap_or_default(),
    )
}

pub(super) fn parse(
    name: String,
    saved: &[u8],
    directory: PathBuf,
) -> Result<(Document, Wanted), Failure> {
    let failure = |mistake: Mistake| match mistake.line {
        Some(line) => Failure::usage(format!("{name}:{line}: {mistake}")),
        None => Failure::usage(format!("{name}:1: the file {mistake}")),
    };
    let root = tree::parse(&plain_spaces(&decode(saved))).map_err(failure)?;
    let spec = Spec::deserialize(&*root).map_err(failure)?;
    let document = Document { name, root };
    let (wanted, problems) = resolve::resolve(spec, directory);
    document.refuse(&problems)?;
    Ok((document, wanted))
}

/// Text from a web page or a chat has no-break spaces before and after its keys, and joined files have byte order marks in between.
fn plain_spaces(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for line in text.split_inclusive('\n') {
        let line = line.trim_start_matches('\u{feff}');
        let rest = line.trim_start_matches([' ', '\u{a0}']);
        plain.extend(line[..line.len() - rest.len()].chars().map(|_| ' '));
        let is_key = |it: &str| !it.contains([' ', '"', '\'']);
        match rest.split_once(":\u{a0}").filter(|it| is_key(it.0)) {
            Some((key, value)) => plain.extend([key, ": ", value]),
            None => plain.push_str(rest),
        }
    }
    plain
}

impl Document {
    pub(super) fn line(&self, problem: &Problem) -> usize {
        self.root.line_of(&problem.path).unwrap_or(self.root.line)
    }

    pub(super) fn locate(&self, problem: &Problem) -> Failure {
        let failure = problem.failure.clone().with_suspect(None);
        failure.at(&self.name, self.line(problem))
    }

    /// Fails if there are problems, and shows the first ones in the order of the file.
    pub(super) fn refuse(&self, problems: &[Problem]) -> Result<(), Failure> {
        let mut shown = Vec::from_iter(problems.iter().take(PROBLEMS_SHOWN_MAX));
        shown.sort_by_cached_key(|it| self.line(it));
        let Some(last) = shown.pop() else {
            return Ok(());
        };
        if problems.len() > PROBLEMS_SHOWN_MAX {
            write_stderr(&format!(
                "note: these are {PROBLEMS_SHOWN_MAX} of {} errors",
                problems.len()
            ));
        }
        for problem in shown {
            write_stderr(&format!("error: {}", self.locate(problem)));
        }
        Err(self.locate(last))
    }
}
