//! The question before a command deletes something.

use std::io::{self, IsTerminal as _, Write as _};

use kelda_server::config::text::word;

use crate::printable::printable;

/// Whether the person at the terminal says yes. A script is not asked.
pub(super) fn confirmed(question: &str) -> io::Result<bool> {
    if !io::stdin().is_terminal() {
        return Ok(true);
    }
    write!(io::stderr(), "{} [y/N] ", printable(question))?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(matches!(word(&answer).as_str(), "y" | "yes"))
}
