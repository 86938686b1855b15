//! The body of a read. It has no task: it takes a message only when the connection asks for bytes, and dropping it cancels the call.

use std::vec;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http_body::Frame;
use http_body_util::StreamBody;
use kelda_connect::Messages;
use kelda_proto::v1::{ConsumeResponse, PartitionPosition, consume_response::Event};
use prost::Message;
use tonic::{Status, body::Body};

use super::writer::Writer;
use crate::{
    call::decode,
    decoder::{Decoder, may_be_typed},
    output::{ABORT_DELAY, CHUNK_BYTES, Format},
};

/// `ConsumeResponse` with its records still encoded: decoded, they may take thirty times the memory.
#[derive(Message)]
struct EncodedResponse {
    #[prost(message, optional, tag = "2")]
    records: Option<EncodedRecords>,
}

#[derive(Message)]
struct EncodedRecords {
    #[prost(int32, tag = "1")]
    partition: i32,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    records: Vec<Bytes>,
    #[prost(int64, tag = "4")]
    next_offset: i64,
    #[prost(int32, tag = "8")]
    schema_version: i32,
}

struct Reading {
    /// `None` after the end.
    messages: Option<Messages>,
    writer: Writer,
    /// `None` if the client wants the values as they are stored.
    decoder: Option<Decoder>,
    partition: i32,
    may_be_typed: bool,
    records: vec::IntoIter<Bytes>,
    /// Where the partition goes on after `records`. A filter may have passed further ones.
    scanned: Option<PartitionPosition>,
    records_left: u64,
    abort: Option<Status>,
}

pub(super) fn new(
    messages: Messages,
    writer: Writer,
    decoder: Option<Decoder>,
    records_max: u64,
) -> Body {
    let reading = Reading {
        messages: Some(messages),
        writer,
        decoder,
        partition: 0,
        may_be_typed: false,
        records: vec::IntoIter::default(),
        scanned: None,
        records_left: records_max,
        abort: None,
    };
    let chunks = stream::unfold(reading, |mut reading| async move {
        let chunk = reading.next_chunk().await?;
        Some((chunk.map(Frame::data), reading))
    });
    Body::new(StreamBody::new(chunks.fuse()))
}

impl Reading {
    async fn next_chunk(&mut self) -> Option<Result<Bytes, Status>> {
        while self.writer.pending_bytes() == 0 && self.messages.is_some() {
            if let Err(status) = self.advance().await {
                self.messages = None;
                self.writer.error(&status);
                // Lines have no mark at their end, so a client that ignores the error would take them for complete.
                self.abort = (self.writer.format() == Format::Lines).then_some(status);
            }
        }
        if self.writer.pending_bytes() > 0 {
            return Some(Ok(self.writer.take()));
        }
        let status = self.abort.take()?;
        tokio::time::sleep(ABORT_DELAY).await;
        Some(Err(status))
    }

    /// Writes a chunk of records, or takes one message.
    async fn advance(&mut self) -> Result<(), Status> {
        if let Some(decoder) = &mut self.decoder {
            decoder.release();
        }
        let wanted = self.records_left.min(self.records.len() as u64) as usize;
        if self.may_be_typed
            && wanted > 0
            && let Some(decoder) = &mut self.decoder
        {
            let records = &self.records.as_slice()[..wanted];
            let shown =
                Box::pin(decoder.first_of(self.writer.topic(), records, |it| decode(it.clone())))
                    .await?;
            for (record, decoded) in shown {
                self.writer
                    .record(self.partition, &record, decoded.as_ref());
                self.records.next();
                self.records_left -= 1;
            }
            return Ok(());
        }
        while self.records_left > 0
            && self.writer.pending_bytes() < CHUNK_BYTES
            && let Some(record) = self.records.next()
        {
            self.writer.record(self.partition, &decode(record)?, None);
            self.records_left -= 1;
        }
        if self.writer.pending_bytes() > 0 {
            return Ok(());
        }
        if self.records_left > 0 {
            self.writer.scanned(self.scanned.take().as_slice());
        }
        if self.records_left > 0
            && let Some(messages) = &mut self.messages
            && let Some(message) = messages.next().await?
        {
            return self.accept(message);
        }
        self.messages = None;
        self.writer.end();
        Ok(())
    }

    fn accept(&mut self, message: Bytes) -> Result<(), Status> {
        if let Some(encoded) = decode::<EncodedResponse>(message.clone())?.records {
            self.partition = encoded.partition;
            self.may_be_typed = may_be_typed(self.writer.topic(), encoded.schema_version);
            self.scanned = Some(PartitionPosition {
                partition: encoded.partition,
                next_offset: encoded.next_offset,
                ..PartitionPosition::default()
            });
            self.records = encoded.records.into_iter();
            return Ok(());
        }
        match decode::<ConsumeResponse>(message)?.event {
            Some(Event::Gap(gap)) => self.writer.gap(&gap),
            Some(Event::Heartbeat(heartbeat)) => {
                self.writer.scanned(&heartbeat.positions);
                self.writer.heartbeat();
            }
            Some(Event::End(end)) => self.writer.scanned(&end.positions),
            // A position need not name an added partition before its first record.
            Some(Event::PartitionsAdded(_) | Event::Started(_) | Event::Records(_)) | None => {}
        }
        Ok(())
    }
}
