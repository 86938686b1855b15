//! The variables of the environment that begin with `KELDA_`.

use std::ffi::{OsStr, OsString};

use clap::Command;

use super::{
    flags::{find_flag, nearest},
    former,
    text::{clean, word},
};

const PREFIX: &str = "KELDA_";

/// A variable that looks like a setting, whether there is one or not.
pub(super) struct Variable {
    /// Its name, in which invisible characters are escaped.
    pub(super) shown: String,
    /// The flag that it stands for.
    pub(super) flag: String,
    pub(super) value: OsString,
    /// Whether its name has nothing around it, such as the byte order mark of an env file.
    pub(super) is_exact: bool,
}

/// Those of the variables that are Kelda's. An empty one says nothing.
pub(super) fn variables(
    all: impl IntoIterator<Item = (OsString, OsString)>,
) -> impl Iterator<Item = Variable> {
    all.into_iter().filter_map(|(name, value)| {
        let name = name.to_str()?;
        let setting = clean(name).strip_prefix(PREFIX)?;
        (!value.is_empty() && !is_service_link(setting, &value)).then(|| Variable {
            shown: name.escape_debug().to_string(),
            flag: word(setting),
            value,
            is_exact: clean(name) == name,
        })
    })
}

/// The variable of a flag.
pub(super) fn variable_of(flag: &str) -> String {
    format!("{PREFIX}{}", flag.to_uppercase().replace('-', "_"))
}

/// Kubernetes tells every process where its services are: one that is named kelda makes `KELDA_PORT=tcp://10.0.0.1:8080`,
/// `KELDA_SERVICE_HOST`, `KELDA_PORT_8080_TCP_ADDR` and more.
fn is_service_link(name: &str, text: &OsStr) -> bool {
    let is_address = |text: &str| text.starts_with("tcp://") || text.starts_with("udp://");
    text.to_str().is_some_and(is_address)
        || ["SERVICE_HOST", "SERVICE_PORT", "_TCP_", "_UDP_"]
            .iter()
            .any(|part| name.contains(part))
}

/// Variables that look like settings but are no flag of `command`, each with the one that may be meant.
pub fn unknown_variables(
    all: impl IntoIterator<Item = (OsString, OsString)>,
    command: &Command,
) -> Vec<(String, Option<String>)> {
    let unknown = variables(all).filter_map(|variable| {
        let meant = match find_flag(command, &variable.flag) {
            // The parser of the command line looks these up, by their exact names.
            Some(flag) if flag.get_env().is_some() && !variable.is_exact => Some(variable.flag),
            None if !former::has(&variable.flag) => nearest(command.clone(), &variable.flag),
            _ => return None,
        };
        Some((variable.shown, meant.as_deref().map(variable_of)))
    });
    unknown.collect()
}
