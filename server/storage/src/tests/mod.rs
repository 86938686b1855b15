//! Tests of the whole crate. Codecs, keys and layouts have their tests beside the code.

mod checkpoints;
mod crash;
mod damage;
mod disk;
mod files;
mod full_disk;
mod model;
mod one_group;
mod suite;
mod support;
mod volumes;
mod volumes_damaged;
mod wal;
mod writers;

use super::{Directory, File};
