//! Applies quotas to produces and reads, at the node that the client calls: a unary call is refused, a stream waits.

use std::{
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use kelda_admission::{Client, Exceeded, Usage};
use kelda_proto::{batch::framed_len, limits::BATCH_RECORDS_MAX};
use kelda_telemetry::Direction;
use kelda_types::{Amount, access::Principal, quota::Kind};
use prost::Message as _;
use tokio::time::sleep;

use super::Quotas;
use crate::{Content, Error};

/// Longest pause of a stream, after which it notices a quota that was raised.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Applies the quotas of a node to one client.
#[derive(Clone)]
pub struct Throttle {
    pub(super) quotas: Arc<Quotas>,
    site: Option<IpAddr>,
    principal: Option<Principal>,
}

/// The work that a client is about to cause.
#[derive(Clone, Copy, Debug)]
pub enum Cost<'a> {
    /// Produce these records.
    Produce(&'a Content),
    /// Restore so many records.
    Restore(Amount),
    /// Fetch, or open a consume stream.
    FirstRead,
    /// Go on with a consume stream.
    NextRead,
}

/// Time that a stream has waited for quotas, and has not told its client yet.
#[derive(Debug, Default)]
pub struct Throttled(AtomicI64);

impl Throttled {
    /// Takes it, in milliseconds.
    pub fn take_ms(&self) -> i64 {
        self.0.swap(0, Relaxed)
    }
}

impl Cost<'_> {
    pub(super) fn amounts(self) -> [(Kind, u64); 3] {
        let (records, bytes) = match self {
            Self::Produce(Content::Records(records)) => {
                let sizes = records.iter().map(|it| framed_len(it.encoded_len()));
                (records.len(), sizes.sum())
            }
            // The count is not checked yet; with a wrong one the batch is refused later.
            Self::Produce(Content::Batch(batch)) => {
                let records = usize::try_from(batch.record_count).unwrap_or_default();
                (
                    if records > BATCH_RECORDS_MAX {
                        0
                    } else {
                        records
                    },
                    batch.records.len(),
                )
            }
            Self::Restore(amount) => (amount.records as usize, amount.bytes as usize),
            Self::FirstRead | Self::NextRead => {
                return [
                    (Kind::Requests, 1),
                    (Kind::RecordsOut, 0),
                    (Kind::BytesOut, 0),
                ];
            }
        };
        [
            (Kind::Requests, 1),
            (Kind::RecordsIn, records as u64),
            (Kind::BytesIn, bytes as u64),
        ]
    }
}

impl Throttle {
    /// The throttle of `client`.
    pub fn new(quotas: &Arc<Quotas>, client: &Client, principal: Option<&Principal>) -> Self {
        Self {
            quotas: Arc::clone(quotas),
            site: client.site(),
            principal: principal.cloned(),
        }
    }

    /// The address that the quotas count for.
    pub(crate) fn site(&self) -> Option<IpAddr> {
        self.site
    }

    /// Counts a unary call of the client, or refuses it with [`Error::QuotaExceeded`].
    pub fn admit(&self, topic: &str, cost: Cost<'_>) -> Result<(), Error> {
        let admitted = self.try_admit(topic, cost);
        admitted.map_err(|exceeded| self.refusal(exceeded))
    }

    /// As [`Throttle::admit`], for a call that waits instead of being refused.
    pub fn try_admit(&self, topic: &str, cost: Cost<'_>) -> Result<(), Exceeded> {
        if !self.quotas.limiter().is_active() {
            return Ok(());
        }
        let amounts = cost.amounts();
        let usage = Usage {
            has_passed_layer: true,
            ..self.usage(topic, &amounts)
        };
        self.quotas.limiter().admit(&usage)
    }

    /// Counts a request that has passed no layer, for all but its topic.
    pub(crate) fn admit_request(&self) -> Result<(), Error> {
        let usage = self.usage("", &[(Kind::Requests, 1)]);
        let admitted = self.quotas.limiter().admit(&usage);
        admitted.map_err(|exceeded| self.refusal(exceeded))
    }

    /// The error of a unary call that is over a quota.
    pub fn refusal(&self, exceeded: Exceeded) -> Error {
        exceeded.count_refusal(&self.quotas.metrics);
        Error::QuotaExceeded(exceeded)
    }

    /// Waits until the quotas allow a stream to read. If it is cancelled, nothing is counted.
    pub async fn pace_read(&self, topic: &str, cost: Cost<'_>, throttled: &Throttled) {
        let all = cost.amounts();
        let [_request, rest @ ..] = &all;
        let amounts: &[_] = match cost {
            Cost::NextRead => rest,
            _ => &all,
        };
        while self.quotas.limiter().is_active()
            && let Err(exceeded) = self.quotas.limiter().admit(&self.usage(topic, amounts))
        {
            self.pause(exceeded, throttled).await;
        }
    }

    /// Waits until the quotas allow one batch of a unary call. The call's first batch for a topic also counts as a request to it.
    pub async fn pace_batch(
        &self,
        topic: &str,
        amount: Amount,
        is_first: bool,
        throttled: &Throttled,
    ) {
        let all = [
            (Kind::Requests, 1),
            (Kind::RecordsIn, amount.records),
            (Kind::BytesIn, amount.bytes),
        ];
        let admit = || {
            self.quotas.limiter().admit(&Usage {
                has_passed_layer: true,
                ..self.usage(topic, if is_first { &all } else { &all[1..] })
            })
        };
        while self.quotas.limiter().is_active()
            && let Err(exceeded) = admit()
        {
            self.pause(exceeded, throttled).await;
        }
    }

    /// Lets a stream wait for a quota, for at most half a second.
    pub async fn pause(&self, exceeded: Exceeded, throttled: &Throttled) {
        let pause = exceeded.retry_after.min(PAUSE_MAX);
        // Before the pause: an ack or a heartbeat during it tells why the next one is late.
        throttled.0.fetch_add(pause.as_millis() as i64, Relaxed);
        sleep(pause).await;
        let (scope, kind) = (exceeded.key.subject.scope(), exceeded.key.kind.name());
        self.quotas.metrics.limits().throttled(scope, kind, pause);
    }

    /// How much one read should have at most: a second of the quotas. A larger one would be followed by a long silence.
    pub fn portion(&self, topic: &str) -> Amount {
        Amount {
            records: self.lowest_rate(topic, Kind::RecordsOut),
            bytes: self.lowest_rate(topic, Kind::BytesOut),
        }
    }

    pub(super) fn lowest_rate(&self, topic: &str, kind: Kind) -> u64 {
        let limiter = Some(self.quotas.limiter()).filter(|it| it.is_active());
        let rate = limiter.and_then(|it| it.lowest_rate(&self.usage(topic, &[(kind, 0)])));
        rate.unwrap_or(u64::MAX)
    }

    /// Counts records that were read for the client, for quotas and metrics. Any number of reads may have begun while a quota
    /// had room for one, such as long polls: so only this decides.
    ///
    /// # Errors
    /// If others have used a quota up meanwhile. The records must not be sent then.
    pub fn deliver(&self, topic: &str, amount: Amount) -> Result<(), Exceeded> {
        self.deliver_scanned(topic, amount, 0)
    }

    /// As [`Throttle::deliver`], for the matches among so many scanned bytes. All of these count for the quotas.
    pub fn deliver_scanned(
        &self,
        topic: &str,
        amount: Amount,
        scanned_bytes: u64,
    ) -> Result<(), Exceeded> {
        if self.quotas.limiter().is_active() && (amount.records > 0 || scanned_bytes > 0) {
            let amounts = [
                (Kind::RecordsOut, amount.records),
                (Kind::BytesOut, amount.bytes.max(scanned_bytes)),
            ];
            self.quotas.limiter().admit(&self.usage(topic, &amounts))?;
        }
        let metrics = &self.quotas.metrics;
        metrics.fetched(amount.records, amount.bytes);
        metrics.topics().add(topic, Direction::Out, amount);
        Ok(())
    }

    /// Fails while a quota of bytes to consumers is used up. Counts nothing.
    pub(crate) fn check_scan(&self, topic: &str) -> Result<(), Exceeded> {
        self.quotas
            .limiter()
            .admit(&self.usage(topic, &[(Kind::BytesOut, 0)]))
    }

    /// Counts at most a portion of these scanned bytes, after [`Throttle::check_scan`]. Returns the rest.
    pub(crate) fn count_scan(&self, topic: &str, bytes: u64) -> u64 {
        let counted = bytes.min(self.lowest_rate(topic, Kind::BytesOut));
        self.quotas
            .limiter()
            .correct(&self.usage(topic, &[(Kind::BytesOut, counted)]), |_| 0);
        bytes - counted
    }

    pub(super) fn usage<'a>(&'a self, topic: &'a str, amounts: &'a [(Kind, u64)]) -> Usage<'a> {
        // Names that clients make up take no account of a topic, and count only as requests.
        let topic = self.quotas.catalog.has_topic(topic).then_some(topic);
        let amounts = match (topic, amounts) {
            (None, [(Kind::Requests, _), ..]) => &amounts[..1],
            _ => amounts,
        };
        Usage {
            site: self.site,
            principal: self.principal.as_ref(),
            topic,
            amounts,
            has_passed_layer: false,
        }
    }
}
