//! A produce stream by hand.

use kelda_proto::v1::{
    ErrorReason, ProduceAck, ProduceAppend, ProduceHello, ProduceResponse, ProduceStreamRequest,
    ProduceStreamResponse, ProduceUpdate, ProduceWelcome, produce_ack,
    produce_service_client::ProduceServiceClient, produce_stream_request::Message,
    produce_stream_response::Message as Answer,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming, transport::Channel};

use super::{TestNode, wait::soon};

/// An open stream that has been welcomed.
pub struct Appender {
    pub welcome: ProduceWelcome,
    /// `None` once this side is closed.
    requests: Option<mpsc::Sender<ProduceStreamRequest>>,
    answers: Streaming<ProduceStreamResponse>,
}

/// A hello without a session.
pub fn hello(topic: &str) -> ProduceHello {
    ProduceHello {
        topic: topic.to_owned(),
        ..ProduceHello::default()
    }
}

impl Appender {
    pub async fn open(node: &TestNode, hello: ProduceHello) -> Result<Self, Status> {
        Self::open_on(node.produce(), hello).await
    }

    pub async fn open_on(
        mut service: ProduceServiceClient<Channel>,
        hello: ProduceHello,
    ) -> Result<Self, Status> {
        let (requests, receiver) = mpsc::channel(1024);
        let first = ProduceStreamRequest {
            message: Some(Message::Hello(hello)),
        };
        requests.send(first).await.expect("there is room");
        let opening = async {
            let answers = service.produce_stream(ReceiverStream::new(receiver)).await;
            let mut answers = answers?.into_inner();
            Ok::<_, Status>((answers.message().await?, answers))
        };
        let (first, answers) = soon("a welcome", opening).await?;
        let Some(Answer::Welcome(welcome)) = first.and_then(|first| first.message) else {
            panic!("the first answer is a Welcome");
        };
        Ok(Self {
            welcome,
            requests: Some(requests),
            answers,
        })
    }

    /// Sends an append, and does not wait for its ack.
    pub async fn send(&self, append: ProduceAppend) {
        let message = Some(Message::Append(append));
        let requests = self.requests.as_ref().expect("not closed yet");
        let sent = requests.send(ProduceStreamRequest { message });
        soon("room to send", sent)
            .await
            .expect("the stream is open");
    }

    /// The next message, which must be an update.
    pub async fn update(&mut self) -> ProduceUpdate {
        match soon("an update", self.answers.message()).await {
            Ok(Some(ProduceStreamResponse {
                message: Some(Answer::Update(update)),
            })) => update,
            other => panic!("{other:?} instead of an update"),
        }
    }

    /// Sends an append while no other is under way, and waits for its ack.
    pub async fn ack_of(&mut self, append: ProduceAppend) -> ProduceAck {
        self.send(append).await;
        let ack = self.ack().await.expect("the stream is open");
        ack.expect("an ack")
    }

    /// Says that no more appends follow.
    pub fn close(&mut self) {
        self.requests = None;
    }

    /// Whether the next answer tells of a quota.
    pub async fn is_throttled(&mut self) -> bool {
        let answer = soon("an answer", self.answers.message()).await;
        let answer = answer.expect("the stream is open").expect("an answer");
        matches!(answer.message, Some(Answer::Throttled(_)))
    }

    /// The next ack; `None` if the stream ended with OK.
    pub async fn ack(&mut self) -> Result<Option<ProduceAck>, Status> {
        let answer = soon("an ack", async {
            loop {
                match self.answers.message().await {
                    Ok(Some(it)) if matches!(it.message, Some(Answer::Throttled(_))) => {}
                    answer => break answer,
                }
            }
        })
        .await?;
        Ok(answer.map(|answer| match answer.message {
            Some(Answer::Ack(ack)) => ack,
            other => panic!("not an ack: {other:?}"),
        }))
    }
}

/// The answer in an ack, or why there is none.
pub fn outcome(ack: ProduceAck) -> Result<ProduceResponse, ErrorReason> {
    match ack.result.expect("an ack has a result") {
        produce_ack::Result::Ok(response) => Ok(response),
        produce_ack::Result::Error(error) => Err(ErrorReason::of(&error)),
    }
}
