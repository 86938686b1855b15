//! Where settings come from: the command line, the environment and a file. All of them give names and texts, and one
//! parser, that of the command line, reads them: a value is written the same way everywhere.

use std::{
    collections::BTreeSet,
    ffi::{OsStr, OsString},
    path::Path,
};

use clap::Command;

use super::{
    Config, Error,
    argument::plain_values,
    directories::DataDir,
    environment::{self, variable_of},
    file,
    flags::{Flags, Settings, find_flag, nearest, parser, read},
    former,
    text::{clean, word},
};

const DATA_DIR: &str = "data-dir";

/// A configuration, with the warnings that the user should see once.
#[derive(Debug)]
pub struct Loaded {
    /// It is valid.
    pub config: Config,
    /// One line each.
    pub warnings: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    File,
    Environment,
    CommandLine,
}

/// A setting as one source has it.
struct Entry {
    /// Where the user finds it.
    place: String,
    /// The name of its flag.
    name: String,
    value: OsString,
}

/// The sources so far; a later one wins.
struct Sum {
    parser: Command,
    settings: Settings,
    /// The names of those that are no defaults.
    given: BTreeSet<String>,
    data_dir: DataDir,
    mistakes: Vec<String>,
    warnings: Vec<String>,
}

impl Config {
    /// Sums up the sources: flags win over the variables of the environment, which win over the file, which wins over the
    /// defaults. Variables that are not settings are passed over. Blocks.
    pub fn load(
        file: Option<&Path>,
        variables: impl IntoIterator<Item = (OsString, OsString)>,
        flags: &Flags,
    ) -> Result<Loaded, Error> {
        let mut sum = Sum::new(&flags.defaults);
        if let Some(file) = file {
            sum.add_file(file);
        }
        sum.add_environment(variables);
        let given = flags.given.iter().map(|(name, value)| Entry {
            place: Source::CommandLine.spell(name),
            name: name.clone(),
            value: value.clone(),
        });
        sum.add(Source::CommandLine, given.collect());
        sum.finish()
    }
}

impl Source {
    /// The name of a flag in this source.
    fn spell(self, name: &str) -> String {
        match self {
            Self::File => name.replace('-', "_"),
            Self::Environment => variable_of(name),
            Self::CommandLine => format!("--{name}"),
        }
    }
}

impl Sum {
    fn new(defaults: &Settings) -> Self {
        let directory = Config::default().first_dir().as_os_str().to_owned();
        Self {
            parser: parser(),
            settings: defaults.clone(),
            given: BTreeSet::new(),
            data_dir: DataDir {
                typed: directory.clone(),
                literal: directory,
            },
            mistakes: Vec::new(),
            warnings: Vec::new(),
        }
    }

    fn knows(&self, name: &str) -> bool {
        find_flag(&self.parser, name).is_some() || former::has(name)
    }

    fn add_file(&mut self, path: &Path) {
        let rows = file::read(path).unwrap_or_else(|error| {
            self.mistakes.push(format!("{}: {error}", path.display()));
            Vec::new()
        });
        let mut entries = Vec::new();
        for (key, value) in rows {
            let (place, name) = (format!("{}: {key}", path.display()), word(&key));
            match value {
                Err(mistake) => self.mistakes.push(format!("{place}: {mistake}")),
                Ok(_) if !self.knows(&name) => {
                    let meant = nearest(parser(), &name).map(|it| Source::File.spell(&it));
                    let hint = meant.map_or_else(String::new, |it| format!(": did you mean {it}?"));
                    self.mistakes
                        .push(format!("{place}: unknown setting{hint}"));
                }
                Ok(value) if value.is_empty() => {}
                Ok(value) => {
                    let value = value.into();
                    entries.push(Entry { place, name, value });
                }
            }
        }
        self.add(Source::File, entries);
    }

    fn add_environment(&mut self, variables: impl IntoIterator<Item = (OsString, OsString)>) {
        let mut entries = Vec::new();
        let mut literal = self.data_dir.literal.clone();
        for variable in environment::variables(variables) {
            let (place, name, value) = (variable.shown, variable.flag, variable.value);
            match (name.as_str(), variable.is_exact) {
                (DATA_DIR, true) => literal.clone_from(&value),
                // Without its file, the node would found a cluster in the default directory.
                ("config", false) => self.mistakes.push(format!(
                    "{place}: its name has a byte order mark (BOM) or a space: remove that"
                )),
                _ => {}
            }
            if self.knows(&name) {
                entries.push(Entry { place, name, value });
            }
        }
        self.add(Source::Environment, entries);
        self.data_dir.literal = literal;
    }

    fn add(&mut self, source: Source, mut entries: Vec<Entry>) {
        // Today's name wins over a former one.
        entries.sort_by_key(|entry| !former::has(&entry.name));
        let mut taken: Vec<Entry> = Vec::new();
        for entry in entries {
            if entry.name == DATA_DIR {
                self.data_dir.literal.clone_from(&entry.value);
            }
            // A blank variable or key says nothing. A flag may be empty, to override them.
            let is_blank = entry.value.to_str().is_some_and(|it| clean(it).is_empty());
            if is_blank && source != Source::CommandLine {
                continue;
            }
            let Some(entry) = self.renamed(source, entry) else {
                continue;
            };
            if let Some(earlier) = taken.iter().rfind(|it| it.name == entry.name) {
                let (earlier, later) = (&earlier.place, &entry.place);
                self.warnings
                    .push(format!("{earlier} is ignored, since {later} sets the same"));
            }
            if let Err(mistake) = self.set(&entry) {
                self.mistakes.push(format!("{}: {mistake}", entry.place));
            }
            taken.push(entry);
        }
    }

    /// The entry under today's name, unless it has no effect any more.
    fn renamed(&mut self, source: Source, entry: Entry) -> Option<Entry> {
        if !former::has(&entry.name) {
            return Some(entry);
        }
        let place = entry.place;
        let Some((name, value)) = former::today(&entry.name, &entry.value) else {
            self.warnings.push(format!(
                "{place} has no effect any more: a connection may take half of {}",
                source.spell("receive-bytes")
            ));
            return None;
        };
        let (today, shown) = (source.spell(name), value.to_string_lossy());
        let instead = match source {
            Source::File => format!("{today} = {:?}", clean(&shown)),
            Source::Environment | Source::CommandLine => format!("{today}={}", clean(&shown)),
        };
        self.warnings
            .push(format!("{place} is deprecated: use {instead}"));
        let name = name.to_owned();
        Some(Entry { place, name, value })
    }

    fn set(&mut self, Entry { name, value, .. }: &Entry) -> Result<(), String> {
        if name == DATA_DIR {
            self.data_dir.typed.clone_from(value);
            return Ok(());
        }
        let flag = find_flag(&self.parser, name).expect("a source has only known names");
        let values = plain_values(flag, value)?;
        if values.is_empty() {
            // As from "$A,$B" with both unset. Without its seeds, a node would found a cluster.
            if value.to_string_lossy().contains(',') {
                return Err("the list has only commas: write [] for an empty one".to_owned());
            }
            self.settings.remove(name);
            self.given.remove(name);
            return Ok(());
        }
        let setting = Settings::from([(name.clone(), values.join(OsStr::new(",")))]);
        read(&setting)?;
        self.settings.extend(setting);
        self.given.insert(name.clone());
        Ok(())
    }

    fn finish(mut self) -> Result<Loaded, Error> {
        if !self.mistakes.is_empty() {
            return Err(Error(self.mistakes));
        }
        let mut config = read(&self.settings).map_err(|mistake| Error(vec![mistake]))?;
        if !config.ephemeral {
            let directories = self.data_dir.resolve(&mut self.warnings);
            config.data_dir = directories.map_err(|it| Error(vec![format!("--data-dir: {it}")]))?;
        }
        former::raise(&mut config, &mut self.warnings);
        config.fit_memory(|name| self.given.contains(name));
        config.validate()?;
        let warnings = self.warnings;
        Ok(Loaded { config, warnings })
    }
}
