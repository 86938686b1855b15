//! The consume half of the scripted broker.
use kelda_client::v1::consume_response::Event;
use kelda_client::v1::consume_service_server::ConsumeService;
use kelda_client::v1::start_position::Position;
use kelda_client::v1::*;
use kelda_proto::batch;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::{Shared, status};

/// What happens on one consume stream, which begins at the offset that was asked for.
#[derive(Clone, Debug)]
pub(crate) enum Script {
    /// Fails at once.
    Fail(ErrorReason),
    /// This many batches of two records, then the stream breaks.
    Break(usize),
    /// This many batches of two records, then silence.
    Silence(usize),
    /// This many batches of two records, then the end.
    End(usize),
    /// One small message with this many batches that unpack to a MiB each, then the end.
    Dense(usize),
    /// As many bytes as the stream takes.
    Flood,
}

/// The broker's end of a subscribe stream.
pub(crate) struct Subscription {
    /// Address of the node that was called.
    pub(crate) address: String,
    pub(crate) requests: Streaming<SubscribeRequest>,
    pub(crate) answers: mpsc::Sender<Result<SubscribeResponse, Status>>,
}

type Answer = Result<ConsumeResponse, Status>;

#[tonic::async_trait]
impl ConsumeService for Shared {
    type ConsumeStream = ReceiverStream<Answer>;
    type SubscribeStream = ReceiverStream<Result<SubscribeResponse, Status>>;

    async fn subscribe(
        &self,
        request: Request<Streaming<SubscribeRequest>>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        let (answers, stream) = mpsc::channel(64);
        self.lock().subscriptions.push_back(Subscription {
            address: request.local_addr().expect("it came by TCP").to_string(),
            requests: request.into_inner(),
            answers,
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn fetch(&self, _: Request<FetchRequest>) -> Result<Response<FetchResponse>, Status> {
        Err(Status::unimplemented("no test needs it"))
    }

    async fn get_record(
        &self,
        _: Request<GetRecordRequest>,
    ) -> Result<Response<GetRecordResponse>, Status> {
        Err(Status::unimplemented("no test needs it"))
    }

    async fn consume(
        &self,
        request: Request<ConsumeRequest>,
    ) -> Result<Response<Self::ConsumeStream>, Status> {
        let request = request.into_inner();
        let start = match request.partitions.first().and_then(|p| p.start) {
            Some(StartPosition {
                position: Some(Position::Offset(offset)),
            }) => offset,
            _ => 0,
        };
        let interval = request.heartbeat_interval_ms;
        let script = {
            let mut cluster = self.lock();
            cluster.consumes.push(request);
            cluster
                .scripts
                .pop_front()
                .expect("a script for each stream")
        };
        let (batches, last) = match script {
            Script::Fail(reason) => return Err(status(reason)),
            Script::Break(batches) => (batches, Some(Err(status(ErrorReason::NoLeader)))),
            Script::Silence(batches) => (batches, None),
            Script::Flood => (0, None),
            Script::Dense(_) => (0, Some(said(Event::End(ConsumeEnd::default())))),
            Script::End(batches) => (batches, Some(said(Event::End(ConsumeEnd::default())))),
        };
        let (answers, stream) = mpsc::channel(1);
        let shared = self.clone();
        tokio::spawn(async move {
            let started = ConsumeStarted {
                positions: vec![PartitionPosition {
                    partition: 0,
                    next_offset: start,
                    end_offset: 100,
                    ..Default::default()
                }],
                heartbeat_interval_ms: interval,
                topic_id: 1,
                ..Default::default()
            };
            let _ = answers.send(said(Event::Started(started))).await;
            for number in 0..batches as i64 {
                let _ = answers.send(two_records(start + 2 * number)).await;
            }
            match script {
                Script::Dense(batches) => drop(answers.send(dense(batches)).await),
                Script::Flood => flood(&shared, &answers).await,
                _ => {}
            }
            match last {
                Some(last) => drop(answers.send(last).await),
                None => answers.closed().await,
            }
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }
}

fn zeros(bytes: usize, compression: Compression) -> Option<RecordBatch> {
    let record = LogRecord {
        value: Some(vec![0; bytes].into()),
        ..LogRecord::default()
    };
    Some(batch::pack(&[record], compression).expect("valid"))
}

fn stored(batch: Option<RecordBatch>, count: usize) -> Answer {
    let batches = (0..)
        .zip(vec![batch; count])
        .map(|(base_offset, batch)| StoredBatch {
            base_offset,
            append_time_ms: 5,
            batch,
            ..Default::default()
        });
    said(Event::Records(ConsumeRecords {
        batches: batches.collect(),
        next_offset: count as i64,
        end_offset: 100,
        ..ConsumeRecords::default()
    }))
}

fn dense(batches: usize) -> Answer {
    stored(zeros((1 << 20) - 16, Compression::Zstd), batches)
}

async fn flood(shared: &Shared, answers: &mpsc::Sender<Answer>) {
    const BYTES: usize = 64 << 10;
    let batch = zeros(BYTES, Compression::None);
    while answers.send(stored(batch.clone(), 1)).await.is_ok() {
        shared.lock().flooded_bytes += BYTES;
    }
}

fn two_records(base_offset: i64) -> Answer {
    let records = [base_offset, base_offset + 1].map(|offset| LogRecord {
        timestamp_ms: Some(offset + 1000),
        ..LogRecord::default()
    });
    let batch = batch::pack(&records, Compression::Zstd).expect("valid");
    said(Event::Records(ConsumeRecords {
        partition: 0,
        records: Vec::new(),
        batches: vec![StoredBatch {
            base_offset,
            append_time_ms: 5,
            batch: Some(batch),
            ..Default::default()
        }],
        next_offset: base_offset + 2,
        throttled_ms: 0,
        end_offset: 100,
        ..Default::default()
    }))
}

fn said(event: Event) -> Answer {
    Ok(ConsumeResponse { event: Some(event) })
}
