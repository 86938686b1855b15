//! Tells the catalog's leader what this node leads: at once when it leads something else or members change, and now and
//! then for the load.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use kelda_consensus::Led;
use kelda_proto::{
    internal::v1::{ClosedReplica, PartitionReport, ReportRequest},
    v1::RetentionHold,
};
use kelda_types::{NodeId, RaftGroupId, lock::Locked as _};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{
    Placement,
    replica_health::{self, Lags, Watched},
};
use crate::{partition::Partition, peer::peer_client};

/// Changes within this time go into one report: a node that comes or goes changes many partitions.
const GATHER: Duration = Duration::from_millis(200);
/// When a report that was not taken is sent again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How often to check whether all replicas have their records, while there is a partition that does not sleep.
const LAG_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Without followers nothing can lag, and the check only finds damage. Then it is rarer the more partitions it has to scan.
const PAUSES_WITHOUT_FOLLOWERS: u32 = 60;
/// Reports of the load that a node leaves out in a row while all its groups sleep. A purge may still change the stored bytes.
const SKIPPED_WHILE_ASLEEP: u32 = 9;
/// How long the catalog's leader may take to answer.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// What was told before.
#[derive(Default)]
struct Reporting {
    /// Bytes that had come in when the load was last measured.
    measured: HashMap<RaftGroupId, Measured>,
    watched: Watched,
    /// The result of the last check.
    lags: Lags,
    reported: Option<Reported>,
    /// Whether the last report had no partition with another member, and no lag to take back.
    lacks_followers: bool,
}

/// What was told without the load.
#[derive(PartialEq, Eq)]
struct Reported {
    /// To whom, in which term of theirs: in the next one they have forgotten.
    to: (NodeId, u64),
    /// Term in which each partition is led, and the entry that made its members.
    led: BTreeMap<u64, (u64, u64)>,
    lags: Lags,
    closed: Vec<ClosedReplica>,
    holds: BTreeMap<u64, RetentionHold>,
}

struct Measured {
    at: Instant,
    end_bytes: u64,
    per_second: u64,
}

/// Reports until the broker ends: every `interval`, and more rarely from when all groups sleep until the check after a wake-up.
pub(crate) async fn run(placement: Arc<Placement>, interval: Duration) {
    let mut reporting = Reporting::default();
    let mut directory = placement.lookup.watch();
    let mut changes = placement.raft_groups.changes();
    let mut due = Instant::now() + interval;
    let mut checked = Instant::now();
    let mut measured_in = None;
    loop {
        let pause = directory.borrow_and_update().pause();
        changes.mark_unchanged();
        let measure = Instant::now() >= due;
        if measure {
            due = Instant::now() + interval;
            measured_in = placement.raft_groups.asleep();
        }
        let taken = reporting.report(&placement, measure).await;
        let asleep = placement.raft_groups.asleep();
        let next = if !taken {
            due.min(Instant::now() + RETRY_INTERVAL)
        } else if asleep.is_some() && asleep == measured_in && reporting.is_idle() {
            // A group that wakes ends this wait, by the check that it makes due.
            due + interval * SKIPPED_WHILE_ASLEEP
        } else {
            due
        };
        let check_interval = match reporting.lacks_followers {
            true => LAG_CHECK_INTERVAL.max(pause * PAUSES_WITHOUT_FOLLOWERS),
            false => LAG_CHECK_INTERVAL,
        };
        // All only tell that something may be different, and all of it is checked then.
        let mut is_check_due = false;
        tokio::select! {
            biased;
            changed = directory.changed() => match changed {
                Ok(()) => sleep(pause).await,
                Err(_) => return,
            },
            Ok(()) = changes.changed() => sleep(GATHER.max(pause)).await,
            () = placement.holds_changed.notified() => sleep(GATHER.max(pause)).await,
            () = sleep_until(next) => continue,
            () = placement.raft_groups.rest(check_interval, asleep) => is_check_due = true,
        }
        // Changes that never end must not put the check off.
        if is_check_due || checked.elapsed() >= check_interval {
            reporting.check(&placement).await;
            checked = Instant::now();
        }
    }
}

impl Reporting {
    /// Whether the last report had no load.
    fn is_idle(&self) -> bool {
        self.measured.values().all(|it| it.per_second == 0)
    }

    /// Checks how far the replicas of the partitions are that this node leads.
    async fn check(&mut self, placement: &Placement) {
        let directory = placement.lookup.directory();
        self.lags.clear();
        let mut led = HashSet::new();
        for partition in directory.partitions() {
            let raft_group = partition.raft_group.id();
            if partition.raft_group.led().is_some() {
                led.insert(raft_group);
                let lagging = self.watched.check(partition).await;
                if !lagging.is_empty() {
                    self.lags.insert(raft_group, lagging);
                }
            }
        }
        self.watched.retain(|raft_group| led.contains(&raft_group));
        let lags = self.lags.iter();
        let lagging =
            lags.flat_map(|(raft_group, all)| all.iter().map(|it| (*raft_group, it.node)));
        *placement.lagging_replicas.locked() = lagging.collect();
    }

    /// Reports if there is something to tell. Returns whether the catalog's leader knows everything now.
    async fn report(&mut self, placement: &Placement, measure: bool) -> bool {
        let catalog = placement.catalog.group();
        let Some(to) = catalog.leader() else {
            self.reported = None;
            return false;
        };
        let directory = placement.lookup.directory();
        let led = directory
            .partitions()
            .filter_map(|it| Some((it, it.raft_group.led()?)));
        let partitions: Vec<_> = led
            .map(|(it, led)| self.describe(placement, it, &led, measure))
            .collect();
        self.lacks_followers = self.lags.is_empty()
            && partitions
                .iter()
                .all(|it| it.voters.len() + it.learners.len() == 1);
        if measure {
            let led: HashSet<u64> = partitions.iter().map(|it| it.group).collect();
            self.measured
                .retain(|raft_group, _| led.contains(&raft_group.0));
        }
        let closed = replica_health::closed(&directory, placement.raft_groups.node());
        let now = Reported {
            to: (to, catalog.term()),
            led: partitions
                .iter()
                .map(|it| (it.group, (it.term, it.membership_index)))
                .collect(),
            lags: self.lags.clone(),
            closed: closed.clone(),
            holds: partitions
                .iter()
                .filter_map(|it| Some((it.group, it.retention_hold.clone()?)))
                .collect(),
        };
        if self.reported.as_ref() == Some(&now) && !measure {
            return true;
        }
        let taken = send(placement, to, ReportRequest { partitions, closed }).await;
        self.reported = taken.then_some(now);
        taken
    }

    fn describe(
        &mut self,
        placement: &Placement,
        partition: &Partition,
        led: &Led,
        measure: bool,
    ) -> PartitionReport {
        let raft_group = &partition.raft_group;
        let members = &led.members;
        let log = partition.log().ok();
        let end_bytes = log.map_or(0, |log| log.bounds().end_bytes);
        let now = Instant::now();
        let measured = self.measured.entry(raft_group.id()).or_insert(Measured {
            at: now,
            end_bytes,
            per_second: 0,
        });
        let elapsed_ms = u64::try_from((now - measured.at).as_millis()).unwrap_or(u64::MAX);
        if measure && elapsed_ms > 0 {
            let came = end_bytes.saturating_sub(measured.end_bytes);
            *measured = Measured {
                at: now,
                end_bytes,
                per_second: came.saturating_mul(1000) / elapsed_ms,
            };
        }
        let lagging = self.lags.get(&raft_group.id()).into_iter().flatten();
        PartitionReport {
            group: raft_group.id().0,
            leader: 0,
            voters: members.voters.iter().map(|id| id.0).collect(),
            learners: members.learners.iter().map(|id| id.0).collect(),
            bytes_per_second: measured.per_second,
            stored_bytes: log.map_or(0, |log| log.raft_group.stored_bytes()),
            term: led.term,
            membership_index: led.membership_index.0,
            lagging: lagging.copied().map(Into::into).collect(),
            retention_hold: log.and_then(|log| Some((placement.hold_of)(log)?.0)),
        }
    }
}

async fn send(placement: &Placement, to: NodeId, report: ReportRequest) -> bool {
    if to == placement.raft_groups.node() {
        return !placement.overviews.take_report(to, &report).not_leader;
    }
    let Ok(mut client) = peer_client(&placement.raft_groups, to) else {
        return false;
    };
    let response = tokio::select! {
        response = timeout(RESPONSE_TIMEOUT, client.report(report)) => response,
        // A frozen leader must not hold up what the next one waits for.
        () = placement.catalog.group().leader_changed(Some(to)) => return false,
    };
    match response {
        Ok(Ok(response)) => {
            let taken = !response.into_inner().not_leader;
            tracing::debug!(node = %to, taken, "reported the partitions that this node leads");
            taken
        }
        Ok(Err(status)) => {
            tracing::debug!(node = %to, %status, "report was refused");
            false
        }
        Err(_) => false,
    }
}
