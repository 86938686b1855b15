//! Whose a data directory is. A node has it for itself, but the nodes of `dev --nodes` have directories of their own in it;
//! neither can use what the other made.

use std::path::Path;

use kelda_server::{
    config::Config,
    storage::{Marker, read_marker},
};

use super::dev::NODES_MAX;
use crate::failure::Failure;

/// Name of a node of `dev --nodes`, counted from 1, and of its directory.
pub(super) fn name(number: u16) -> String {
    format!("node{number}")
}

/// Checks that a node can have the directory for itself.
pub(super) fn check_alone(config: &Config) -> Result<(), Failure> {
    match nodes_in(config)? {
        0 => Ok(()),
        count => Err(refused(
            config.first_dir(),
            &format!("holds a development cluster: start it with kelda dev --nodes {count}"),
        )),
    }
}

/// Checks that so many nodes can have directories of their own in it, and that none is left out.
pub(super) fn check_cluster(config: &Config, count: u16) -> Result<(), Failure> {
    if let Some(marker) = owner(config, config.first_dir())? {
        let whose = format!("belongs to node {}: leave out --nodes", marker.node_name);
        return Err(refused(config.first_dir(), &whose));
    }
    match nodes_in(config)? {
        there if there > count => Err(refused(
            config.first_dir(),
            &format!("holds {there} nodes: use --nodes {there}"),
        )),
        _ => Ok(()),
    }
}

fn nodes_in(config: &Config) -> Result<u16, Failure> {
    let mut last = 0;
    for number in 1..=NODES_MAX {
        if owner(config, &config.first_dir().join(name(number)))?.is_some() {
            last = number;
        }
    }
    Ok(last)
}

fn owner(config: &Config, directory: &Path) -> Result<Option<Marker>, Failure> {
    if config.ephemeral {
        return Ok(None);
    }
    read_marker(directory).map_err(|error| Failure::failed(error.to_string()))
}

fn refused(directory: &Path, whose: &str) -> Failure {
    let directory = directory.display();
    Failure::failed(format!(
        "data directory {directory} {whose}, or choose another --data-dir"
    ))
}
