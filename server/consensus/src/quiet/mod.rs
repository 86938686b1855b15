//! Finds groups that have nothing to do. They cost nothing as it is, see `pulse.rs`; once all groups of a node are quiet,
//! whoever looks after them rests too, see `stir.rs`.

pub(super) mod absence;
pub(super) mod beat;
pub(super) mod pulse;
pub(super) mod seat;
pub(super) mod signs;
pub(super) mod stir;
pub(super) mod touch;

use std::{sync::Arc, time::Duration};

use kelda_types::NodeId;
use openraft::{ServerState, async_runtime::WatchReceiver};
use seat::Seat;
use signs::Signs;
use tokio::time::sleep;

use super::Groups;

/// How often to look, while there is a group that is not quiet.
const LOOK_AGAIN: Duration = Duration::from_secs(1);
/// Looks without anything asked after which a group may be quiet.
const QUIET_LOOKS: u64 = 5;

impl Groups {
    /// Notes which groups have nothing to do. Sends nothing, but where a member may have missed something.
    pub async fn watch_quiet(self) {
        let stir = Arc::clone(self.home.inbox.stir());
        let signs = self.home.inbox.signs();
        loop {
            let count = stir.count();
            let mut is_asleep = true;
            for seat in self.home.inbox.seats().iter().filter(|it| !it.is_quiet()) {
                is_asleep = false;
                if seat.quiet_looks() < QUIET_LOOKS {
                    continue;
                }
                match stands(seat, signs) {
                    Stands::Settled => seat.fall_quiet(),
                    // It may have missed what nobody says twice.
                    Stands::Behind => seat.doubt(),
                    Stands::Unsettled => {}
                }
            }
            if is_asleep {
                stir.found_asleep(count);
                stir.stirred(count).await;
            } else {
                sleep(LOOK_AGAIN).await;
            }
        }
    }
}

/// How a group stands of which nothing was asked lately.
enum Stands {
    /// Everything is done that was begun.
    Settled,
    /// Something is going on.
    Unsettled,
    /// This member follows a leader, and has entries of which it does not know whether they are committed.
    Behind,
}

/// Members that are dead do not count while the rest is a quorum: they get what they lack when they come back.
fn stands(seat: &Seat, signs: &Signs) -> Stands {
    let leader = seat.leader();
    let metrics = seat.raft.metrics();
    let metrics = metrics.borrow_watched();
    let Some(leader) = leader.filter(|leader| *leader == metrics.id || signs.lives(*leader)) else {
        return Stands::Unsettled;
    };
    let has_applied = metrics
        .last_applied
        .is_some_and(|id| metrics.last_log_index == Some(id.index));
    if leader != metrics.id {
        return match has_applied {
            true => Stands::Settled,
            false => Stands::Behind,
        };
    }
    let membership = metrics.membership_config.membership();
    // A change of members is under way.
    if !has_applied || membership.get_joint_config().len() != 1 {
        return Stands::Unsettled;
    }
    let lives = |node: &NodeId| *node == metrics.id || signs.lives(*node);
    let has_all = |node: &NodeId| {
        let replication = metrics.replication.as_ref();
        *node == metrics.id
            || replication.and_then(|matched| matched.get(node)?.as_ref())
                == metrics.last_applied.as_ref()
    };
    let voters: Vec<NodeId> = membership.voter_ids().collect();
    let living = voters.iter().filter(|node| lives(node)).count();
    let mut members = membership.nodes().map(|(node, _)| node);
    let is_settled = metrics.state == ServerState::Leader
        // A sole voter with a learner is in the middle of a move.
        && (voters.len() > 1 || membership.nodes().count() == 1)
        && living * 2 > voters.len()
        && members.all(|node| !lives(node) || has_all(node));
    match is_settled {
        true => Stands::Settled,
        false => Stands::Unsettled,
    }
}
