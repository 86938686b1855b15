//! A producer that sends one record in each call and waits for its ack.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use kelda_client::Client;
use kelda_proto::{
    payload,
    v1::{LogRecord, ProduceRequest},
};

use super::{report::Window, threads::SharedTally};
use crate::{client::refused, failure::Failure};

/// After this many failures in a row a producer gives up.
const FAILURES_MAX: u32 = 100;
/// Pause after a failure, so that a broker that refuses is not called without end.
const PAUSE: Duration = Duration::from_millis(1);

/// What one producer sends.
pub(super) struct Load {
    /// Sent again and again, with the record.
    pub(super) request: ProduceRequest,
    pub(super) record: LogRecord,
    /// Number of different keys.
    pub(super) keys: Option<usize>,
    pub(super) next_key: AtomicUsize,
    /// Bytes of the record's value.
    pub(super) bytes: u64,
    /// When it counts.
    pub(super) window: Window,
}

impl Load {
    fn next_request(&self) -> ProduceRequest {
        let key = self
            .keys
            .map(|keys| self.next_key.fetch_add(1, Ordering::Relaxed) % keys);
        let record = LogRecord {
            key: key.map(|key| key.to_string().into()),
            ..self.record.clone()
        };
        ProduceRequest {
            payload: payload::records(vec![record]),
            ..self.request.clone()
        }
    }
}

/// Calls again and again until the window is over.
pub(super) async fn produce(
    client: Client,
    load: Arc<Load>,
    tally: SharedTally,
) -> Result<(), Failure> {
    let mut service = client.produce_service();
    let mut failures = 0;
    loop {
        let sent = Instant::now();
        if load.window.is_over(sent) || failures == FAILURES_MAX {
            return Ok(());
        }
        match service.produce(load.next_request()).await {
            Ok(_) => {
                failures = 0;
                tally
                    .borrow_mut()
                    .done(load.window, 1, load.bytes, Some(sent));
            }
            Err(status) => {
                failures += 1;
                tally.borrow_mut().error(refused(status));
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}
