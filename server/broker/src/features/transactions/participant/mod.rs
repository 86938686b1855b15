//! Takes the steps of a transaction to the leaders of its partitions, where `produce/staging.rs` carries them out.
//!
//! Every step may be cancelled or repeated.

mod asking;

use std::sync::Arc;

use futures::FutureExt as _;
use kelda_consensus::peers::{CallError, PeerClient};
use kelda_machine::protocol::THIRD;
use kelda_proto::{
    batch::crc32c,
    internal::v1::{
        PartitionShare, SharePlace, ShareRequest, ShareResponse, TransactionId, share_request::Step,
    },
};
use kelda_types::{PartitionNumber, TopicId};
use tokio::time::timeout;

use crate::{
    Error, Producer, TransactionError,
    directory::lookup::TopicLookup,
    log::Log,
    partition::Partition,
    route::{LeaderCall, Router},
    timing::ROUTE_TIMEOUT,
};

/// The partitions as transactions use them.
pub struct Participants {
    lookup: Arc<TopicLookup>,
    router: Arc<Router>,
    producer: Arc<Producer>,
}

/// How the share of a committed transaction has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Published {
    At {
        base_offset: i64,
        append_time_ms: i64,
    },
    /// The partition knows no such stage, usually because it was published long ago.
    Unknown,
    TopicDeleted,
}

struct Call<'a> {
    id: TransactionId,
    share: &'a PartitionShare,
    step: Step,
}

impl Participants {
    pub(crate) fn new(
        lookup: Arc<TopicLookup>,
        router: Arc<Router>,
        producer: Arc<Producer>,
    ) -> Self {
        Self {
            lookup,
            router,
            producer,
        }
    }

    /// Returns the number of the stage. It fails with a conflict rather than wait for a lock. After any error, a stage may exist.
    pub(crate) async fn stage(
        &self,
        id: TransactionId,
        share: &PartitionShare,
    ) -> Result<u64, Error> {
        let step = Step::Stage(true);
        let staged = self
            .router
            .call_leader(self, &Call { id, share, step })
            .await;
        staged.map(|it| it.stage).map_err(|error| {
            match (share.batches.first(), share.conditions.first()) {
                (Some(batch), _) => error.in_item(format!("appends[{}]", batch.append)),
                (None, Some(condition)) => error.in_item(format!("conditions[{}]", condition.item)),
                (None, None) => error,
            }
        })
    }

    /// Makes the stage of this number readable, or with 0 whichever the transaction has. No error is final: the caller tries again.
    pub(crate) async fn publish(
        &self,
        id: TransactionId,
        place: &SharePlace,
        stage: u64,
    ) -> Result<Published, Error> {
        Ok(match self.end(id, place, Step::Publish(stage)).await? {
            Some(ShareResponse {
                base_offset: Some(base_offset),
                append_time_ms,
                ..
            }) => Published::At {
                base_offset,
                append_time_ms,
            },
            Some(_) => Published::Unknown,
            None => Published::TopicDeleted,
        })
    }

    /// Drops the stage of an aborted transaction, if there is one.
    pub(crate) async fn discard(&self, id: TransactionId, place: &SharePlace) -> Result<(), Error> {
        self.end(id, place, Step::Drop(true)).await.map(drop)
    }

    /// `None` if the topic is deleted. Only the newest catalog can tell that, which the lookup waits for and the router does not.
    async fn end(
        &self,
        id: TransactionId,
        place: &SharePlace,
        step: Step,
    ) -> Result<Option<ShareResponse>, Error> {
        match self
            .lookup
            .find(&place.topic, Some(TopicId(place.topic_id)))
            .await
        {
            Err(Error::UnknownTopic { .. } | Error::TopicReplaced { .. }) => return Ok(None),
            found => drop(found?),
        }
        let share = &PartitionShare {
            place: Some(place.clone()),
            ..PartitionShare::default()
        };
        self.router
            .call_leader(self, &Call { id, share, step })
            .await
            .map(Some)
    }

    /// Carries out a step for another node, if this one leads the partition.
    pub async fn step_here(&self, request: &ShareRequest) -> Result<ShareResponse, Error> {
        let (Some(id), Some(share), Some(step)) =
            (request.transaction, &request.share, request.step)
        else {
            return Err(Error::invalid(
                "step",
                "must be given, with its transaction and share",
            ));
        };
        self.lookup.require_protocol(THIRD).await?;
        for batch in &share.batches {
            let (expected, actual) = (batch.crc32c, crc32c(&batch.records));
            if expected != actual {
                return Err(Error::ChecksumMismatch { expected, actual });
            }
        }
        let call = Call { id, share, step };
        let partition = self.router.led_here(call.partition(), call.topic_id());
        call.local(self, &partition.await?).await
    }
}

impl Call<'_> {
    async fn carry_out(&self, producer: &Producer, log: &Arc<Log>) -> Result<ShareResponse, Error> {
        let mut response = ShareResponse::default();
        match self.step {
            Step::Stage(_) => response.stage = producer.stage(log, self.id, self.share).await?,
            Step::Publish(number) => {
                if let Some(placed) = producer.publish(log, self.id, number).await? {
                    response.base_offset = Some(placed.base_offset.into());
                    response.append_time_ms = placed.append_time_ms;
                }
            }
            Step::Drop(_) => producer.discard(log, self.id).await?,
        }
        Ok(response)
    }
}

impl LeaderCall for Call<'_> {
    type Response = ShareResponse;
    type Handler = Participants;

    fn partition(&self) -> (&str, PartitionNumber) {
        let place = self.share.place.as_ref();
        place.map_or(("", PartitionNumber(0)), |it| {
            (&it.topic, PartitionNumber(it.partition))
        })
    }

    fn topic_id(&self) -> Option<TopicId> {
        self.share.place.as_ref().map(|it| TopicId(it.topic_id))
    }

    async fn local(
        &self,
        participants: &Participants,
        partition: &Arc<Partition>,
    ) -> Result<ShareResponse, Error> {
        let step = self
            .carry_out(&participants.producer, partition.log()?)
            .boxed();
        timeout(ROUTE_TIMEOUT, step)
            .await
            .map_err(|_| TransactionError::TimedOut)?
    }

    async fn remote(
        &self,
        mut client: PeerClient,
    ) -> Result<Result<ShareResponse, Error>, CallError> {
        let request = ShareRequest {
            transaction: Some(self.id),
            share: Some(self.share.clone()),
            step: Some(self.step),
        };
        let response = client.share(request).boxed().await;
        let response = response.map_err(|it| CallError::from(&it))?.into_inner();
        Ok(match &response.error {
            Some(error) => Err(Error::from_peer(error)),
            None => Ok(response),
        })
    }
}
