//! Tests of the whole crate. Codecs, keys and layouts have their tests beside the code.

mod caches;
mod checkpoints;
mod compaction;
mod crash;
mod damage;
mod disk;
mod failed_sync;
mod files;
mod full_disk;
mod model;
mod one_group;
mod salvage;
mod suite;
mod support;
mod unapplied;
mod volumes;
mod volumes_damaged;
mod wal;
mod writers;

use super::{Directory, File, RandomAccess};
