//! How a command fails: one line that says what to do, and an exit code that scripts can rely on.

use std::{fmt, io, process::ExitCode};

/// Exit codes, as `kelda --help` documents them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Exit {
    /// The broker refused, or something on this machine failed.
    Failed = 1,
    /// The command line is wrong.
    Usage = 2,
    /// No broker could be reached, or none answers.
    Unreachable = 3,
    /// The topic, partition, schema, consumer group, node, backup, token or grant does not exist.
    NotFound = 4,
    /// `produce` or `bench`: not every record was acknowledged.
    Unacknowledged = 5,
    /// `storage`, `backup`, a recovery or `topic verify`: the command has done its work, and has found damage or losses.
    Damaged = 6,
    /// `schema` or `apply`: the schema cannot read an earlier version.
    Incompatible = 7,
    /// `apply --dry-run`: the cluster differs from the file.
    Differs = 8,
    /// `kv`: the condition of a write does not hold.
    Mismatch = 9,
    /// `kv`: the topic exists, and the key is absent.
    KeyAbsent = 10,
    /// The command was interrupted.
    Interrupted = 130,
}

/// Text behind `kelda --help`.
pub(crate) const EXIT_CODES_HELP: &str = "\
Exit codes:
    0  done; for produce: every record was acknowledged
    1  the operation failed
    2  the command line or the configuration is wrong
    3  no broker can be reached, or none answers
    4  the topic, partition, schema, consumer group, node, backup, token or grant does not exist
    5  not every record was acknowledged
    6  kelda storage, backup, a recovery or topic verify has found damaged or lost data
    7  kelda schema or apply has found breaking changes, or filters that would fail
    8  kelda apply --dry-run has found changes
    9  kelda kv has written nothing, since the condition does not hold
   10  kelda kv has not found the key
   74  a node could not write to its disk, and ended
  130  interrupted by Ctrl-C";

/// Why a command failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    exit: Exit,
    message: String,
    /// The name that the broker did not accept, which may be mistyped.
    suspect: Option<Box<Name>>,
    /// Whether it begins with a place in a file.
    has_place: bool,
}

/// A name as the user gave it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    pub(crate) kind: NameKind,
    pub(crate) text: String,
}

/// What a name should stand for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NameKind {
    Topic,
    /// A topic that has a schema.
    Schema,
    ConsumerGroup,
}

impl Failure {
    /// A failure with a message of one line.
    pub(crate) fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self {
            exit,
            message: message.into(),
            suspect: None,
            has_place: false,
        }
    }

    /// The operation failed.
    pub(crate) fn failed(message: impl Into<String>) -> Self {
        Self::new(Exit::Failed, message)
    }

    /// The command line or the configuration is wrong.
    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, message)
    }

    /// Its kind.
    pub(crate) fn exit(&self) -> Exit {
        self.exit
    }

    /// The same kind of failure, told with what was being done.
    pub(crate) fn context(self, doing: impl fmt::Display) -> Self {
        Self {
            message: format!("{doing}: {}", self.message),
            ..self
        }
    }

    /// The same, told with the line of a file that has caused it.
    pub(crate) fn at(self, file: &str, line: usize) -> Self {
        Self {
            has_place: true,
            ..self.context(format!("{file}:{line}"))
        }
    }

    /// Names the context of the command, unless the failure has nothing to do with the choice of a cluster.
    pub(crate) fn in_context(self, name: &str) -> Self {
        if self.has_place || matches!(self.exit, Exit::Usage | Exit::Differs | Exit::Interrupted) {
            return self;
        }
        self.context(format!("context {name}"))
    }

    /// Adds a cure that only the command knows, such as one of its flags.
    pub(crate) fn or_advise(self, advice: &str) -> Self {
        Self {
            message: format!("{}, or {advice}", self.message),
            ..self
        }
    }

    /// The name that may be mistyped.
    pub(crate) fn suspect(&self) -> Option<&Name> {
        self.suspect.as_deref()
    }

    /// The same failure with another such name, or with none.
    pub(crate) fn with_suspect(self, name: Option<Name>) -> Self {
        Self {
            suspect: name.map(Box::new),
            ..self
        }
    }

    /// Asks whether this name was meant. The question replaces the advice for something that does not exist.
    pub(crate) fn did_you_mean(self, nearest: &str) -> Self {
        let message = match self.message.split_once(" does not exist: ") {
            Some((name, _)) => format!("{name} does not exist: did you mean {nearest}?"),
            None => format!("{}; did you mean {nearest}?", self.message),
        };
        Self { message, ..self }
    }

    /// What the process ends with.
    pub(crate) fn exit_code(&self) -> ExitCode {
        ExitCode::from(self.exit as u8)
    }
}

impl fmt::Display for Failure {
    /// One line, whatever a broker or the system wrote.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, line) in self
            .message
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty())
            .enumerate()
        {
            f.write_str(if index == 0 { "" } else { "; " })?;
            f.write_str(line)?;
        }
        Ok(())
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::failed(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_always_one_line() {
        let failure = Failure::failed("first\n  second\n\n").context("topic orders");
        assert_eq!(failure.to_string(), "topic orders: first; second");
    }
}
