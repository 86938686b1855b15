//! Sends with a session, and repeats until it is acknowledged; or without one, and then repeats only what certainly had no
//! effect: whatever is in the log twice was doubled by the nodes.

use std::{
    ops::Range,
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use kelda_proto::{
    payload,
    v1::{LogRecord, ProduceRequest, ProducerSession},
};

use super::{
    Settings, Shared,
    servers::{Failure, Servers},
};
use crate::{checker::Value, cluster::attempt, record};

/// Pause of a probe: how exactly it tells a gap.
const PROBE_PAUSE: Duration = Duration::from_millis(5);

/// What a producer is there for.
pub(super) struct Role {
    partitions: Range<i32>,
    batch_records_max: u32,
    pause: Duration,
    has_session: bool,
    probe: Option<usize>,
}

impl Role {
    /// Makes load; every second producer without a session.
    pub(super) fn load(settings: &Settings, number: usize) -> Self {
        Self {
            partitions: settings.all_partitions(),
            batch_records_max: settings.batch_records_max,
            pause: settings.pause,
            has_session: number.is_multiple_of(2),
            probe: None,
        }
    }

    /// Tells how long partition 0 takes nothing.
    pub(super) fn probe(number: usize) -> Self {
        Self {
            partitions: 0..1,
            batch_records_max: 1,
            pause: PROBE_PAUSE,
            has_session: true,
            probe: Some(number),
        }
    }
}

/// How a send ended.
enum Ended {
    /// Acknowledged with this first offset, for an attempt that began then.
    Acknowledged(i64, Instant),
    /// It certainly had no effect.
    Refused,
    Unknown,
}

/// Sends to one partition after the other until the load stops.
pub(super) async fn run(shared: Arc<Shared>, mut servers: Servers, role: Role) {
    let mut log = shared.recorder.client();
    let mut sequences = vec![0_i64; shared.ends.len()];
    let mut count = 0;
    for (partition, sequence) in role.partitions.clone().zip(0..).cycle() {
        if shared.stopped() {
            return;
        }
        tokio::time::sleep(role.pause).await;
        count = count % role.batch_records_max + 1;
        let values = log.values(count);
        let mut request = request(&shared, partition, &values);
        request.session = role.has_session.then(|| ProducerSession {
            id: format!("producer {}", log.client()),
            epoch: 1,
            sequence: sequences[sequence],
        });
        let send = log.send(partition, &values);
        match deliver(&shared, &mut servers, request).await {
            Ended::Acknowledged(offset, began) => {
                send.ok(Some(offset));
                if let Some(probe) = role.probe {
                    shared.gap.acknowledged(probe, began);
                }
                let end = offset + i64::from(count);
                shared.end(partition).fetch_max(end, Ordering::Relaxed);
                sequences[sequence] += 1;
                continue;
            }
            Ended::Refused => send.fail(),
            Ended::Unknown => send.info(),
        }
        // What this session sends next could overtake what it has given up.
        log = log.crash();
        sequences.fill(0);
    }
}

fn request(shared: &Shared, partition: i32, values: &[Value]) -> ProduceRequest {
    let padding = "-".repeat(shared.settings.padding_bytes);
    let key = |value: &Value| value.number.checked_rem(shared.settings.keys);
    let records = values.iter().map(|value| LogRecord {
        key: key(value).map(|key| key.to_string().into()),
        ..record(&format!("{value} {padding}"))
    });
    ProduceRequest {
        topic: shared.settings.topic.clone(),
        partition: Some(partition),
        payload: payload::records(records.collect()),
        ..Default::default()
    }
}

/// Repeats a request on one node after the other.
async fn deliver(shared: &Shared, servers: &mut Servers, request: ProduceRequest) -> Ended {
    let started = Instant::now();
    let mut unknown = false;
    while started.elapsed() < shared.settings.give_up {
        let mut service = servers.produce();
        let began = Instant::now();
        let call = service.produce(request.clone());
        let status = match attempt(shared.settings.attempt, call).await {
            Ok(response) => match &response.partitions[..] {
                [ack] => {
                    let repeats = u64::from(ack.duplicate);
                    shared.repeats.fetch_add(repeats, Ordering::Relaxed);
                    return Ended::Acknowledged(ack.base_offset.expect("it is given"), began);
                }
                other => panic!("one partition is asked for: {other:?}"),
            },
            Err(status) => status,
        };
        match Failure::of(&status) {
            Failure::Retry => {}
            Failure::Unknown if request.session.is_none() => {
                servers.next().await;
                return Ended::Unknown;
            }
            Failure::Unknown => unknown = true,
            Failure::Wrong => {
                let session = &request.session;
                shared.refused(format!("produce of {session:?}: {status:?}"));
                break;
            }
        }
        servers.next().await;
    }
    if unknown {
        Ended::Unknown
    } else {
        Ended::Refused
    }
}
