//! Faults meet a guest that has records in flight in each consumer group.
//!
//! Unless a fault strikes the guest, it must keep its session and its leases, and the checker allows no duplicate.

use kelda_proto::GROUPS_TOPIC;

use super::{
    QUEUES, Stage, TOPIC,
    checker::{Event, Mode},
    member::Order,
    of_members,
};
use crate::{
    cluster::Cluster,
    faults::{Hit, Kind, Outcome, Role},
    workloads::{Hooks, Load},
};

/// What a fault does to the guest.
#[derive(Clone, Copy, PartialEq)]
enum Fate {
    Resumes,
    /// It knows only one node, which loses all others.
    Isolated,
    /// That node loses only the coordinator.
    Unlinked,
    /// A clock jumps back while its leases are about to end. They must not last for hours.
    Expires,
}

fn fate(hit: Hit) -> Fate {
    match (hit.kind, hit.role, hit.step) {
        (Kind::Cut, Role::Gateway, _) => Fate::Isolated,
        (Kind::CutLink, Role::Gateway, _) => Fate::Unlinked,
        (Kind::JumpClock, _, 1) => Fate::Expires,
        _ => Fate::Resumes,
    }
}

#[tonic::async_trait(?Send)]
impl Hooks for Stage {
    fn topic(&self) -> &'static str {
        TOPIC
    }

    fn coordinated_in(&self) -> Option<&'static str> {
        Some(GROUPS_TOPIC)
    }

    async fn before(&mut self, _: &Cluster, hit: Hit) {
        if hit.kind.owner() == Some(Load::Groups) {
            return;
        }
        of_members::replace_brief_residents(self).await;
        let mut profile = self.profile(hit.gateway, &[]);
        if matches!(fate(hit), Fate::Isolated | Fate::Unlinked) {
            profile.brief = Mode::ALL.to_vec();
            profile.nodes.truncate(1);
        }
        let guest = self.guest(profile).await;
        let mut held = self.fill(&guest, Order::Hold).await;
        self.fault = self.onset();
        guest.note(&guest.profile.brief, &Event::Struck);
        if fate(hit) == Fate::Isolated {
            self.order_residents(Order::HoldRetry).await;
        } else if fate(hit) == Fate::Expires {
            held.retain(|(mode, _)| QUEUES.contains(mode));
            guest.note(&QUEUES, &Event::Struck);
            guest.order(Order::Shorten, &mut self.journal).await;
        }
        self.victim = Some((guest, held));
    }

    async fn special(&mut self, _: &mut Cluster, hit: Hit) {
        match hit.kind {
            Kind::ChurnMembers => of_members::churn(self, hit.round).await,
            Kind::StallMember => of_members::stall(self, hit.gateway).await,
            _ => of_members::freeze(self, hit.gateway).await,
        }
    }

    async fn during(&mut self, _: &Cluster, hit: Hit) {
        let Some((guest, held)) = self.victim.take() else {
            return;
        };
        match fate(hit) {
            Fate::Isolated | Fate::Expires => self.taken_over(self.fault, &held).await,
            Fate::Unlinked => {}
            Fate::Resumes => {
                let now = self.onset();
                if hit.kind == Kind::JumpClock {
                    // If the jump ends a lease or a session meanwhile, the checker finds duplicates.
                    self.flows(now, None).await;
                }
                guest.order(Order::Work, &mut self.journal).await;
                let recovery_ms = self.flows(now, Some(&guest)).await;
                if hit.kind != Kind::JumpClock {
                    self.recoveries_ms.push(recovery_ms);
                }
                self.caught_up(&Mode::ALL).await;
            }
        }
        self.victim = Some((guest, held));
    }

    async fn after(&mut self, _: &Cluster, hit: Hit) {
        let Some((guest, held)) = self.victim.take() else {
            return;
        };
        match fate(hit) {
            Fate::Isolated => self.fenced(&guest, &held).await,
            Fate::Expires => guest.note(&QUEUES, &Event::Recovered),
            Fate::Resumes | Fate::Unlinked => {}
        }
        self.dismiss(guest).await;
    }

    async fn judge(self: Box<Self>, _: &Cluster, outcome: &mut Outcome) {
        self.finish(outcome).await;
    }
}
