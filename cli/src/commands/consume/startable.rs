//! Tells a command that cannot start at all from a record that makes it exit with 126 or 127.

use std::{
    io, mem,
    process::{Command, ExitStatus, Stdio},
    sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
};

use kelda_task::spawn_blocking;

/// A command that has only ever exited so, for this many new records, is broken in a way that its text does not show.
const FAILURES_MAX: u32 = 10;

/// Fails unless the shell can start each of its arguments, and the interpreter of each script.
const PROBE: &str = r#"
set -f
for program; do
  path=$(command -v -- "$program") || exit 1
  case $path in */*) ;; *) continue ;; esac
  [ -f "$path" ] && [ -x "$path" ] || exit 1
  line=; read -r line <"$path"
  case $line in '#!'?*) set -- ${line#??} ;; *) continue ;; esac
  [ -x "$1" ] || exit 1
  case "$1 $2" in */env\ [!-]*) command -v -- "$2" || exit 1 ;; esac
done
"#;

/// After one of these words, the text no longer shows which programs run, or where the shell finds them.
const BARRIERS: [&str; 14] = [
    "if", "case", "for", "while", "until", "function", "cd", "source", ".", "eval", "export",
    "alias", "set", "exit",
];

#[derive(Default)]
pub(super) struct Startable {
    has_started: AtomicBool,
    failures: AtomicU32,
}

impl Startable {
    /// Takes the status of a run, and fails if the command would fail for all other records too.
    pub(super) async fn check(
        &self,
        command: &str,
        status: ExitStatus,
        attempt: u32,
    ) -> io::Result<()> {
        // Shells exit with 2 after a syntax error, but so do many programs.
        if status.code() == Some(2)
            && !self.has_started.load(Relaxed)
            && !succeeds(&["-n", "-c", command], Vec::new()).await?
        {
            return Err(unstartable("syntax error", status));
        }
        let Some(cause) = cause(status) else {
            self.has_started.store(true, Relaxed);
            return Ok(());
        };
        let counts = attempt == 1 && !self.has_started.load(Relaxed);
        let is_hopeless = counts && self.failures.fetch_add(1, Relaxed) + 1 >= FAILURES_MAX;
        if !is_hopeless && succeeds(&["-c", PROBE, "sh"], programs(command)).await? {
            return Ok(());
        }
        Err(unstartable(cause, status))
    }
}

/// Whether a shell with these options and arguments exits with 0.
async fn succeeds(options: &[&str], arguments: Vec<String>) -> io::Result<bool> {
    let mut shell = Command::new("/bin/sh");
    shell.args(options).args(arguments).stdin(Stdio::null());
    let output = spawn_blocking(move || shell.output()).await??;
    Ok(output.status.success())
}

fn unstartable(cause: &str, status: ExitStatus) -> io::Error {
    io::Error::other(format!(
        "{cause} ({status}): check --exec; this attempt does not count"
    ))
}

/// Why a shell could not start a program, if the status says so.
pub(super) fn cause(status: ExitStatus) -> Option<&'static str> {
    match status.code()? {
        126 => Some("not executable"),
        127 => Some("not found"),
        _ => None,
    }
}

/// The programs that a command starts whatever the record is, as far as its text shows.
fn programs(command: &str) -> Vec<String> {
    let mut programs = Vec::new();
    for words in simple_commands(command) {
        if words.iter().any(|it| it.starts_with("PATH=")) {
            break;
        }
        let is_prefix = |word: &str| word.contains('=') || matches!(word, "" | "exec" | "env");
        let Some(program) = words.into_iter().find(|it| !is_prefix(it)) else {
            continue;
        };
        let is_plain = |letter: char| letter.is_alphanumeric() || "/._-+ ".contains(letter);
        if BARRIERS.contains(&program.as_str())
            || program.starts_with('-')
            || !program.chars().all(is_plain)
        {
            break;
        }
        programs.push(program);
    }
    programs
}

/// The words of each command, without quotes, up to the first condition or anything that takes a real shell to read.
fn simple_commands(text: &str) -> Vec<Vec<String>> {
    let (mut commands, mut words, mut word) = (Vec::new(), Vec::new(), String::new());
    let mut closer = None;
    let mut letters = text.chars().chain([';']).peekable();
    while let Some(letter) = letters.next() {
        match (closer, letter) {
            (Some(end), _) if letter == end => closer = None,
            (Some('\''), _) => word.push(letter),
            (_, '\\' | '`') | (Some(')'), '(' | '"' | '\'') | (None, '#' | '{') => break,
            (None, '\'' | '"') => closer = Some(letter),
            (None, '(') if word.ends_with('$') => closer = Some(')'),
            // The words before it may name a function.
            (None, '(') => return commands,
            (None, '<') if letters.peek() == Some(&'<') => break,
            (None, ' ' | '\t') => words.push(mem::take(&mut word)),
            (None, ';' | '\n' | '|' | '&') => {
                words.push(mem::take(&mut word));
                if letter == '&' || letters.peek() == Some(&'|') {
                    break;
                }
                commands.push(mem::take(&mut words));
            }
            _ => word.push(letter),
        }
    }
    commands.push(words);
    commands
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_programs_that_run_for_every_record_are_probed() {
        for (command, expected) in [
            ("A=1 exec './my tool' -x", "./my tool"),
            ("v=$(cat | rev); a \"$v;\" | b 2>&1", "a,b"),
            ("a && b", "a"),
            ("a || exit 0; b", "a"),
            ("a <<END\nb\nEND", "a"),
            ("a # b; c", "a"),
            ("if a; then b; fi", ""),
            ("cd tools; ./a", ""),
            ("PATH=tools; a", ""),
            ("f () { a; }; f", ""),
            ("tool-$RECORD_KEY", ""),
            ("tool-`cat`", ""),
        ] {
            assert_eq!(programs(command).join(","), expected, "{command}");
        }
    }
}
