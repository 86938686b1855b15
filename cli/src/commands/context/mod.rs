//! `kelda context`.

mod view;

use std::path::absolute;

use clap::Subcommand;

use self::view::{List, View};
use crate::{
    client::{
        ClientOptions, Security,
        contexts::{self, Contexts, NONE},
    },
    failure::Failure,
    output::{OutputOption, write_line, write_stderr},
    page,
};

#[derive(Debug, Subcommand)]
pub(crate) enum Context {
    /// Create or change a context with --server, --ca-file, --token-file, --cert-file, --key-file and --tls-server-name
    ///
    /// It stores the paths of the files, so a renewed file counts at once. With `--token-file -` it stores the token of
    /// standard input. New credentials replace the old ones; other settings stay. Environment variables are not stored.
    /// The first context becomes the current one.
    Set {
        /// Name of the context
        #[arg(value_parser = contexts::name)]
        name: String,
    },
    /// Make a context the current one
    Use {
        /// Name of the context
        name: String,
    },
    /// Make no context the current one
    None,
    /// List the contexts
    ///
    /// JSON: contexts, each as in `context show`.
    List(OutputOption),
    /// Show a context, without its token
    ///
    /// JSON: name, current, servers, local_server, tls, ca_file, tls_server_name, token_file, has_stored_token, cert_file,
    /// key_file.
    Show {
        /// Name of the context [default: the current one]
        name: Option<String>,
        #[command(flatten)]
        output: OutputOption,
    },
    /// Delete a context; the files that it names stay, and its token stays valid
    Delete {
        /// Name of the context
        name: String,
    },
}

impl Context {
    pub(crate) fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        match self {
            Self::Set { name } => set(&name, options),
            Self::Use { name } => choose(Some(name.as_str()).filter(|it| *it != NONE)),
            Self::None => choose(None),
            Self::List(output) => {
                let all = Contexts::load()?;
                output
                    .output
                    .print(&List::of(&all, options.chosen(&all)), List::text)
            }
            Self::Show { name, output } => {
                let all = Contexts::load()?;
                let current = options.chosen(&all);
                let name = name.as_deref().or(current);
                let name = name.ok_or_else(|| {
                    Failure::failed("no context is current: see kelda context list")
                })?;
                output
                    .output
                    .print(&View::of(name, all.get(name)?, current), View::text)
            }
            Self::Delete { name } => {
                Contexts::update(|all| {
                    all.get(&name)?;
                    all.contexts.remove(&name);
                    all.current.take_if(|it| *it == name);
                    Ok(())
                })?;
                write_line(&format!("deleted context {name}"))
            }
        }
    }
}

fn set(name: &str, options: &ClientOptions) -> Result<(), Failure> {
    let mut typed = options.typed_settings()?;
    let files = [
        &mut typed.ca_file,
        &mut typed.token_file,
        &mut typed.cert_file,
        &mut typed.key_file,
    ];
    for file in files.into_iter().flatten() {
        // Links stay: in a mounted Secret, their targets change with each renewal.
        *file = absolute(&*file)?;
    }
    for server in &typed.servers {
        page::host_and_port(server)?;
    }
    let is_current = Contexts::update(|all| {
        if all.contexts.is_empty() {
            all.current = Some(name.to_owned());
        }
        let context = typed.over(all.contexts.remove(name).unwrap_or_default());
        if context.servers.is_empty() {
            return Err(Failure::usage("a new context needs --server"));
        }
        Security::of(&context)?.check(&context.servers)?;
        all.contexts.insert(name.to_owned(), context);
        Ok(options.chosen(all) == Some(name))
    })?;
    if is_current {
        note_overrides();
        write_line(&format!("saved context {name}, the current one"))
    } else {
        write_line(&format!(
            "saved context {name}; to make it the current one: kelda context use {name}"
        ))
    }
}

fn choose(name: Option<&str>) -> Result<(), Failure> {
    Contexts::update(|all| {
        name.map(|it| all.get(it)).transpose()?;
        all.current = name.map(str::to_owned);
        Ok(())
    })?;
    note_overrides();
    write_line(&format!("current context: {}", name.unwrap_or(NONE)))
}

/// Says which variables of this shell take precedence over the current context.
pub(super) fn note_overrides() {
    for variable in [
        "KELDA_CONTEXT",
        "KELDA_SERVER",
        "KELDA_TOKEN",
        "KELDA_TOKEN_FILE",
    ] {
        if std::env::var_os(variable).is_some() {
            write_stderr(&format!(
                "note: {variable} is set, and takes precedence over the current context"
            ));
        }
    }
}
