//! Ports that no other test takes, in this process or another, whether their node runs or not.
//!
//! The tests of the command line include this file, since they run at the same time.

use std::{
    fs::{self, File},
    hash::{BuildHasher as _, Hasher as _},
    net::{Ipv4Addr, TcpListener, UdpSocket},
    sync::Arc,
};

/// Below the ports that systems give to outgoing connections, which would otherwise take one while its node is down.
const FIRST: u16 = 10_000;
const COUNT: u16 = 20_000;

/// The Raft port is this far above the cluster port.
pub(crate) const RAFT_ABOVE: u16 = 1000;

/// A port stays reserved until this is dropped.
pub(crate) type Leases = Vec<Arc<File>>;

/// The first of so many consecutive cluster ports, which are reserved with their Raft ports.
pub(crate) fn cluster_ports(count: u16) -> (u16, Leases) {
    let distances = (0..count).flat_map(|node| [node, node + RAFT_ABOVE]);
    lease(&Vec::from_iter(distances))
}

/// A port that is free together with those at these distances above it.
pub(crate) fn lease(distances: &[u16]) -> (u16, Leases) {
    let random = std::hash::RandomState::new().build_hasher().finish();
    let start = u16::try_from(random % u64::from(COUNT)).expect("it is below");
    let candidates = (0..COUNT).map(|step| FIRST + (start + step) % COUNT);
    for port in candidates {
        let leases = distances
            .iter()
            .map(|above| take(port + above).map(Arc::new));
        if let Some(leases) = leases.collect() {
            return (port, leases);
        }
    }
    panic!("all ports from {FIRST} on are taken");
}

/// Something that only one test may have at a time, whichever process it is in.
pub(crate) fn lock(name: &str) -> Option<File> {
    // Locks end with their process, however it ends; the files may stay.
    // Each user has a directory, since nobody else may write to it.
    let user = rustix::process::geteuid().as_raw();
    let directory = std::env::temp_dir().join(format!("kelda-test-locks-{user}"));
    fs::create_dir_all(&directory).expect("a directory");
    let file = File::create(directory.join(name)).ok()?;
    file.try_lock().ok()?;
    Some(file)
}

fn take(port: u16) -> Option<File> {
    let file = lock(&port.to_string())?;
    let at = (Ipv4Addr::LOCALHOST, port);
    TcpListener::bind(at).ok()?;
    UdpSocket::bind(at).ok()?;
    Some(file)
}
