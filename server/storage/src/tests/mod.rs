//! Tests of the whole crate. Codecs, keys and layouts have their tests beside the code.

mod crash;
mod damage;
mod disk;
mod files;
mod model;
mod one_group;
mod suite;
mod support;
mod volumes;
mod volumes_damaged;
mod writers;

use super::{Directory, File};
