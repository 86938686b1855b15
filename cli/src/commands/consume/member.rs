//! `kelda consume --group`: runs a member until it has a reason to end.

use std::{
    cell::Cell,
    collections::HashMap,
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use kelda_client::{Client, Notice};
use kelda_proto::v1::{ErrorReason, StallReason};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::Notify,
    time::sleep,
};

use super::{
    Consume, Form, attempts::Attempts, decoder::Decoder, ending::caught_up, exec::Exec,
    handler::Handler, terms,
};
use crate::{
    client::nearest,
    failure::{Exit, Failure},
    interrupt,
    output::{closed_stdout, write_stderr},
};

/// The same note is not repeated within this time.
const NOTE_PAUSE: Duration = Duration::from_secs(60);
/// Most notes that are remembered for that.
const NOTES_MAX: usize = 100;
/// How long the member may take to return the records of killed commands, and to leave.
const LEAVE_TIME_MAX: Duration = Duration::from_secs(5);

impl Consume {
    pub(super) async fn run_member(
        &self,
        client: &Client,
        group: &str,
        form: Form,
        decoder: Decoder,
        outlasts_refusals: bool,
    ) -> Result<(), Failure> {
        if let Some(topic) = &self.topic {
            Box::pin(check_topic(client, topic, self.follow)).await?;
        }
        let mut hello = self
            .member
            .hello(self.topic.as_deref(), self.from, &self.queue);
        hello.filter = self.filter.clone().unwrap_or_default();
        let at_join = terms::check(&client.groups(), &hello, &self.queue).await?;
        let topics = hello.topics.clone();
        let prints = self.member.exec.is_none();
        // Ctrl-C waits for commands, but not for a reader that stands still.
        let _deadline = prints.then(interrupt::listen).transpose()?;
        let (joined, signalled) = (Arc::new(Notify::new()), Notify::new());
        let (is_interrupted, outcome) = (Cell::new(false), Cell::new(Ok(())));
        let finished = async {
            joined.notified().await;
            caught_up(client, group, topics.as_ref()).await
        };
        let shutdown = async {
            tokio::select! {
                // They only wait and look.
                () = signalled.notified() => {}
                () = closed_stdout() => {}
                ended = finished, if !self.follow => outcome.set(ended),
            }
        };
        let attempts = Attempts::new(client.groups(), group);
        let exec = self
            .member
            .exec
            .as_deref()
            .map(|command| Exec::new(command, &self.member, attempts));
        let exec = exec
            .transpose()
            .map_err(|error| Failure::from(error).context("cannot run the command"))?;
        let handler = Arc::new(Handler::new(form, decoder, exec));
        let mut member = client
            .member(hello, self.member.member_options(self.max))
            // Commands have their own limit, and a reader may stand still for as long as it likes.
            .extension_limit(None)
            .outlast_refusals(outlasts_refusals)
            .on_notice(notes(Arc::clone(&joined), at_join, self.follow));
        if !self.follow {
            member = member.reconnect_timeout(client.options().call_timeout);
        }
        let member = member.run_with(
            |job, context| Arc::clone(&handler).handle(job, context),
            shutdown,
        );
        let killed = async {
            two_signals(&signalled, &is_interrupted, prints).await?;
            if let Some(exec) = &handler.exec {
                exec.kill_all();
                sleep(LEAVE_TIME_MAX).await;
            }
            io::Result::Ok(())
        };
        tokio::select! {
            // If it is cancelled, its records come again after the session timeout.
            ended = Box::pin(member) => ended?,
            killed = killed => killed?,
        }
        handler.result()?;
        if is_interrupted.get() {
            return Err(Failure::new(Exit::Interrupted, "interrupted"));
        }
        outcome.into_inner()
    }
}

/// A consumer group would wait in silence for a misspelled topic.
async fn check_topic(client: &Client, topic: &str, follows: bool) -> Result<(), Failure> {
    match client.topics().get(topic).await {
        Err(error) if !follows => return Err(error.into()),
        Err(error) if error.reason() == Some(ErrorReason::UnknownTopic) => {
            let missing = nearest::no_topic(client, topic).await;
            write_stderr(&format!("warning: {missing}, so the member waits for it"));
        }
        // The join reports any other error, or outlasts it.
        _ => {}
    }
    Ok(())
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

/// Writes notices to standard error, and `at_join` after the first join.
fn notes(
    joined: Arc<Notify>,
    mut at_join: Vec<String>,
    follows: bool,
) -> impl FnMut(Notice) + Send {
    let mut written: HashMap<String, Instant> = HashMap::new();
    move |notice| {
        if matches!(notice, Notice::Joined { .. }) {
            for note in at_join.drain(..) {
                write_stderr(&note);
            }
            return joined.notify_one();
        }
        // The handler, the library's warnings and the final error say more about these.
        if matches!(
            notice,
            Notice::Failed { .. } | Notice::Disconnected(_) | Notice::Ended(_)
        ) {
            return;
        }
        written.retain(|_, at| at.elapsed() < NOTE_PAUSE);
        if let Notice::Throttled(throttle) = &notice
            && throttle.stall != 0
        {
            // Without --follow, the final error says it.
            let is_final = !follows && throttle.stall() != StallReason::Unavailable;
            // It comes with each heartbeat, and its figures may change. So it is written again only after it was gone.
            let key = format!("stall {}", throttle.stall);
            if written.insert(key, Instant::now()).is_none() && !is_final {
                write_stderr(&format!("warning: the consumer group is stalled: {notice}"));
            }
            return;
        }
        let note = format!("note: {notice}");
        if written.contains_key(&note) {
            return;
        }
        write_stderr(&note);
        if written.len() < NOTES_MAX {
            written.insert(note, Instant::now());
        }
    }
}
