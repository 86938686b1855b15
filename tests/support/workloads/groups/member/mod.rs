//! A member on the generated stubs alone, which writes all that it does into the journal.
//!
//! It differs from a good client in one way: it acks and commits even what it knows to be lost, so that the broker must refuse it.

mod process;
mod stream;
mod work;

pub(super) use process::Process;
pub use process::serve_as_member;
pub(super) use stream::run;

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use kelda_proto::v1::{GroupMode, GroupTopics, QueueConfig, SubscribeHello};
use serde::{Deserialize, Serialize};

use super::{TOPIC, checker::Mode, group_name};

/// A session that outlasts every fault of a node.
const SESSION_MS: i32 = 25_000;
/// A session that a test waits out.
const BRIEF_SESSION_MS: i32 = 4000;
/// Longer than a test waits: no lease or revocation that the broker forgets is mended by running out.
const NEVER_MS: i32 = 300_000;

/// How a member behaves.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Profile {
    pub(super) id: u32,
    pub(super) journal: PathBuf,
    /// It calls the first, and the next after each failure.
    pub(super) nodes: Vec<SocketAddr>,
    /// The consumer groups in which its session is brief.
    pub(super) brief: Vec<Mode>,
    /// Its credit in records.
    pub(super) window: i64,
    /// How often it renews its credit.
    pub(super) tick: Duration,
    /// It acks or commits after so many ticks. Until then its records are in flight.
    pub(super) settle_ticks: u32,
}

/// What a test tells a member. It holds until the next order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Order {
    Work,
    /// Work, but give no partition up.
    Cling,
    /// Give no credit.
    Stall,
    /// Send only heartbeats.
    Hold,
    /// LOG: hold. Queues: work until a retry comes, and then hold. A suspect goes only to a member that holds nothing.
    HoldRetry,
    /// Let the leases end soon, and hold.
    Shorten,
    /// Settle, and close the stream.
    Leave,
}

impl Profile {
    /// A member that keeps up with any load, and first calls the node `first`.
    pub(super) fn new(id: u32, journal: &Path, mut nodes: Vec<SocketAddr>, first: usize) -> Self {
        let first = first % nodes.len();
        nodes.rotate_left(first);
        Self {
            id,
            journal: journal.to_owned(),
            nodes,
            brief: Vec::new(),
            window: 10_000,
            tick: Duration::from_millis(100),
            settle_ticks: 1,
        }
    }

    fn hello(&self, mode: Mode) -> SubscribeHello {
        let is_brief = self.brief.contains(&mode);
        SubscribeHello {
            mode: GroupMode::from(mode).into(),
            group: group_name(mode),
            topics: Some(GroupTopics {
                names: vec![TOPIC.to_owned()],
                prefix: String::new(),
            }),
            member_id: format!("member-{}", self.id),
            session_timeout_ms: if is_brief {
                BRIEF_SESSION_MS
            } else {
                SESSION_MS
            },
            revoke_timeout_ms: if mode == Mode::Log { NEVER_MS } else { 0 },
            config: (mode != Mode::Log).then(|| QueueConfig {
                lease_ms: Some(NEVER_MS),
                attempts_max: Some(1000),
                retry_delay_ms: Some(100),
                retry_delay_ms_max: Some(100),
                ..Default::default()
            }),
            ..Default::default()
        }
    }
}
