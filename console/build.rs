//! Lists the files of `web/`, so that a new one cannot be missing from the binary, and leaves out what no browser needs.

use std::{
    env,
    error::Error,
    fs, io,
    path::{Path, PathBuf},
};

/// Other files, such as the backups of an editor, are not served.
const EXTENSIONS: [&str; 4] = [".css", ".html", ".js", ".svg"];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=web");
    let mut names = names_in("")?;
    names.sort();
    let directory = PathBuf::from(env::var_os("OUT_DIR").ok_or("cargo has not set OUT_DIR")?);
    let mut rows = Vec::new();
    for name in names {
        let mut text = fs::read_to_string(Path::new("web").join(&name))?;
        if [".js", ".css"].iter().any(|it| name.ends_with(it)) {
            text = compact(&text)
                .ok_or_else(|| format!("web/{name} has a lone backtick: write it as \\x60"))?;
        }
        rows.push(format!("({name:?}, {text:?}.as_bytes())"));
    }
    fs::write(
        directory.join("files.rs"),
        format!("&[{}]", rows.join(",\n")),
    )?;
    Ok(())
}

/// Drops the indentation, and the comments at the start of a line. Lines keep their numbers, so that a stack trace fits the
/// source, and template literals stay as they are. `None` if one of those seems not to end.
fn compact(source: &str) -> Option<String> {
    let mut kept = String::new();
    let (mut in_comment, mut in_template) = (false, false);
    for mut line in source.lines() {
        if !in_template {
            line = line.trim_start();
            if in_comment || line.starts_with("/*") {
                let rest = line.split_once("*/").map(|(_, rest)| rest);
                in_comment = rest.is_none();
                line = rest.unwrap_or_default();
            } else if line.starts_with("//") {
                line = "";
            }
        }
        in_template ^= line.matches('`').count() % 2 == 1;
        kept.push_str(line);
        kept.push('\n');
    }
    (!in_template).then_some(kept)
}

/// `folder` is empty or ends with a slash.
fn names_in(folder: &str) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(Path::new("web").join(folder))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') {
            continue;
        }
        if entry.file_type()?.is_dir() {
            names.extend(names_in(&format!("{folder}{name}/"))?);
        } else if EXTENSIONS.iter().any(|it| name.ends_with(it)) {
            names.push(format!("{folder}{name}"));
        }
    }
    Ok(names)
}
