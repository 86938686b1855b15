//! Runs commands against one node, and collects the lines that their outcomes make.

use serde_json::Value;
use tempfile::TempDir;

use crate::{
    Lines,
    binary::{Binary, Ended, Process, Setup, soon},
};

pub(super) struct Session<'a> {
    pub(super) binary: &'a Binary,
    /// Stands before each step in the lines.
    pub(super) situation: &'static str,
    pub(super) address: String,
    pub(super) lines: Lines,
    /// `DIR` in a step stands for it. It also has the contexts of the command line.
    directory: TempDir,
}

impl<'a> Session<'a> {
    pub(super) fn new(binary: &'a Binary, situation: &'static str, address: String) -> Self {
        Self {
            binary,
            situation,
            address,
            lines: Lines::new(),
            directory: tempfile::tempdir().expect("a directory"),
        }
    }

    /// Puts the session's directory in the place of `DIR`.
    pub(super) fn expand(&self, text: &str) -> String {
        text.replace("DIR", &self.directory.path().to_string_lossy())
    }

    /// Runs steps that use no node, one per line.
    pub(super) fn offline(&mut self, steps: &str) {
        for step in steps.lines().map(str::trim) {
            let ended = self.spawn_with(step, b"", &[]).wait();
            self.note(step, &ended);
        }
    }

    /// Runs a step with a variable.
    pub(super) fn with_variable(&mut self, name: &str, value: &str, step: &str) {
        let line = format!("--server {} {step}", self.address);
        let ended = self.spawn_with(&line, b"", &[(name, value)]).wait();
        self.note(&format!("{step}, with {name}"), &ended);
    }

    /// Runs steps, one per line.
    pub(super) fn steps(&mut self, steps: &str) {
        for step in steps.lines().map(str::trim) {
            self.feed(step, b"");
        }
    }

    /// Runs a step with this input, and returns its output.
    pub(super) fn feed(&mut self, step: &str, input: &[u8]) -> String {
        let ended = self.spawn(step, input).wait();
        self.note(step, &ended);
        ended.stdout
    }

    /// Repeats a step until it has a line with each of these parts. Only the last outcome counts.
    #[track_caller]
    pub(super) fn until(&mut self, step: &str, parts: &[&str]) {
        self.feed_until(step, b"", parts);
    }

    #[track_caller]
    pub(super) fn feed_until(&mut self, step: &str, input: &[u8], parts: &[&str]) {
        let mut lines = Lines::new();
        soon(|| {
            let ended = self.spawn(step, input).wait();
            lines = self.outcome(step, &ended);
            let is_there = |part: &&str| lines.iter().any(|it| it.contains(part));
            ended.is_unknown() || parts.iter().all(is_there)
        });
        self.lines.extend(lines);
    }

    pub(super) fn spawn(&self, step: &str, input: &[u8]) -> Process {
        self.spawn_with(&format!("--server {} {step}", self.address), input, &[])
    }

    pub(super) fn spawn_with(&self, line: &str, input: &[u8], more: &[(&str, &str)]) -> Process {
        let contexts = self.expand("DIR/config");
        let setup = Setup {
            input,
            variables: &[&[("XDG_CONFIG_HOME", contexts.as_str())], more].concat(),
            ..Setup::default()
        };
        self.binary.spawn(&self.expand(line), &setup)
    }

    pub(super) fn note(&mut self, step: &str, ended: &Ended) {
        self.lines.extend(self.outcome(step, ended));
    }

    /// Notes the fields of each JSON value in a text.
    pub(super) fn note_json(&mut self, step: &str, text: &str) {
        self.lines.extend(self.json(step, text));
    }

    fn outcome(&self, step: &str, ended: &Ended) -> Lines {
        if ended.is_unknown() {
            return Lines::new();
        }
        let mut lines = self.json(step, &ended.stdout);
        let exit = |code| format!("exit {code} {}: {step}", self.situation);
        lines.extend(ended.code.map(exit));
        lines
    }

    fn json(&self, step: &str, text: &str) -> Lines {
        let mut all = Vec::new();
        let values = serde_json::Deserializer::from_str(text).into_iter::<Value>();
        for value in values.map_while(Result::ok) {
            fields("", &value, &mut all);
        }
        let line = |field| format!("json {}: {step}: {field}", self.situation);
        all.into_iter().map(line).collect()
    }
}

/// Appends the path, as `jq` writes it, and the type of everything within a value.
fn fields(path: &str, value: &Value, all: &mut Vec<String>) {
    let within: Vec<(String, &Value)> = match value {
        Value::Array(elements) => elements
            .iter()
            .map(|it| (format!("{path}[]"), it))
            .collect(),
        Value::Object(members) => {
            let members = members.iter();
            members
                .map(|(name, it)| (format!("{path}.{name}"), it))
                .collect()
        }
        _ => Vec::new(),
    };
    for (path, value) in within {
        let kind = match value {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(number) if number.is_f64() => "number",
            Value::Number(_) => "integer",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
        };
        all.push(format!("{path} {kind}"));
        fields(&path, value, all);
    }
}
