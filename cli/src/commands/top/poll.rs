//! Asks each address at its own pace, so that a frozen node delays no other.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use futures::{StreamExt as _, future::LocalBoxFuture, stream::FuturesUnordered};

use super::{INTERVAL_MIN, sources::Sources};
use crate::{
    client::{ClientOptions, Security},
    commands::reading::{Reader, Reading},
    failure::Failure,
};

type Request = LocalBoxFuture<'static, (Reader, Result<Reading, Failure>)>;

/// The sources, and one request for each of them.
pub(super) struct Poll {
    pub(super) sources: Sources,
    /// Between the first two answers of an address.
    first_interval: Duration,
    interval: Duration,
    timeout: Duration,
    security: Security,
    requests: FuturesUnordered<Request>,
    /// The addresses of `requests`.
    asked: BTreeSet<String>,
}

impl Poll {
    pub(super) fn new(options: &ClientOptions, interval: Duration, is_live: bool) -> Self {
        Self {
            sources: Sources::new(&options.options().servers),
            // The first frame waits for rates.
            first_interval: if is_live { INTERVAL_MIN } else { interval },
            interval,
            timeout: options.timeout,
            security: options.target.security.clone(),
            requests: FuturesUnordered::new(),
            asked: BTreeSet::new(),
        }
    }

    /// Waits until each address has rates, or has failed. Safe to cancel.
    pub(super) async fn measure(&mut self) {
        while !self.sources.are_measured() {
            self.next().await;
        }
    }

    /// Waits for the next answer or failure, and gives it to the sources. Safe to cancel.
    pub(super) async fn next(&mut self) {
        for address in self.sources.addresses() {
            if self.asked.insert(address.to_owned()) {
                let reader = Reader::new(address, &self.security, self.timeout);
                self.requests.push(request(reader, Duration::ZERO));
            }
        }
        let next = self.requests.next().await;
        let (reader, outcome) = next.expect("the addresses of --server are always asked");
        self.sources.note(&reader.address, outcome, Instant::now());
        if self.sources.has_answered_once(&reader.address) {
            self.requests.push(request(reader, self.first_interval));
        } else if self.sources.addresses().any(|it| it == reader.address) {
            self.requests.push(request(reader, self.interval));
        } else {
            self.asked.remove(&reader.address);
        }
    }
}

fn request(mut reader: Reader, pause: Duration) -> Request {
    Box::pin(async move {
        tokio::time::sleep(pause).await;
        let outcome = reader.read().await;
        (reader, outcome)
    })
}
