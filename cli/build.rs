//! Finds the commit that `kelda --version` names, and passes the level of optimisation on to `kelda bench`.
//!
//! It reads the files of git by itself: `cargo install --git` and the image build on machines without that program. Cargo
//! watches only the files that were read, so a new commit rebuilds this crate alone, and nothing else runs this script again.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

/// Names the commit for sources that come without their repository.
const VARIABLE: &str = "BUILD_KELDA_COMMIT";
/// `git archive` writes the commit here, see `.gitattributes`.
const ARCHIVED: &str = "$Format:%H$";
const DIGITS_SHOWN: usize = 12;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // Clippy makes no binary, and should not check the crate again after each commit.
    let commit = if cfg!(clippy) { None } else { commit() };
    let commit = commit.as_deref().unwrap_or("unknown commit");
    let version = env!("CARGO_PKG_VERSION");
    println!("cargo::rustc-env=VERSION_WITH_COMMIT={version} ({commit})");
    let level = env::var("OPT_LEVEL").unwrap_or_default();
    println!("cargo::rustc-env=OPT_LEVEL={level}");
}

fn commit() -> Option<String> {
    given().or_else(|| abbreviated(ARCHIVED)).or_else(|| {
        // Only this place: a repository further up belongs to another project.
        let git = Path::new(&env::var_os("CARGO_MANIFEST_DIR")?).with_file_name(".git");
        abbreviated(&head(&git)?)
    })
}

fn given() -> Option<String> {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    let text = env::var(VARIABLE).ok().filter(|it| !it.is_empty())?;
    let commit = abbreviated(text.trim());
    if commit.is_none() {
        println!("cargo::error={VARIABLE} is {text:?}: set it to the output of git rev-parse HEAD");
    }
    commit
}

/// The first digits of a hash; nothing for any other text.
fn abbreviated(hash: &str) -> Option<String> {
    let is_hash = hash.len() >= 7 && hash.chars().all(|it| it.is_ascii_hexdigit());
    is_hash.then(|| hash[..hash.len().min(DIGITS_SHOWN)].to_ascii_lowercase())
}

/// The hash of the commit that is checked out; see gitrepository-layout(5).
fn head(git: &Path) -> Option<String> {
    // In a worktree or a submodule, `.git` is a file that names the directory.
    let own = match read(git) {
        Some(link) => git.parent()?.join(link.strip_prefix("gitdir: ")?),
        None => git.to_owned(),
    };
    let common = own.join(read(&own.join("commondir")).unwrap_or_default());
    let head = read(&own.join("HEAD"))?;
    match head.strip_prefix("ref: ") {
        None => Some(head),
        Some(_) if common.join("reftable").is_dir() => ask_git(git, [own, common]),
        Some(branch) => read(&common.join(branch)).or_else(|| packed(&common, branch)),
    }
}

/// A branch that `git gc` has moved from a file of its own to the list.
fn packed(common: &Path, branch: &str) -> Option<String> {
    // The next commit creates that file again.
    watch(&common.join("refs/heads"));
    let list = read(&common.join("packed-refs"))?;
    let mut entries = list.lines().filter_map(|line| line.split_once(' '));
    let (hash, _) = entries.find(|(_, name)| *name == branch)?;
    Some(hash.to_owned())
}

/// The format reftable is binary.
fn ask_git(git: &Path, directories: [PathBuf; 2]) -> Option<String> {
    for directory in directories {
        watch(&directory.join("reftable"));
    }
    let mut command = Command::new("git");
    command.arg("--git-dir").arg(git);
    let output = command.args(["rev-parse", "HEAD"]).output().ok()?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}

fn read(file: &Path) -> Option<String> {
    let text = fs::read_to_string(file).ok()?;
    watch(file);
    Some(text.trim().to_owned())
}

fn watch(path: &Path) {
    // Cargo takes a missing file for a changed one, at every build.
    if path.exists() {
        println!("cargo::rerun-if-changed={}", path.display());
    }
}
