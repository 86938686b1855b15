//! Serves the writers at their home: stores each change, and begins, commits and aborts their transactions.

use std::{sync::Arc, time::Duration};

use futures::{FutureExt as _, future::BoxFuture};
use kelda_admission::auth::Mode;
use kelda_machine::transaction::{
    RowChange, format_id,
    writers::{expired, open_scope, partition_count},
};
use kelda_proto::internal::v1::{
    GroupReceipt, PartitionReceipt, SharePlace, StoredWriter, TransactionId, TransactionStages,
    TransactionSummary, WriterName, WriterOutcome, WriterRefusal, WriterRequest, WriterResponse,
    WriterScope, home_request::Call, home_response::Answer,
};
use kelda_types::access::{Identity, Operation, Resource};
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use tokio::{sync::oneshot, time::sleep};
use tokio_util::sync::CancellationToken;

use super::roster::{Roster, Running, Turn};
use crate::{
    Error, TransactionError,
    directory::lookup::TopicLookup,
    tenure::ASK_AGAIN,
    transactions::{Open, Resident, Tenure},
};

const ROW_PREFIX: &[u8] = b"w";
const EXPIRY_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How often the grants of an open transaction are checked.
const GRANTS_INTERVAL: Duration = Duration::from_secs(2);

/// See the module.
#[derive(Clone)]
pub(crate) struct WriterKeeper {
    pub(crate) lookup: Arc<TopicLookup>,
    pub(crate) auth: Mode,
}

/// The writers of one home, during one tenure.
#[derive(Clone)]
struct AtHome {
    keeper: WriterKeeper,
    tenure: Arc<Tenure>,
    roster: Arc<Roster>,
}

impl Resident for WriterKeeper {
    fn start(self: Arc<Self>, tenure: &Arc<Tenure>) {
        AtHome::new(&self, tenure).load();
    }

    fn serve<'a>(
        &'a self,
        tenure: &'a Arc<Tenure>,
        call: &'a Call,
    ) -> Option<BoxFuture<'a, Result<Option<Answer>, Error>>> {
        let home = || AtHome::new(self, tenure);
        match call {
            Call::Writer(request) => Some(
                home()
                    .serve(request)
                    .map(|it| Ok(Some(Answer::Writer(it?))))
                    .boxed(),
            ),
            Call::Abort(id) => Some(home().abort(*id).map(|it| it.map(|()| None)).boxed()),
            _ => None,
        }
    }
}

impl AtHome {
    fn new(keeper: &WriterKeeper, tenure: &Arc<Tenure>) -> Self {
        Self {
            keeper: keeper.clone(),
            tenure: Arc::clone(tenure),
            roster: tenure.state(),
        }
    }

    fn load(&self) {
        for (_, row) in self.tenure.rows(ROW_PREFIX) {
            let Ok(writer) = StoredWriter::decode(row) else {
                tracing::error!(
                    home = self.tenure.number().0,
                    "skipped an unreadable row of a transactional id"
                );
                continue;
            };
            let open = open_id(&writer);
            let open = open.map(|id| self.tenure.adopt(id, summary(&writer)));
            let running = open.map(|it| self.start_timer(it, &writer));
            self.roster
                .load(writer.name.clone().unwrap_or_default(), writer, running);
        }
    }

    async fn serve(self, request: &WriterRequest) -> Result<WriterResponse, Error> {
        let name = request.name.clone().unwrap_or_default();
        let mut turn = self.roster.turn(&name).await;
        let before = turn.writer().unwrap_or_default();
        // Neither a repeated commit nor the next transaction may overtake its records.
        if let Some(id) = committed_id(&before) {
            self.tenure.ended(id).await?;
        }
        self.tenure.confirm().await?;
        let (writer, refusal) = match turn.judge(request, self.tenure.now_ms()) {
            Err(refusal) => (before, refusal),
            Ok((after, _)) if after == before => (after, WriterRefusal::Unspecified),
            Ok((after, displaced)) => {
                let changing = self.clone().change(turn, before, after, displaced);
                (
                    self.detach(changing.boxed()).await?,
                    WriterRefusal::Unspecified,
                )
            }
        };
        Ok(WriterResponse {
            refusal: refusal.into(),
            producer: writer.producer,
            transaction: writer.transaction,
        })
    }

    /// Runs a change in its own task. Otherwise a caller that leaves could make the roster differ from the rows.
    async fn detach<T: Send + 'static>(
        &self,
        work: BoxFuture<'static, Result<T, Error>>,
    ) -> Result<T, Error> {
        let (done, outcome) = oneshot::channel();
        self.tenure.spawn(work.map(|it| drop(done.send(it))));
        outcome.await.unwrap_or(Err(ASK_AGAIN))
    }

    /// Stores a changed writer, and returns it.
    async fn change(
        self,
        mut turn: Turn,
        before: StoredWriter,
        mut after: StoredWriter,
        displaced: Option<Turn>,
    ) -> Result<StoredWriter, Error> {
        match (open_scope(&before), open_scope(&after).is_some()) {
            (None, false) => self.store(&mut turn, &after, displaced).await?,
            (None, true) => {
                let open = self.tenure.begin(summary(&after));
                after.transaction.get_or_insert_default().id = Some(open.id());
                self.store(&mut turn, &after, None).await?;
                turn.set_running(self.start_timer(open, &after));
            }
            (Some(_), true) => {
                self.store(&mut turn, &after, None).await?;
                turn.describe(summary(&after));
            }
            (Some(scope), false) if committed_id(&after).is_some() => {
                // The decision is either written, or the tenure ends.
                turn.keep(Some(after.clone()));
                turn.take_open()
                    .commit(stages(scope), vec![put(&turn.name, &after)])
                    .await?;
            }
            (Some(scope), false) => self.store_abort(turn, scope, &after).await?,
        }
        Ok(after)
    }

    async fn store(
        &self,
        turn: &mut Turn,
        writer: &StoredWriter,
        displaced: Option<Turn>,
    ) -> Result<(), Error> {
        let mut changes = vec![put(&turn.name, writer)];
        changes.extend(
            displaced
                .as_ref()
                .map(|it| RowChange::delete(key(&it.name))),
        );
        self.tenure.write(changes).await?;
        turn.keep(Some(writer.clone()));
        if let Some(mut displaced) = displaced {
            displaced.keep(None);
        }
        Ok(())
    }

    /// The row comes first: a later leader must not commit a transaction that has lost a stage.
    async fn store_abort(
        &self,
        mut turn: Turn,
        scope: &WriterScope,
        after: &StoredWriter,
    ) -> Result<(), Error> {
        self.store(&mut turn, after, None).await?;
        let id = turn.take_open().id();
        drop(turn);
        self.tenure.discard(id, &stages(scope)).await;
        Ok(())
    }

    fn start_timer(&self, open: Open, writer: &StoredWriter) -> Running {
        let (home, id, ended) = (self.clone(), open.id(), CancellationToken::new());
        let (name, _timer) = (
            writer.name.clone().unwrap_or_default(),
            ended.clone().drop_guard(),
        );
        let age_ms = self
            .tenure
            .now_ms()
            .saturating_sub(writer.use_time_ms)
            .max(0);
        let wait = Duration::from_millis(
            writer
                .timeout_ms
                .saturating_sub(age_ms)
                .try_into()
                .unwrap_or(0),
        );
        self.tenure.spawn(async move {
            // All only wait.
            let cause = tokio::select! {
                () = ended.cancelled() => return,
                () = sleep(wait) => "its timeout",
                () = home.until_revoked(&name), if home.keeper.auth == Mode::Enforce => "a lost grant or token",
            };
            while !ended.is_cancelled() {
                // Either the transaction has ended now, or the next round tries again.
                let _ = home.expire(&name, id, cause).boxed().await;
                ended.run_until_cancelled(sleep(EXPIRY_RETRY_INTERVAL)).await;
            }
        });
        Running { open, _timer }
    }

    async fn until_revoked(&self, name: &WriterName) {
        loop {
            sleep(GRANTS_INTERVAL).await;
            if self.is_revoked(name) {
                return;
            }
        }
    }

    /// Whether no valid token could commit the open transaction of a writer. The groups in certificates and JWTs are not stored, so
    /// their transactions last until their timeout.
    fn is_revoked(&self, name: &WriterName) -> bool {
        let (writer, catalog) = (self.roster.writer(name), self.keeper.lookup.catalog());
        let (Some(scope), access) = (writer.as_ref().and_then(open_scope), catalog.access()) else {
            return false;
        };
        let may_commit = |identity: &Identity| {
            let may = |operation, resource| access.allows(identity, operation, resource);
            let (mut topics, mut groups) = (scope.topics.values(), scope.groups.iter());
            topics.all(|it| may(Operation::Produce, Resource::Topic(&it.name)))
                && groups.all(|it| may(Operation::Consume, Resource::ConsumerGroup(it)))
        };
        let tokens = access.token_identities(&name.principal, self.tenure.now_ms());
        tokens.is_some_and(|mut own| !own.any(|it| may_commit(it)))
    }

    async fn abort(self, id: TransactionId) -> Result<(), Error> {
        self.tenure.confirm().await?;
        let (home, name) = (
            self.clone(),
            self.roster.owner_of(id).ok_or_else(|| unknown(id))?,
        );
        self.detach(async move { home.expire(&name, id, "an operator").await }.boxed())
            .await
    }

    /// Aborts a transaction without its producer, if it is still open.
    async fn expire(&self, name: &WriterName, id: TransactionId, cause: &str) -> Result<(), Error> {
        let turn = self.roster.turn(name).await;
        let before = turn.writer().unwrap_or_default();
        let is_open = open_id(&before) == Some(id);
        let scope = open_scope(&before)
            .filter(|_| is_open)
            .ok_or_else(|| unknown(id))?;
        self.store_abort(turn, scope, &expired(before.clone()))
            .await?;
        tracing::info!(transactional_id = ?name.transactional_id, principal = name.principal, cause, "aborted a Kafka transaction");
        Ok(())
    }
}

fn unknown(id: TransactionId) -> Error {
    TransactionError::Unknown { id: format_id(id) }.into()
}

fn open_id(writer: &StoredWriter) -> Option<TransactionId> {
    let open = writer.transaction.as_ref().filter(|it| it.scope.is_some());
    open.map(|it| it.id.unwrap_or_default())
}

fn committed_id(writer: &StoredWriter) -> Option<TransactionId> {
    let last = writer.transaction.as_ref()?;
    last.id
        .filter(|_| last.outcome() == WriterOutcome::Committed)
}

fn key(name: &WriterName) -> Vec<u8> {
    [ROW_PREFIX, &Sha256::digest(name.encode_to_vec())[..]].concat()
}

fn put(name: &WriterName, writer: &StoredWriter) -> RowChange {
    RowChange::put(key(name), writer.encode_to_vec())
}

/// They have no numbers, since the home never sees them. A producer's sequences keep late copies out instead.
fn stages(scope: &WriterScope) -> TransactionStages {
    let places = scope.topics.iter().flat_map(|(&topic_id, topic)| {
        topic.partitions.iter().map(move |&partition| SharePlace {
            topic: topic.name.clone(),
            topic_id,
            partition,
        })
    });
    let partitions = places.map(|it| PartitionReceipt {
        place: Some(it),
        ..PartitionReceipt::default()
    });
    let groups = scope.groups.iter().map(|it| GroupReceipt {
        group: it.clone(),
        ..GroupReceipt::default()
    });
    TransactionStages {
        partitions: partitions.collect(),
        groups: groups.collect(),
    }
}

fn summary(writer: &StoredWriter) -> TransactionSummary {
    let name = writer.name.clone().unwrap_or_default();
    let scope = open_scope(writer).cloned().unwrap_or_default();
    TransactionSummary {
        begin_time_ms: writer.use_time_ms,
        timeout_ms: writer.timeout_ms,
        principal: name.principal,
        transactional_id: name.transactional_id,
        partition_count: partition_count(&scope) as i32,
        topics: scope.topics.into_values().map(|it| it.name).collect(),
        groups: scope.groups,
        changed_row: None,
    }
}
