//! Runs a member of a consumer group until it has a reason to end, for `consume --group` and `push`.

mod attempts;
mod control;
mod ending;
mod membership;
mod outage;
mod terms;

use std::{
    cell::Cell,
    collections::HashMap,
    io,
    pin::{Pin, pin},
    sync::Arc,
    time::{Duration, Instant},
};

use kelda_client::{
    Client, Error, Job, JobContext, Member, MemberOptions, Notice, Output, Verdict,
};
use kelda_proto::v1::{ErrorReason, StallReason, SubscribeHello};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::Notify,
    time::sleep,
};

pub(crate) use self::{attempts::Attempts, control::Control, membership::Membership};
use self::{ending::caught_up, outage::TierOutage};
use crate::{
    client::nearest,
    commands::group::QueueOptions,
    failure::{Exit, Failure},
    interrupt,
    output::{closed_stdout, write_stderr},
};

/// The same note is not repeated within this time.
const NOTE_PAUSE: Duration = Duration::from_secs(60);
/// Most notes that are remembered for that.
const NOTES_MAX: usize = 100;
/// How long the member may take to return the records of killed handlers, and to leave.
const LEAVE_TIME_MAX: Duration = Duration::from_secs(5);

type Shutdown<'a> = Pin<&'a mut dyn Future<Output = ()>>;

pub(crate) struct Worker<'a> {
    pub(crate) client: &'a Client,
    pub(crate) hello: SubscribeHello,
    pub(crate) options: MemberOptions,
    pub(crate) queue: &'a QueueOptions,
    pub(crate) work: Work,
    /// Whether it waits for new records, and through outages.
    pub(crate) follows: bool,
    pub(crate) outlasts_refusals: bool,
}

/// What the handlers do with records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    Printing,
    Commands,
    Requests,
}

impl Worker<'_> {
    pub(crate) async fn run<F>(
        self,
        control: &Control,
        mut handler: impl FnMut(Job, JobContext) -> F,
    ) -> Result<(), Failure>
    where
        F: Future<Output = Verdict> + Send + 'static,
    {
        let outage = Arc::<TierOutage>::default();
        let handler = |job: Job, context: JobContext| outage.track(handler(job, context));
        let run =
            async |member: Member, shutdown: Shutdown<'_>| member.run_with(handler, shutdown).await;
        Box::pin(self.supervise(control, &outage, run)).await
    }

    /// As [`Worker::run`], for a handler whose outputs are committed with its records.
    pub(crate) async fn transform<F>(
        self,
        control: &Control,
        mut handler: impl FnMut(Job, JobContext) -> F,
    ) -> Result<(), Failure>
    where
        F: Future<Output = Result<Vec<Output>, Verdict>> + Send + 'static,
    {
        let outage = Arc::<TierOutage>::default();
        let handler = |job: Job, context: JobContext| outage.track(handler(job, context));
        let run = async |member: Member, shutdown: Shutdown<'_>| {
            member.transform(handler, shutdown).await
        };
        Box::pin(self.supervise(control, &outage, run)).await
    }

    async fn supervise(
        self,
        control: &Control,
        outage: &Arc<TierOutage>,
        run: impl AsyncFnOnce(Member, Shutdown<'_>) -> Result<(), Error>,
    ) -> Result<(), Failure> {
        let (client, follows, work) = (self.client, self.follows, self.work);
        let (group, topics) = (self.hello.group.clone(), self.hello.topics.clone());
        for topic in topics.iter().flat_map(|it| &it.names) {
            Box::pin(check_topic(client, topic, follows)).await?;
        }
        let at_join = terms::check(&client.groups(), &self.hello, self.queue).await?;
        let prints = work == Work::Printing;
        // Ctrl-C waits for commands, but not for a reader that stands still.
        let _deadline = prints.then(interrupt::listen).transpose()?;
        let (joined, signalled) = (Arc::new(Notify::new()), Notify::new());
        let (is_interrupted, outcome) = (Cell::new(false), Cell::new(Ok(())));
        let finished = async {
            joined.notified().await;
            caught_up(client, &group, topics.as_ref()).await
        };
        let shutdown = async {
            tokio::select! {
                // They only wait and look.
                () = signalled.notified() => {}
                () = closed_stdout(), if work != Work::Requests => {}
                ended = finished, if !follows => outcome.set(ended),
                failure = outage.failure(), if !follows => outcome.set(Err(failure)),
            }
        };
        let mut write = notes(Arc::clone(&joined), at_join, follows);
        let (told, own_topics) = (Arc::clone(outage), topics.clone());
        let limit = client.options().call_timeout;
        let mut member = client
            .member(self.hello, self.options)
            // Commands and requests have their own limits, and a reader may stand still for as long as it likes.
            .extension_limit(None)
            .outlast_refusals(self.outlasts_refusals)
            .on_notice(move |notice| {
                told.note(&notice, own_topics.as_ref(), limit);
                write(notice);
            });
        if !follows {
            member = member.reconnect_timeout(limit);
        }
        let shutdown: Shutdown<'_> = pin!(shutdown);
        let member = run(member, shutdown);
        let killed = async {
            two_signals(&signalled, &is_interrupted, work).await?;
            if !prints {
                control.kill();
                sleep(LEAVE_TIME_MAX).await;
            }
            io::Result::Ok(())
        };
        tokio::select! {
            // If it is cancelled, its records come again after the session timeout.
            ended = Box::pin(member) => ended?,
            killed = killed => killed?,
        }
        control.result()?;
        if is_interrupted.get() {
            return Err(Failure::new(Exit::Interrupted, "interrupted"));
        }
        outcome.replace(Ok(()))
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
async fn two_signals(first: &Notify, is_interrupted: &Cell<bool>, work: Work) -> io::Result<()> {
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
    match work {
        Work::Printing => {}
        Work::Commands => {
            write_stderr("note: stopping after the running commands; another signal kills them");
        }
        Work::Requests => {
            write_stderr("note: stopping after the running requests; another signal cancels them");
        }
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
