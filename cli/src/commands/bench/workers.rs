//! The members of a consumer group that exists for one measurement.

use futures::future::{join_all, ready};
use kelda_client::{Client, Job, MemberOptions, Notice, RunningMember, Verdict};
use kelda_proto::v1::{
    Boundary, GroupMode, GroupTopics, StartPosition, SubscribeHello, start_position::Position,
};
use tokio::{sync::watch, time::timeout};

use super::report::{Report, Tally};
use crate::{
    client::ClientOptions,
    failure::{Exit, Failure},
    interrupt,
};

/// Members that ack every job, each with its own connection.
pub(super) struct Workers<'a> {
    options: &'a ClientOptions,
    hello: SubscribeHello,
    members: Vec<RunningMember>,
    progress: watch::Sender<Progress>,
}

struct Progress {
    joins: usize,
    tally: Tally,
    /// After it, records may come twice or never, so the count means nothing.
    failure: Option<Failure>,
}

impl<'a> Workers<'a> {
    /// The first member creates the consumer group, at the end of the topic.
    pub(super) fn new(
        options: &'a ClientOptions,
        topic: &str,
        mode: GroupMode,
    ) -> Result<Self, Failure> {
        let mut random = [0; 4];
        getrandom::fill(&mut random)?;
        let hello = SubscribeHello {
            group: format!("bench-{:08x}", u32::from_le_bytes(random)),
            topics: Some(GroupTopics {
                names: vec![topic.to_owned()],
                ..Default::default()
            }),
            mode: mode.into(),
            start: Some(StartPosition {
                position: Some(Position::Boundary(Boundary::Latest.into())),
            }),
            ..Default::default()
        };
        Ok(Self {
            options,
            hello,
            members: Vec::new(),
            progress: watch::Sender::new(Progress {
                joins: 0,
                tally: Tally::new(),
                failure: None,
            }),
        })
    }

    /// Runs a measurement. Then it deletes the consumer group, also after a failure or Ctrl-C: a queue would hold up retention.
    pub(super) async fn run(
        mut self,
        client: &Client,
        measure: impl AsyncFnOnce(&mut Self) -> Result<Report, Failure>,
    ) -> Result<Report, Failure> {
        let interrupted = interrupt::listen()?;
        // Neither is needed after the other, and the members outlive both.
        let measured = tokio::select! {
            measured = Box::pin(measure(&mut self)) => measured,
            _ = interrupted => Err(Failure::new(Exit::Interrupted, "interrupted")),
        };
        let left = self.leave().await;
        let deleted = Box::pin(client.groups().delete(self.group())).await;
        let doing = format!("cannot delete the consumer group {}", self.group());
        let deleted = deleted.map_err(|error| Failure::from(error).context(doing));
        measured.and_then(|report| left.and(deleted).and(Ok(report)))
    }

    pub(super) fn group(&self) -> &str {
        &self.hello.group
    }

    /// Adds members that show each job to `visit`, and waits until they have joined.
    pub(super) async fn join(
        &mut self,
        count: usize,
        options: MemberOptions,
        visit: impl Fn(&Job, &mut Tally) + Clone + Send + 'static,
    ) -> Result<(), Failure> {
        let joins = self.progress.borrow().joins + count;
        for _ in 0..count {
            let (notices, jobs, visit) =
                (self.progress.clone(), self.progress.clone(), visit.clone());
            let client = self.options.connect().await?;
            let member = client
                .member(self.hello.clone(), options)
                .on_notice(move |notice| notices.send_modify(|it| it.take(notice)))
                .spawn(move |job, _| {
                    jobs.send_modify(|it| visit(&job, &mut it.tally));
                    ready(Verdict::Ack)
                });
            self.members.push(member);
        }
        self.until(|it| it.joins >= joins).await
    }

    /// Waits until the members have counted so many records, and the broker has confirmed their acks.
    pub(super) async fn finish(&mut self, records: u64) -> Result<Tally, Failure> {
        self.until(|it| it.tally.records_total() >= records).await?;
        self.leave().await?;
        let progress = self.progress.borrow();
        progress
            .failure
            .clone()
            .map_or_else(|| Ok(progress.tally.clone()), Err)
    }

    pub(super) async fn leave(&mut self) -> Result<(), Failure> {
        let closed = join_all(self.members.iter().map(RunningMember::close)).await;
        self.members.clear();
        closed
            .into_iter()
            .try_for_each(|it| it.map_err(Failure::from))
    }

    async fn until(&self, is_reached: impl Fn(&Progress) -> bool) -> Result<(), Failure> {
        let mut progress = self.progress.subscribe();
        loop {
            if let Some(failure) = &progress.borrow_and_update().failure {
                return Err(failure.clone());
            }
            if is_reached(&progress.borrow()) {
                return Ok(());
            }
            if timeout(self.options.timeout, progress.changed())
                .await
                .is_err()
            {
                return Err(Failure::failed(
                    "the workers got nothing within --timeout: see kelda cluster health",
                ));
            }
        }
    }
}

impl Progress {
    fn take(&mut self, notice: Notice) {
        let failure = match notice {
            Notice::Ended(error) => error.into(),
            Notice::SessionLost | Notice::Refused(_) | Notice::Gap(_) => {
                Failure::failed(notice.to_string())
            }
            _ => {
                self.joins += usize::from(matches!(notice, Notice::Joined { resumed: false, .. }));
                return;
            }
        };
        self.failure.get_or_insert(failure);
    }
}
