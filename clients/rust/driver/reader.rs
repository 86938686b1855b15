//! Readers.

use std::sync::{Arc, Mutex};

use futures::StreamExt as _;
use kelda_client::v1::{ConsumeRequest, Header, OutOfRangePolicy, StartPosition};
use kelda_client::{Checkpoint, Client, Error, Gap, Reader, RecordValue as _};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::Answer;
use crate::wire::{self, Request};

pub(crate) struct Reading {
    /// None after the close.
    reader: tokio::sync::Mutex<Option<Reader>>,
    gaps: Arc<Mutex<Vec<Value>>>,
    closed: watch::Sender<bool>,
}

impl Reading {
    pub(crate) async fn open(client: &Client, request: &Request) -> Result<Reading, Error> {
        let mut consume = match &request.position {
            Some(position) => position.parse::<Checkpoint>()?.request(&request.topic),
            None => ConsumeRequest {
                topic: request.topic.clone(),
                start: (request
                    .latest
                    .filter(|it| *it)
                    .map(|_| StartPosition::latest()))
                .or(request.offset.map(StartPosition::at))
                .or(request.timestamp_ms.map(StartPosition::at_time_ms)),
                ..Default::default()
            },
        };
        consume.filter = request.filter.clone().unwrap_or_default();
        consume.follow = request.follow == Some(true);
        consume.skip_damaged = request.skip_damaged == Some(true);
        let skips_gaps = request.skip_gaps == Some(true);
        if skips_gaps {
            consume.set_on_out_of_range(OutOfRangePolicy::Earliest);
        }
        let gaps = Arc::<Mutex<Vec<Value>>>::default();
        let seen = Arc::clone(&gaps);
        let on_gap = move |gap: Gap| {
            let mut told = json!({"partition": gap.partition, "from_offset": gap.from_offset, "to_offset": gap.to_offset});
            if gap.deletions_missed() {
                told["deletions_missed"] = true.into();
            }
            seen.lock().expect("no panic").push(told);
        };
        let mut reader = client.reader(consume).await?;
        if skips_gaps {
            reader = reader.on_gap(on_gap);
        }
        Ok(Reading {
            reader: Some(reader).into(),
            gaps,
            closed: watch::Sender::new(false),
        })
    }

    pub(crate) async fn read(&self, count: usize) -> Value {
        let mut closed = self.closed.subscribe();
        let mut reader = self.reader.lock().await;
        let (mut records, mut error) = (Vec::new(), None);
        while records.len() < count
            && error.is_none()
            && let Some(reader) = &mut *reader
        {
            tokio::select! {
                next = reader.next() => match next {
                    Some(Ok(it)) => records.push(wire::record_at(it.partition, it.offset, &it.record)),
                    Some(Err(it)) => error = Some(wire::error(&it)),
                    None => break,
                },
                _ = closed.wait_for(|it| *it) => break,
            }
        }
        let gaps = std::mem::take(&mut *self.gaps.lock().expect("no panic"));
        let position = reader.as_ref().map(|it| it.checkpoint().to_string());
        let mut answer = json!({"gaps": gaps, "position": position, "error": error});
        // The macro would copy them.
        answer["records"] = records.into();
        answer
    }

    pub(crate) async fn read_value(&self, format: &str) -> Answer {
        let mut reader = self.reader.lock().await;
        let next = reader.as_mut().expect("it is open").next().await;
        let record = next.expect("a record is left")?.record;
        Ok(match format {
            "text" => json!({"text": record.text()?}),
            "json" => record.json()?,
            _ => json!({"text": record.protobuf::<Header>()?.key}),
        })
    }

    pub(crate) async fn close(&self) {
        self.closed.send_replace(true);
        self.reader.lock().await.take();
    }
}
