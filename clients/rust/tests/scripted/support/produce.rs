//! The produce half of the scripted broker.

use kelda_client::v1::produce_service_server::ProduceService;
use kelda_client::v1::*;
use kelda_client::v1::{
    produce_append::Payload, produce_stream_request::Message as Asked,
    produce_stream_response::Message as Said,
};
use kelda_proto::{batch, rpc};
use prost::Message as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::{Cluster, Shared, TOPIC, status, status_with};

/// What happens to an append.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    /// Nothing: it is written and acknowledged.
    Pass,
    /// It is written, and the stream breaks before the ack.
    LoseAck,
    /// The stream breaks before it is written.
    LoseAppend,
    /// It is not written, and the ack says why.
    Refuse(ErrorReason),
    /// It is not written, and there is no ack.
    Silence,
}

/// What a partition remembers of a session.
#[derive(Default)]
pub(crate) struct SessionState {
    epoch: i32,
    /// First offsets of all batches; the position is the sequence.
    bases: Vec<i64>,
}

type Answer = Result<ProduceStreamResponse, Status>;

#[tonic::async_trait]
impl ProduceService for Shared {
    type ProduceStreamStream = ReceiverStream<Answer>;

    async fn produce(
        &self,
        _: Request<ProduceRequest>,
    ) -> Result<Response<ProduceResponse>, Status> {
        let answer = self.lock().answers.pop_front();
        answer.expect("an answer for each call").map(Response::new)
    }

    async fn produce_stream(
        &self,
        request: Request<Streaming<ProduceStreamRequest>>,
    ) -> Result<Response<Self::ProduceStreamStream>, Status> {
        let mut asked = request.into_inner();
        let (answers, stream) = mpsc::channel(64);
        let Some(Asked::Hello(hello)) = asked.message().await?.and_then(|m| m.message) else {
            return Err(Status::invalid_argument("no hello"));
        };
        let welcome = self.lock().welcome(&hello)?;
        let shared = self.clone();
        tokio::spawn(async move {
            let _ = answers.send(said(Said::Welcome(welcome))).await;
            while let Ok(Some(message)) = asked.message().await {
                let Some(Asked::Append(append)) = message.message else {
                    return;
                };
                let append_time = shared.lock().append_time;
                if !append_time.is_zero() {
                    tokio::time::sleep(append_time).await;
                }
                if shared.lock().is_newer {
                    let _ = answers.send(Ok(ProduceStreamResponse::default())).await;
                }
                let update = shared.lock().update.take_if(|_| hello.with_updates);
                if let Some(update) = update {
                    let _ = answers.send(said(Said::Update(update))).await;
                }
                let answer = shared.lock().append(&hello, &append);
                let (answer, broken) = match answer {
                    Ok(None) => continue,
                    Ok(Some(ack)) => (said(Said::Ack(ack)), false),
                    Err(status) => (Err(status), true),
                };
                if answers.send(answer).await.is_err() || broken {
                    return;
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }
}

/// Records with a negative timestamp are invalid. An ack names so few, that a batch needs several rounds.
fn violations(packed: &RecordBatch) -> Vec<RecordViolation> {
    let records = (0..).zip(batch::unpack(packed, 1 << 24).expect("checked"));
    let invalid = records.filter(|(_, record)| record.timestamp_ms() < 0);
    let named = invalid.map(|(record_index, record)| RecordViolation {
        record_index,
        field: "f".to_owned(),
        rule: "r".to_owned(),
        cause: record.timestamp_ms().to_string(),
    });
    named.take(2).collect()
}

fn said(message: Said) -> Answer {
    Ok(ProduceStreamResponse {
        message: Some(message),
    })
}

impl Cluster {
    fn welcome(&mut self, hello: &ProduceHello) -> Result<ProduceWelcome, Status> {
        self.hellos.push(hello.clone());
        if hello.topic != TOPIC {
            return Err(status(ErrorReason::UnknownTopic));
        }
        if let Some(reason) = self.refuse_hellos {
            return Err(status(reason));
        }
        if hello.topic_id.is_some_and(|it| it != self.topic_id) {
            return Err(status(ErrorReason::TopicReplaced));
        }
        let sessions = self.sessions.iter().filter(|((id, _), session)| {
            *id == hello.session_id && session.epoch == hello.session_epoch
        });
        let last_sequences = sessions.map(|((_, partition), session)| PartitionSequence {
            partition: *partition,
            last_sequence: session.bases.len() as i64 - 1,
        });
        Ok(ProduceWelcome {
            window: self.window,
            limits: Some(self.limits),
            partition_count: self.partition_count,
            last_sequences: last_sequences.collect(),
            topic_id: self.topic_id,
            schema_version: 0,
        })
    }

    /// The ack of an append; nothing for none; an error if the stream is to break.
    fn append(
        &mut self,
        hello: &ProduceHello,
        append: &ProduceAppend,
    ) -> Result<Option<ProduceAck>, Status> {
        let correlation_id = append.correlation_id;
        let result = match (self.refuse_all, self.faults.pop_front()) {
            (Some(reason), _) | (None, Some(Fault::Refuse(reason))) => Err(reason),
            (None, Some(Fault::LoseAppend)) => return Err(status(ErrorReason::NotReady)),
            (None, Some(Fault::Silence)) => return Ok(None),
            (None, Some(Fault::LoseAck)) => {
                let _ = self.write(hello, append);
                return Err(Status::unavailable("a proxy lost its way"));
            }
            (None, Some(Fault::Pass) | None) => self.write(hello, append),
        };
        let invalid_records = match (&result, &append.payload) {
            (Err(ErrorReason::InvalidRecord), Some(Payload::Batch(packed))) => violations(packed),
            _ => Vec::new(),
        };
        let result = match result {
            Ok(response) => produce_ack::Result::Ok(response),
            Err(reason) => {
                let error = rpc::Status::decode(status_with(reason, self.retry_after).details());
                produce_ack::Result::Error(error.expect("it has details"))
            }
        };
        Ok(Some(ProduceAck {
            correlation_id,
            result: Some(result),
            throttled_ms: 0,
            invalid_records,
        }))
    }

    fn write(
        &mut self,
        hello: &ProduceHello,
        append: &ProduceAppend,
    ) -> Result<ProduceResponse, ErrorReason> {
        let partition = append.partition.expect("the client always gives it");
        let Some(Payload::Batch(packed)) = &append.payload else {
            panic!("the client always packs");
        };
        batch::check(packed, &batch::Rules::default()).expect("the client packs as agreed");
        let is_invalid = self.limits.validates_records && !violations(packed).is_empty();
        let log = self.logs.entry(partition).or_default();
        let end = log.len() as i64;
        let mut ack = PartitionAck {
            partition,
            base_offset: Some(end),
            record_count: packed.record_count,
            ..PartitionAck::default()
        };
        if !hello.session_id.is_empty() {
            let key = (hello.session_id.clone(), partition);
            let session = self.sessions.entry(key).or_default();
            if hello.session_epoch < session.epoch {
                return Err(ErrorReason::ProducerFenced);
            }
            if hello.session_epoch > session.epoch {
                *session = SessionState {
                    epoch: hello.session_epoch,
                    bases: Vec::new(),
                };
            }
            let sequence = append.sequence as usize;
            if sequence > session.bases.len() {
                return Err(ErrorReason::SequenceOutOfOrder);
            }
            if let Some(base) = session.bases.get(sequence) {
                ack.base_offset = Some(*base);
                ack.duplicate = true;
            } else if !is_invalid {
                session.bases.push(end);
            }
        } else if hello.acks() == Acks::None {
            ack.base_offset = None;
        }
        if !ack.duplicate {
            if is_invalid {
                return Err(ErrorReason::InvalidRecord);
            }
            let records = batch::unpack(packed, 1 << 24).expect("checked");
            log.extend(records);
        }
        Ok(ProduceResponse {
            partitions: vec![ack],
            acks: hello.acks,
            topic_id: 1,
        })
    }
}
