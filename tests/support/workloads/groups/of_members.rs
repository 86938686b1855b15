//! Members that come and go, die, stand still, or stop reading.

use std::time::Duration;

use rustix::process::Signal;
use tokio::time::{Instant, sleep};

use super::{
    QUEUES, Stage,
    checker::{Event, Mode},
    member::Order,
};

/// Once in so many rounds, a further member is killed that certainly has records in flight.
const LADEN_ROUNDS: usize = 50;

pub(super) async fn churn(stage: &mut Stage, round: usize) {
    // Every second one will be killed.
    let brief: &[Mode] = if round.is_multiple_of(2) {
        &Mode::ALL
    } else {
        &[]
    };
    stage.add_resident(round, brief).await;
    let oldest = stage.residents.pop_front().expect("one has joined");
    if oldest.profile.brief.is_empty() {
        oldest.leave(&mut stage.journal).await;
    } else {
        oldest.kill();
    }
    if round % LADEN_ROUNDS == 2 {
        let profile = stage.profile(round, &Mode::ALL);
        let guest = stage.guest(profile).await;
        let held = stage.fill(&guest, Order::Hold).await;
        let onset = stage.onset();
        guest.kill();
        stage.taken_over(onset, &held).await;
    }
}

/// Churn leaves residents with brief sessions. A fault of a node would end those, and their records would count as duplicates.
pub(super) async fn replace_brief_residents(stage: &mut Stage) {
    for node in 0..stage.residents.len() {
        let oldest = stage.residents.pop_front().expect("it was counted");
        if oldest.profile.brief.is_empty() {
            stage.residents.push_back(oldest);
        } else {
            stage.add_resident(node, &[]).await;
            oldest.leave(&mut stage.journal).await;
        }
    }
}

/// In the long run the member outlasts its processing timeout, is removed, and joins again without credit.
pub(super) async fn stall(stage: &mut Stage, gateway: usize) {
    let profile = stage.profile(gateway, &[]);
    let guest = stage.guest(profile).await;
    stage.fill(&guest, Order::Stall).await;
    let (mark, started) = (stage.journal.mark(), Instant::now());
    // By then each partition has records that the guest could be sent.
    stage.grown().await;
    loop {
        let onset = stage.onset();
        stage.flows(onset, None).await;
        stage.caught_up(&QUEUES).await;
        let Some(left) = stage.pace.checked_sub(started.elapsed()) else {
            break;
        };
        sleep(left.min(Duration::from_secs(5))).await;
    }
    for entry in &stage.journal.entries()[mark..] {
        let is_delivery = matches!(entry.event, Event::Delivered { .. });
        assert!(
            !is_delivery || entry.member != guest.profile.id,
            "without credit: {entry:?}"
        );
    }
    stage.dismiss(guest).await;
}

/// The member loses its session in LOG. In the queues it keeps the session, and loses only its leases.
pub(super) async fn freeze(stage: &mut Stage, gateway: usize) {
    let profile = stage.profile(gateway, &[Mode::Log]);
    let guest = stage.guest(profile).await;
    let held = stage.fill(&guest, Order::Hold).await;
    stage.order_residents(Order::HoldRetry).await;
    let onset = stage.onset();
    guest.note(&Mode::ALL, &Event::Struck);
    guest.order(Order::Shorten, &mut stage.journal).await;
    guest.signal(Signal::STOP);
    stage.taken_over(onset, &held).await;
    guest.signal(Signal::CONT);
    stage.fenced(&guest, &held).await;
    stage.dismiss(guest).await;
}
