//! The home directory in a path that no shell has expanded.

use std::{env, path::PathBuf};

/// The path that a text names, if it begins with the home directory.
pub fn from_home(text: &str) -> Option<PathBuf> {
    let (first, rest) = text.split_once('/').unwrap_or((text, ""));
    let home = matches!(first, "~" | "$HOME" | "${HOME}").then(env::home_dir)??;
    Some(home.join(rest.trim_start_matches('/')))
}
