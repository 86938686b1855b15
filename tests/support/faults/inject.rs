//! Each fault, from its start until the clients have got on under it. The stage then ends it.

use std::time::Duration;

use kelda_proto::v1::{RebalanceRequest, TransferLeadershipRequest};
use tokio::time::{sleep, timeout};

use super::{Hit, Kind, Role, Stage, liveness};
use crate::cluster::operator::service;

/// How long faults last at least in a long run.
const FREEZE: Duration = Duration::from_secs(10);
const CUT: Duration = Duration::from_secs(5);
/// In any run: longer than a brief session of a member, and shorter than the others.
const LINK_CUT: Duration = Duration::from_secs(8);
const HOUR_SECONDS: i64 = 3600;
const YEARS_SECONDS: i64 = 5 * 365 * 24 * HOUR_SECONDS;
/// How long calls are waited for that are to be given up.
const PATIENCE_MS: [u64; 8] = [1, 2, 3, 5, 8, 13, 21, 55];

impl Stage<'_> {
    pub(super) async fn inject(&mut self, hit: Hit) {
        let at = hit.victim;
        let victims = match hit.role {
            Role::All => 0..self.plan.nodes,
            _ => at..at + 1,
        };
        self.mark();
        match hit.kind {
            _ if hit.role == Role::Store => return self.outage(hit).await,
            Kind::Kill => victims.for_each(|at| self.cluster[at].kill()),
            Kind::Lose => {
                self.cluster[at].kill();
                liveness::check(&mut self.cluster, false).await;
            }
            Kind::CutPower => {
                let undone = self.cluster.crash(victims) as u64;
                self.outcome.sample("undone_writes", &[undone]);
                // Stopping the nodes takes long enough for a probe to get through.
                self.mark();
            }
            Kind::FailSync => {
                let undone = self.cluster.fail_sync(at).await as u64;
                self.outcome.sample("undone_writes", &[undone]);
                self.mark();
            }
            Kind::Restart => self.cluster[at].stop().await,
            Kind::Freeze => self.cluster[at].pause(),
            Kind::Cut | Kind::Mute | Kind::Deafen => return self.cut(hit).await,
            Kind::CutLink => self.cut_link(hit).await,
            Kind::Wipe | Kind::PutBack => return self.lose_disk(hit).await,
            Kind::Damage | Kind::ReadError => return self.damage(hit).await,
            Kind::JumpClock => {
                let seconds = match hit.role {
                    Role::Coordinator => HOUR_SECONDS,
                    _ => YEARS_SECONDS,
                };
                self.cluster.clock(at).jump(seconds * [1, -1, 0][hit.step]);
            }
            Kind::Depose => {
                for other in self.others(at) {
                    self.cluster.lead(hit.topic, other).await;
                    self.get_on(hit).await;
                }
            }
            Kind::CancelAdmin => self.cancel_admin(hit).await,
            Kind::Grow => self.grow_and_shrink(hit).await,
            _ => {
                let owner = &mut self.workloads[self.plan.target(hit.round)];
                owner.special(&mut self.cluster, hit).await;
            }
        }
        if hit.role == Role::All {
            self.heal().await;
        }
        self.get_on(hit).await;
        if hit.kind == Kind::Freeze {
            self.hold(FREEZE).await;
        }
    }

    /// Clients reach all nodes all the time.
    async fn cut(&mut self, hit: Hit) {
        let at = hit.victim;
        for other in self.others(at) {
            if hit.kind != Kind::Deafen {
                self.cluster.network().cut(at, other);
            }
            if hit.kind != Kind::Mute {
                self.cluster.network().cut(other, at);
            }
        }
        self.get_on(hit).await;
        for other in self.others(at) {
            // A connection needs both directions, whichever is cut.
            let port = self.cluster[other].options.ports.client;
            let network = self.cluster.network();
            assert!(!network.reaches(at, other, port), "it is not cut off");
        }
        self.hold(CUT).await;
    }

    /// Both nodes keep a majority and their leaders, so some calls cannot succeed until the link is back.
    async fn cut_link(&mut self, hit: Hit) {
        let other = match hit.coordinator {
            same if same == hit.victim => hit.gateway,
            coordinator => coordinator,
        };
        self.cluster.network().cut(hit.victim, other);
        self.cluster.network().cut(other, hit.victim);
        sleep(LINK_CUT).await;
        self.heal().await;
    }

    /// Acks, an election and a start must not need the store. Later, a frozen store carries out requests of the dead leader.
    async fn outage(&mut self, hit: Hit) {
        self.store.as_mut().expect("the plan has it").fail(hit.kind);
        self.hold(FREEZE).await;
        self.get_on(hit).await;
        let leader = self.cluster.leader(hit.topic, 0, None).await;
        self.cluster[leader].kill();
        self.cluster.heal().await;
        self.get_on(hit).await;
    }

    async fn cancel_admin(&self, hit: Hit) {
        let ids = self.cluster.ids().await;
        let mut service = service(&self.cluster, hit.victim).await;
        for (patience, node) in PATIENCE_MS.into_iter().zip(ids.iter().cycle()) {
            let patience = Duration::from_millis(patience);
            let transfer = TransferLeadershipRequest {
                topic: hit.topic.to_owned(),
                node_id: *node,
                ..Default::default()
            };
            // Whether it is answered after all does not matter.
            let _ = timeout(patience, service.transfer_leadership(transfer)).await;
            let _ = timeout(patience, service.rebalance(RebalanceRequest {})).await;
        }
    }

    fn others(&self, at: usize) -> Vec<usize> {
        (0..self.plan.nodes).filter(|it| *it != at).collect()
    }

    async fn hold(&self, time: Duration) {
        sleep(time * self.plan.is_long.into()).await;
    }
}
