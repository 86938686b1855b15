//! `kelda consume --group`: runs a member until it has a reason to end.

use std::{
    cell::Cell,
    collections::HashMap,
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use kelda_client::{Client, Notice};
use kelda_proto::v1::GroupPartition;
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::Notify,
    time::sleep,
};

use super::{Consume, Form, attempts::Attempts, handler::Handler, terms};
use crate::{
    failure::{Exit, Failure},
    interrupt,
    output::{closed_stdout, write_stderr},
};

/// Pause between two looks at the lag of the consumer group.
const LOOK_AGAIN: Duration = Duration::from_millis(250);
/// The same note is not repeated within this time.
const NOTE_PAUSE: Duration = Duration::from_secs(60);
/// Most notes that are remembered for that.
const NOTES_MAX: usize = 100;

impl Consume {
    pub(super) async fn run_member(
        &self,
        client: &Client,
        group: &str,
        form: Form,
    ) -> Result<(), Failure> {
        if let Some(topic) = &self.topic
            && !self.follow
        {
            // A consumer group would wait for a misspelled topic.
            client.topics().get(topic).await?;
        }
        let hello = self
            .member
            .hello(self.topic.as_deref(), self.from, &self.queue);
        let at_join = terms::check(&client.groups(), &hello, &self.queue).await?;
        let prints = self.member.exec.is_none();
        // Ctrl-C waits for commands, but not for a reader that stands still.
        let _deadline = prints.then(interrupt::listen).transpose()?;
        let (joined, signalled) = (Arc::new(Notify::new()), Notify::new());
        let is_interrupted = Cell::new(false);
        let shutdown = async {
            tokio::select! {
                // They only wait and look.
                () = signalled.notified() => {}
                () = closed_stdout() => {}
                () = caught_up(client, group, &joined), if !self.follow => {}
            }
        };
        let attempts = Attempts::new(client.groups(), group);
        let handler = Arc::new(Handler::new(form, &self.member, attempts));
        let member = client
            .member(hello, self.member.member_options(self.max))
            .on_notice(notes(Arc::clone(&joined), at_join))
            .run(|job| Arc::clone(&handler).handle(job), shutdown);
        tokio::select! {
            // Cancelling it kills the commands; their records are delivered again.
            ended = Box::pin(member) => ended?,
            heard = two_signals(&signalled, &is_interrupted, prints) => heard?,
        }
        handler.result()?;
        if is_interrupted.get() {
            return Err(Failure::new(Exit::Interrupted, "interrupted"));
        }
        Ok(())
    }
}

/// Tells of the first SIGINT or SIGTERM, and ends with the second.
async fn two_signals(
    first: &Notify,
    is_interrupted: &Cell<bool>,
    is_quiet: bool,
) -> io::Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut is_next_an_interrupt = async || {
        tokio::select! {
            // A signal stays until it is received.
            _ = interrupt.recv() => true,
            _ = terminate.recv() => false,
        }
    };
    is_interrupted.set(is_next_an_interrupt().await);
    first.notify_one();
    if !is_quiet {
        write_stderr("note: stopping after the running commands; another signal kills them");
    }
    // `timeout` and some supervisors send one signal to the process, and again to its process group.
    let since = Instant::now();
    while since.elapsed() < interrupt::SETTLE_MAX {
        is_next_an_interrupt().await;
    }
    is_interrupted.set(true);
    Ok(())
}

/// Waits until no record is left for any member of the consumer group.
async fn caught_up(client: &Client, group: &str, joined: &Notify) {
    let is_done = |partition: &GroupPartition| {
        // Without lag_ms, the lag may be too low.
        let position = partition.position.as_ref();
        position.is_some_and(|it| it.lag_records == 0 && it.lag_ms.is_some())
    };
    joined.notified().await;
    loop {
        // A lasting error ends the member, too.
        let described = client.groups().describe(group).await;
        if described.is_ok_and(|it| it.partitions.iter().all(is_done)) {
            return;
        }
        sleep(LOOK_AGAIN).await;
    }
}

/// Writes notices to standard error, and `at_join` after the first join.
fn notes(joined: Arc<Notify>, mut at_join: Vec<String>) -> impl FnMut(Notice) + Send {
    let mut written: HashMap<String, Instant> = HashMap::new();
    move |notice| {
        if matches!(notice, Notice::Joined { .. }) {
            for note in at_join.drain(..) {
                write_stderr(&note);
            }
            return joined.notify_one();
        }
        let note = format!("note: {notice}");
        written.retain(|_, at| at.elapsed() < NOTE_PAUSE);
        if written.contains_key(&note) {
            return;
        }
        write_stderr(&note);
        if written.len() < NOTES_MAX {
            written.insert(note, Instant::now());
        }
    }
}
