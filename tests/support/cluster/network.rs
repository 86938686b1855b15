//! A network of its own for each node, joined by a bridge that this process is on too: what nodes say to each other
//! can be cut by pairs and in one direction, UDP as well as TCP, without their noticing anything but silence.
//!
//! The bridge has a namespace of its own too: in that of this machine its packets would pass the machine's firewall, which
//! loses them where a container engine has set the policy of the FORWARD chain to DROP.
//!
//! Needs Linux and the right to make networks, which root has.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::ErrorKind,
    net::{Ipv4Addr, SocketAddr, TcpStream},
    process::{Command, Output},
    time::Duration,
};

use super::leases::lock;

/// Networks of tests at a time.
const NETWORKS: u8 = 200;

/// Hosts of a network from this number on are nodes.
const FIRST_HOST: u8 = 11;

/// An address of the link layer that nobody has.
const NOBODY: &str = "02:00:00:00:00:01";

/// How long a connection may take that is only a few hops of this machine's memory away.
const CONNECT_SECONDS: &str = "0.5";

/// The bridge, in its namespace.
const BRIDGE: &str = "bridge";

/// A port that nobody listens on: who reaches its host is refused.
const DISCARD: u16 = 9;
const REFUSED_WITHIN: Duration = Duration::from_secs(5);

/// A network with a place for each node.
pub struct Network {
    number: u8,
    places: usize,
    /// Packets from the first to the second are lost.
    cuts: BTreeSet<(usize, usize)>,
    _lease: File,
}

impl Network {
    /// Makes a network, or says that it is skipped where this user may not.
    pub fn create(places: usize) -> Option<Self> {
        let (number, lease) = (0..NETWORKS)
            .find_map(|number| Some((number, lock(&format!("network-{number}"))?)))
            .expect("fewer tests than networks");
        let network = Self {
            number,
            places,
            cuts: BTreeSet::new(),
            _lease: lease,
        };
        // A test that was killed may have left something.
        network.remove();
        let hub = network.hub();
        let made = run(&format!("netns add {hub}"));
        if !made.is_ok_and(|output| output.status.success()) {
            crate::skip("this user cannot make networks");
            return None;
        }
        let (mine, host) = (network.link(), network.host(1));
        ip(&format!("-n {hub} link add {BRIDGE} type bridge"));
        ip(&format!("-n {hub} link set {BRIDGE} up"));
        ip(&format!(
            "link add {mine} type veth peer name host netns {hub}"
        ));
        ip(&format!("-n {hub} link set host master {BRIDGE} up"));
        ip(&format!("address add {host}/24 dev {mine}"));
        ip(&format!("link set {mine} up"));
        for at in 0..places {
            let (space, address) = (network.space(at), network.address(at));
            ip(&format!("netns add {space}"));
            ip(&format!(
                "-n {space} link add eth0 type veth peer name place{at} netns {hub}"
            ));
            ip(&format!("-n {hub} link set place{at} master {BRIDGE} up"));
            ip(&format!("-n {space} address add {address}/24 dev eth0"));
            ip(&format!("-n {space} link set eth0 up"));
            ip(&format!("-n {space} link set lo up"));
        }
        network.check();
        Some(network)
    }

    /// The address of a place.
    pub fn address(&self, at: usize) -> Ipv4Addr {
        let host = u8::try_from(at).expect("few places");
        self.host(FIRST_HOST + host)
    }

    /// The name of the network namespace of a place.
    pub fn space(&self, at: usize) -> String {
        format!("kelda-test-{}-{at}", self.number)
    }

    /// Loses all packets from one place to another.
    pub fn cut(&mut self, from: usize, to: usize) {
        let (space, address) = (self.space(from), self.address(to));
        let entry = format!("{address} lladdr {NOBODY} nud permanent dev eth0");
        ip(&format!("-n {space} neighbour replace {entry}"));
        self.cuts.insert((from, to));
    }

    /// Lets a place receive so many megabits a second, behind a queue of 400 ms.
    pub fn slow_down(&self, at: usize, megabits: u32) {
        let (hub, queue) = (
            self.hub(),
            format!("tbf rate {megabits}mbit burst 32k latency 400ms"),
        );
        ip(&format!(
            "netns exec {hub} tc qdisc add dev place{at} root {queue}"
        ));
    }

    /// Loses all packets between these places and all others.
    pub fn isolate(&mut self, places: &[usize]) {
        for place in places {
            for other in (0..self.places).filter(|other| !places.contains(other)) {
                self.cut(*place, other);
                self.cut(other, *place);
            }
        }
    }

    /// Whether a connection is made from one place to a port of another.
    pub fn reaches(&self, from: usize, to: usize, port: u16) -> bool {
        let connect = format!("exec 3<>/dev/tcp/{}/{port}", self.address(to));
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.space(from)]);
        command.args(["timeout", CONNECT_SECONDS, "bash", "-c", &connect]);
        let output = command.output().expect("it ran before");
        output.status.success()
    }

    /// Loses nothing any more.
    pub fn heal(&mut self) {
        for (from, to) in std::mem::take(&mut self.cuts) {
            let (space, address) = (self.space(from), self.address(to));
            ip(&format!("-n {space} neighbour delete {address} dev eth0"));
        }
    }

    pub(super) fn host(&self, host: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 213, self.number, host)
    }

    /// The name of the namespace of the bridge.
    fn hub(&self) -> String {
        format!("kelda-test-{}-hub", self.number)
    }

    /// The name of this process's link to the bridge.
    fn link(&self) -> String {
        format!("kelda-{}", self.number)
    }

    /// Fails if this process does not reach the places: every test would, without saying why.
    fn check(&self) {
        for at in 0..self.places {
            let address = SocketAddr::from((self.address(at), DISCARD));
            let error = TcpStream::connect_timeout(&address, REFUSED_WITHIN)
                .expect_err("nobody listens there");
            assert!(
                error.kind() == ErrorKind::ConnectionRefused,
                "a network of its own for each node needs packets to and from {address}, which get lost: {error}; allow \
                 10.213.0.0/16 in this machine's firewall, see `iptables -S` and `nft list ruleset`"
            );
        }
    }

    /// Removes what there is, of this or an earlier network of this number.
    fn remove(&self) {
        let mine = format!("kelda-test-{}-", self.number);
        // Links go with their namespaces, but later.
        let _ = run(&format!("link delete {}", self.link()));
        let spaces = fs::read_dir("/run/netns").into_iter().flatten().flatten();
        for space in spaces.map(|space| space.file_name().to_string_lossy().into_owned()) {
            if space.starts_with(&mine) {
                let _ = run(&format!("netns delete {space}"));
            }
        }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.remove();
    }
}

fn run(arguments: &str) -> std::io::Result<Output> {
    Command::new("ip").args(arguments.split(' ')).output()
}

/// Runs a command that works if making the network did.
fn ip(arguments: &str) {
    let output = run(arguments).expect("it ran before");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "ip {arguments}: {errors}");
}
