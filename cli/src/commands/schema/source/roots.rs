//! The directories in which imports are searched.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::read;
use crate::commands::produce::to_utf8;

const CONFIG_BYTES_MAX: usize = 1 << 20;

pub(super) struct Roots {
    /// In the order of the search.
    directories: Vec<PathBuf>,
    /// The name by which other files would import the main file.
    pub(super) main_name: String,
}

impl Roots {
    /// The roots for the main `file`, which declares `package`.
    pub(super) fn new(file: &Path, package: &str, includes: &[PathBuf]) -> Self {
        let real = |path: &Path| Path::new(".").join(path).canonicalize().ok();
        let directory = file.parent().and_then(real).unwrap_or_default();
        let mut directories = Vec::from_iter(includes.iter().filter_map(|it| real(it)));
        let package = PathBuf::from(package.replace('.', "/"));
        let depth = package.components().count();
        if depth > 0 && directory.ends_with(&package) {
            directories.extend(directory.ancestors().nth(depth).map(Path::to_owned));
        }
        for modules in directory.ancestors().map(buf_modules) {
            if modules.iter().any(|it| directory.starts_with(it)) {
                directories.extend(modules);
            }
        }
        directories.extend(directory.ancestors().map(Path::to_owned));
        // It comes last, so that another checkout keeps its own imports, and a schema is the same from any directory.
        directories.extend(real(Path::new("")));
        let below = directories
            .iter()
            .find_map(|it| directory.strip_prefix(it).ok());
        let name = below
            .unwrap_or(Path::new(""))
            .join(file.file_name().unwrap_or_default());
        Self {
            main_name: name.to_string_lossy().into_owned(),
            directories,
        }
    }

    /// The command that makes a descriptor set of the main file and its `imports`.
    pub(super) fn protoc_command<'a>(&'a self, imports: impl Iterator<Item = &'a str>) -> String {
        let root_of = |name: &str| {
            self.directories
                .iter()
                .position(|it| it.join(name).is_file())
        };
        let used =
            BTreeSet::from_iter(imports.chain([self.main_name.as_str()]).filter_map(root_of));
        let quoted = |text: &str| format!("'{}'", text.replace('\'', r"'\''"));
        let roots = used
            .into_iter()
            .map(|it| self.directories[it].to_string_lossy());
        let roots = String::from_iter(roots.map(|it| format!(" -I {}", quoted(&it))));
        format!(
            "protoc{roots} --include_imports -o schema.binpb {}",
            quoted(&self.main_name)
        )
    }

    /// The file that an import names, relative to the current directory if it is below that.
    pub(super) fn find(&self, name: &str) -> Option<PathBuf> {
        let mut paths = self.directories.iter().map(|it| it.join(name));
        let path = paths.find(|it| it.is_file())?;
        let current = std::env::current_dir().unwrap_or_default();
        Some(path.strip_prefix(current).unwrap_or(&path).to_owned())
    }
}

/// The modules that buf's configuration in this directory has, if there is one.
fn buf_modules(directory: &Path) -> Vec<PathBuf> {
    let files = ["buf.work.yaml", "buf.yaml"].map(|it| directory.join(it));
    let file = files.iter().find(|it| it.is_file());
    let Some(saved) = file.and_then(|it| read(it, CONFIG_BYTES_MAX).ok()) else {
        return Vec::new();
    };
    let mut paths = module_paths(&String::from_utf8_lossy(&to_utf8(&saved)));
    if paths.is_empty() {
        paths.push(".".to_owned());
    }
    let modules = paths.iter().map(|it| directory.join(it).canonicalize());
    modules.flatten().collect()
}

/// The `modules` of version 2 and the `directories` of version 1. This is no parser of YAML: a root that it misses needs `-I`.
fn module_paths(yaml: &str) -> Vec<String> {
    let (mut section, mut paths) = ("", Vec::new());
    for mut line in yaml.lines().filter_map(|it| it.split('#').next()) {
        if line.starts_with(char::is_alphabetic) {
            (section, line) = line.split_once(':').unwrap_or_default();
        }
        for item in line.split(['[', ']', '{', '}', ',']) {
            let item = item.trim_start_matches([' ', '-']);
            let path = match section {
                "modules" => item.strip_prefix("path:").unwrap_or_default(),
                "directories" => item,
                _ => "",
            };
            paths.push(path.trim().trim_matches(['"', '\'']).to_owned());
        }
    }
    paths.retain(|it| !it.is_empty());
    paths
}
