//! Nodes that die, are cut off, or have a wrong clock, while a member has records in flight in each consumer group.

use std::time::Duration;

use super::{
    checker::{Event, Mode},
    member::Order,
    stage::{QUEUES, Stage},
};
use crate::cluster::Build;

const HOUR_SECONDS: i64 = 3600;

/// How long a single link is cut: longer than a brief session, and shorter than the others.
const LINK_CUT: Duration = Duration::from_secs(8);

pub(super) async fn kill_coordinator(stage: &mut Stage) {
    let (gateway, coordinator) = (stage.gateway().await, stage.coordinator().await);
    kill(stage, gateway, coordinator).await;
}

pub(super) async fn kill_gateway(stage: &mut Stage) {
    let gateway = stage.gateway().await;
    kill(stage, gateway, gateway).await;
}

pub(super) async fn upgrade(stage: &mut Stage, node: usize) {
    stage.cluster[node].options.build = Build::This;
    let gateway = stage.gateway().await;
    kill(stage, gateway, node).await;
}

/// No member is struck, so the checker allows no duplicate.
async fn kill(stage: &mut Stage, called: usize, killed: usize) {
    let profile = stage.profile(called, &[]);
    let guest = stage.guest(profile).await;
    stage.fill(&guest, Order::Hold).await;
    let onset = stage.onset();
    stage.cluster[killed].kill();
    guest.order(Order::Work, &mut stage.journal).await;
    let recovery_ms = stage.flows(onset, Some(&guest)).await;
    stage.note_recovery(recovery_ms);
    stage.caught_up(&Mode::ALL).await;
    stage.cluster[killed].start();
    stage.cluster.ready().await;
    guest.leave(&mut stage.journal).await;
}

/// The member knows no other node. In turns, its node loses both others, or only the coordinator.
pub(super) async fn cut_gateway(stage: &mut Stage, round: u32) {
    let (gateway, coordinator) = (stage.gateway().await, stage.coordinator().await);
    let mut profile = stage.profile(gateway, &Mode::ALL);
    profile.nodes.truncate(1);
    let guest = stage.guest(profile).await;
    let held = stage.fill(&guest, Order::Hold).await;
    let onset = stage.onset();
    if round.is_multiple_of(2) {
        stage.order_residents(Order::HoldRetry).await;
        guest.note(&Mode::ALL, &Event::Struck);
        stage.cluster.network().isolate(&[gateway]);
        stage.taken_over(onset, &held).await;
        stage.cluster.network().heal();
        stage.fenced(&guest, &held).await;
    } else {
        // Both nodes keep a majority and what they lead, so some records cannot flow until the link is back.
        guest.note(&Mode::ALL, &Event::Struck);
        stage.cluster.network().cut(gateway, coordinator);
        stage.cluster.network().cut(coordinator, gateway);
        tokio::time::sleep(LINK_CUT).await;
        stage.cluster.network().heal();
    }
    stage.dismiss(guest).await;
}

pub(super) async fn jump_clock(stage: &mut Stage) {
    let profile = stage.profile(stage.gateway().await, &[]);
    let guest = stage.guest(profile).await;
    stage.fill(&guest, Order::Hold).await;
    let coordinator = stage.coordinator().await;
    // If this ends a lease or a session, the checker finds duplicates.
    stage.cluster.clock(coordinator).jump(HOUR_SECONDS);
    let onset = stage.onset();
    stage.flows(onset, None).await;
    guest.order(Order::Work, &mut stage.journal).await;
    stage.flows(onset, Some(&guest)).await;

    // Leases that are about to end must not last for hours.
    let mut held = stage.fill(&guest, Order::Hold).await;
    held.retain(|(mode, _)| QUEUES.contains(mode));
    let onset = stage.onset();
    guest.note(&QUEUES, &Event::Struck);
    guest.order(Order::Shorten, &mut stage.journal).await;
    stage.cluster.clock(coordinator).jump(-HOUR_SECONDS);
    stage.taken_over(onset, &held).await;
    guest.note(&QUEUES, &Event::Recovered);
    stage.dismiss(guest).await;
    stage.cluster.clock(coordinator).jump(0);
}
