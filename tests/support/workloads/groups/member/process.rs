//! A member of all three consumer groups in a process of its own: the same test binary once more.
//!
//! A binary that uses it calls [`serve_as_member`] in a test named `member_process`, or first in its `main`.

use std::{
    io::Write as _,
    process::{Child, Command, Stdio},
};

use rustix::process::{Pid, Signal, kill_process};
use tokio::sync::watch;

use super::{
    super::{
        checker::{Event, Mode},
        journal::{Journal, Pen},
    },
    Order, Profile, run,
};
use crate::wait::eventually;

const PROFILE: &str = "KELDA_TEST_MEMBER";

/// A child. It is killed when this is dropped.
pub(in super::super) struct Process {
    pub profile: Profile,
    child: Child,
}

/// What the child does: takes orders from its standard input, and exits. Returns at once in a process that is not a child.
pub async fn serve_as_member() {
    let Ok(profile) = std::env::var(PROFILE) else {
        return;
    };
    let profile: Profile = serde_json::from_str(&profile).expect("a profile");
    let (sender, orders) = watch::channel(Order::Work);
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            sender.send_replace(serde_json::from_str(&line).expect("an order"));
        }
        // The test is gone.
        std::process::exit(1);
    });
    let members = Mode::ALL.map(|mode| tokio::spawn(run(profile.clone(), mode, orders.clone())));
    let ended = futures::future::try_join_all(members).await;
    std::process::exit(ended.is_err().into());
}

impl Process {
    /// Starts it, and waits until it has joined.
    pub(crate) async fn start(profile: Profile, journal: &mut Journal) -> Self {
        let mark = journal.mark();
        let child = Command::new(std::env::current_exe().expect("this binary"))
            .args(["member_process", "--nocapture"])
            .env(
                PROFILE,
                serde_json::to_string(&profile).expect("plain data"),
            )
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn();
        let process = Self {
            profile,
            child: child.expect("it starts"),
        };
        process
            .does("joins", journal, mark, |it| {
                matches!(it, Event::Joined { .. })
            })
            .await;
        process
    }

    /// Waits for an event from a mark on in each consumer group, and returns them.
    pub(crate) async fn does(
        &self,
        what: &str,
        journal: &mut Journal,
        mark: usize,
        is_it: fn(&Event) -> bool,
    ) -> Vec<(Mode, Event)> {
        let id = self.profile.id;
        let mut events = Vec::new();
        for mode in Mode::ALL {
            let what = format!("member {id} {what} in {mode:?}");
            let found = journal.find(&what, mark, |it| {
                (it.mode, it.member) == (mode, id) && is_it(&it.event)
            });
            events.push((mode, found.await.event));
        }
        events
    }

    /// Gives an order, and waits until it holds.
    pub(crate) async fn order(&self, order: Order, journal: &mut Journal) {
        let mark = journal.mark();
        let line = serde_json::to_string(&order).expect("plain data") + "\n";
        let mut input = self.child.stdin.as_ref().expect("a pipe");
        input.write_all(line.as_bytes()).expect("it runs");
        self.does("obeys", journal, mark, |it| *it == Event::Obeyed)
            .await;
    }

    /// Writes into the journal in its name.
    pub(crate) fn note(&self, modes: &[Mode], event: &Event) {
        for mode in modes {
            Pen::new(&self.profile.journal, *mode, self.profile.id).write(event.clone());
        }
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("it is ours");
    }

    /// Kills it as kill -9 does.
    pub(crate) fn kill(mut self) {
        assert_eq!(
            self.child.try_wait().expect("it is ours"),
            None,
            "it ended by itself"
        );
        self.note(&Mode::ALL, &Event::Struck);
        self.signal(Signal::KILL);
    }

    pub(crate) async fn leave(mut self, journal: &mut Journal) {
        self.order(Order::Leave, journal).await;
        let look = || std::future::ready(self.child.try_wait().expect("it is ours"));
        let ended = eventually("a member leaves", look).await;
        assert!(ended.success(), "a member does not leave in order: {ended}");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail only if it has ended, which is what is wanted.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
