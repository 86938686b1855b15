//! Failing stores, small disks, new leaders and old nodes.

mod disk;
mod reports;
mod rolling;
mod s3;
