//! Takes the terminal, updates it until the user ends that, and gives it back as it was.

use std::{
    io::{self, IsTerminal as _},
    thread,
    time::{Duration, Instant},
};

use ratatui::crossterm::event::{self, Event, KeyCode, KeyModifiers};
use ratatui::crossterm::{cursor, execute};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::mpsc,
    time::{MissedTickBehavior, sleep, timeout},
};

use super::{INTERVAL_MIN, poll::Poll, screen::Screen, snapshot::Snapshot};
use crate::failure::Failure;

/// How long an answer may be overdue. A sound node takes a second while the catalog has no leader.
const OVERDUE_MAX: Duration = Duration::from_secs(3);

pub(super) async fn run(mut poll: Poll, interval: Duration) -> Result<(), Failure> {
    // An earlier frame would show sound nodes without an answer, and a busy cluster as idle. A frozen node is left behind.
    let _ = timeout(INTERVAL_MIN + OVERDUE_MAX, poll.measure()).await;
    let outcome = watch(poll, interval).await;
    outcome
        .and(ratatui::try_restore())
        .and(execute!(io::stdout(), cursor::Show))
        .map_err(|error| Failure::failed(format!("cannot use the terminal: {error}: try --once")))
}

async fn watch(mut poll: Poll, interval: Duration) -> io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    // Its `drop` panics if the terminal has vanished.
    let mut terminal = std::mem::ManuallyDrop::new(ratatui::try_init()?);
    let mut events = events();
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut screen = Screen::default();
    let mut hangup = std::pin::pin!(hangup());
    loop {
        let was_measured = poll.sources.are_measured();
        tokio::select! {
            // All are safe to cancel: requests stay in the poll, events in their channel.
            () = poll.next() => if was_measured {
                // One picture for each interval keeps the traffic of a remote terminal low.
                continue;
            },
            _ = ticks.tick() => {
                poll.sources.expire(Instant::now(), interval + OVERDUE_MAX);
                screen.history.add(&Snapshot::of(&poll.sources));
            }
            Some(event) = events.recv() => if let Event::Key(key) = event? {
                match key.code {
                    KeyCode::Char('q') => return Ok(()),
                    KeyCode::Char('c') if key.modifiers == KeyModifiers::CONTROL => return Ok(()),
                    KeyCode::Down => screen.scrolled += 1,
                    KeyCode::Up => screen.scrolled = screen.scrolled.saturating_sub(1),
                    _ => {}
                }
            },
            () = &mut hangup => return Ok(()),
            _ = terminate.recv() => return Ok(()),
            _ = interrupt.recv() => return Ok(()),
        }
        terminal.draw(|frame| screen.draw(frame, &Snapshot::of(&poll.sources)))?;
    }
}

/// Waits until the terminal is gone. SIGHUP may be ignored, and then crossterm reads the end of the input in a busy loop.
async fn hangup() {
    while io::stdout().is_terminal() {
        sleep(Duration::from_secs(1)).await;
    }
}

/// Keys and changes of size. Reading them blocks, so a thread does it, which ends with the process.
fn events() -> mpsc::Receiver<io::Result<Event>> {
    let (sender, events) = mpsc::channel(1);
    thread::spawn(move || while sender.blocking_send(event::read()).is_ok() {});
    events
}
