//! Reads the requests of a connection, and starts each when its turn has come.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{FutureExt as _, future::ready};
use kelda_admission::Received;
use kelda_kafka::{
    Api, Error, Frame, Limits, Request, RequestHeader, Response, decode_counted_request,
    refuse_api_versions,
};
use kelda_proto::limits::REQUEST_BYTES_MAX;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    time::{Instant, sleep_until},
};

use super::{
    Shared,
    end::End,
    frames::{Frames, Reader, wait_for_room},
    outbox::Pending,
};
use crate::{
    dispatch::{self, Incoming},
    sasl::{Closing, Session},
};

/// Largest frame before authentication: twice the largest JWT. It takes no room, so strangers cannot use up the budget.
const LOGIN_BYTES_MAX: usize = 64 << 10;
const LOGIN_WAIT: Duration = Duration::from_secs(10);
/// Largest produce. It is Kafka's default, which franz-go and Sarama rely on.
const PRODUCE_BYTES_MAX: usize = 100 << 20;
/// Memory of a decoded element, about.
const ELEMENT_BYTES: usize = 96;
/// The size of the pipeline. A produce takes one slot, and one more for each so many partitions. Other requests take all.
pub(super) const SLOTS: usize = 64;
const SLOT_PARTITIONS: usize = 256;

/// See the module.
pub(super) struct Requests<'a> {
    shared: &'a Arc<Shared>,
    frames: Frames<'a>,
    session: Session,
    started: mpsc::Sender<Pending>,
    slots: Arc<Semaphore>,
    /// See [`crate::Call::start_next`].
    turn: Arc<Semaphore>,
    /// That of the current request, for the log.
    header: Option<RequestHeader>,
}

impl<'a> Requests<'a> {
    pub(super) fn new(
        shared: &'a Arc<Shared>,
        reader: Reader<'a>,
        session: Session,
        started: mpsc::Sender<Pending>,
    ) -> Self {
        Self {
            shared,
            frames: Frames::new(reader),
            session,
            started,
            slots: Arc::new(Semaphore::new(SLOTS)),
            turn: Arc::new(Semaphore::new(1)),
            header: None,
        }
    }

    /// Returns when the connection takes no more requests.
    pub(super) async fn run(mut self) {
        let shared = self.shared;
        let mut leaving = std::pin::pin!(shared.link.leaving.cancelled());
        let mut login = std::pin::pin!(sleep_until(Instant::now() + LOGIN_WAIT));
        let end = loop {
            let is_known = self.session.is_authenticated() && !shared.link.lacks_tls;
            tokio::select! {
                biased;
                () = &mut leaving => return,
                () = &mut login, if !is_known => break End::NoLogin,
                started = self.start_next(is_known) => if let Err(end) = started {
                    break end;
                },
            }
        };
        if !end.may_pass() {
            shared.allow_clean_close();
        }
        match end.failure() {
            Some(failure) => shared.report(self.header.as_ref(), &failure),
            None => shared.gone.cancel(),
        }
    }

    async fn start_next(&mut self, is_known: bool) -> Result<(), End> {
        self.header = None;
        let turn = self.acquire(Arc::clone(&self.turn), 1).await;
        let mut slots = self.acquire(Arc::clone(&self.slots), 1).await;
        let received = self.shared.link.stack.received(&self.shared.client());
        let room = is_known.then_some(&received);
        let limit = room.map_or(LOGIN_BYTES_MAX, |it| it.share().min(PRODUCE_BYTES_MAX));
        let frame = self.frames.next(limit, room).await?;
        (self.shared.link.note_request)();
        if let Some(response) = self.screen(&frame).await? {
            self.send(response, slots);
            return Ok(());
        }
        let (header, request) = decode(frame, room).await?;
        slots.merge(
            self.acquire(Arc::clone(&self.slots), slots_of(&request) - 1)
                .await,
        );
        let step = match request {
            Request::SaslHandshake(it) => self.session.handshake(header.version, &it).await,
            Request::SaslAuthenticate(it) => self.session.authenticate(&it).await,
            request => {
                let mut head = http::Request::new(());
                self.session.sign(head.extensions_mut());
                let incoming = Incoming {
                    header,
                    request,
                    received,
                    turn,
                };
                let responding = dispatch::respond(Arc::clone(self.shared), head, incoming);
                self.start(responding.map(|it| (it, slots)).boxed());
                return Ok(());
            }
        };
        self.answer_login(&header, step, slots)
    }

    /// Checks a frame before its body is decoded. Returns the response if the frame needs no handler.
    async fn screen(&mut self, frame: &Bytes) -> Result<Option<Frame>, End> {
        let refused = |closing: Closing| End::Refused(closing.failure);
        if self.session.expects_bare_token() {
            let token = self.session.exchange(frame).await.map_err(refused)?;
            return Ok(Some(Frame::bare(token)));
        }
        let header = RequestHeader::decode(frame, Limits::default());
        match header.map(|it| self.header.insert(it).api) {
            _ if self.shared.link.lacks_tls => return Err(End::LacksTls),
            // Every new client begins so, and then asks again.
            Err(Error::UnsupportedVersion {
                api: Api::ApiVersions,
                correlation_id,
                ..
            }) => return Ok(Some(refuse_api_versions(correlation_id, Api::ALL))),
            Err(error) => return Err(error.into()),
            Ok(api) if api != Api::Produce && frame.len() > REQUEST_BYTES_MAX => {
                let (size, limit) = (frame.len(), REQUEST_BYTES_MAX);
                return Err(Error::FrameTooLarge { size, limit }.into());
            }
            Ok(Api::ApiVersions | Api::SaslHandshake | Api::SaslAuthenticate) => {}
            Ok(api) => self.session.admit(api).await.map_err(refused)?,
        }
        Ok(None)
    }

    fn answer_login(
        &self,
        header: &RequestHeader,
        step: Result<Response, Closing>,
        slots: OwnedSemaphorePermit,
    ) -> Result<(), End> {
        let response = step.as_ref().map_or_else(|it| it.response.as_deref(), Some);
        if let Some(response) = response {
            self.send(dispatch::encode(self.shared, header, response), slots);
        }
        step.map(drop).map_err(|it| End::Refused(it.failure))
    }

    /// Waits for permits that earlier requests hold. If the client goes meanwhile, those requests are told.
    async fn acquire(&mut self, semaphore: Arc<Semaphore>, count: usize) -> OwnedSemaphorePermit {
        let mut acquiring = std::pin::pin!(semaphore.acquire_many_owned(count as u32));
        let acquired = tokio::select! {
            biased;
            acquired = &mut acquiring => acquired,
            () = self.frames.closed() => {
                self.shared.gone.cancel();
                acquiring.await
            }
        };
        acquired.expect("nobody closes it")
    }

    fn send(&self, frame: Frame, slots: OwnedSemaphorePermit) {
        self.start(ready((frame.into(), slots)).boxed());
    }

    fn start(&self, pending: Pending) {
        // It cannot fail: each message holds a slot, and the outbox runs as long as this sender lives.
        let _ = self.started.try_send(pending);
    }
}

/// Decodes a request, and takes the room for its decoded form.
async fn decode(frame: Bytes, room: Option<&Received>) -> Result<(RequestHeader, Request), End> {
    loop {
        let (header, request, elements) = decode_counted_request(&frame, Limits::default())?;
        // Records stay in the frame. Strings are copied into the request and its outline.
        let copied = match &request {
            Request::Produce(it) => it.topics.iter().map(|it| it.name.len()).sum(),
            _ => frame.len(),
        };
        let bytes = frame.len() + 2 * copied + elements * ELEMENT_BYTES;
        let Some(room) = room.filter(|it| !it.try_fit(bytes)) else {
            return Ok((header, request));
        };
        // It must not wait in memory that no budget counts.
        drop(request);
        wait_for_room(room, bytes).await?;
    }
}

fn slots_of(request: &Request) -> usize {
    let Request::Produce(produce) = request else {
        return SLOTS;
    };
    // The names stay in memory after the records have given their room back.
    let topics = produce.topics.iter();
    let size: usize = topics
        .map(|it| 1 + it.name.len() / ELEMENT_BYTES + it.partitions.len())
        .sum();
    SLOTS.min(1 + size / SLOT_PARTITIONS)
}
