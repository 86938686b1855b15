//! Topics whose older records are in a bucket.

mod backups;
mod commands;
mod faults;
mod fixtures;
mod leaders;
mod legacy;
mod model;
mod objects;
mod owners;
mod page;
mod rates;
mod reads;
mod recovery;
mod settings;
mod uploads;
mod verify;
