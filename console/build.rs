//! Lists the files of `web/`, so that a new one cannot be missing from the binary.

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
    let rows = Vec::from_iter(names.iter().map(|name| {
        let path = format!(r#"concat!(env!("CARGO_MANIFEST_DIR"), "/web/", {name:?})"#);
        format!("({name:?}, include_bytes!({path}))")
    }));
    let directory = PathBuf::from(env::var_os("OUT_DIR").ok_or("cargo has not set OUT_DIR")?);
    fs::write(
        directory.join("files.rs"),
        format!("&[{}]", rows.join(",\n")),
    )?;
    Ok(())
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
