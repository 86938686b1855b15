//! `POST /groups/GROUP/receive` leases records, and `POST /groups/GROUP/ack` and its like settle them.
//!
//! A receipt is `TOPIC:PARTITION:OFFSET:LEASE`. That is all that a settlement needs, so any node takes it.

use http::Response;
use kelda_connect::error_json;
use kelda_proto::v1::{
    GroupGap, GroupMode, GroupThrottle, GroupTopics, OffsetRange, QueueConfig, ReceiveRequest,
    ReceiveResponse, SettleAction, SettleRequest, SettleResponse, Settlement,
};
use prost::Message as _;
use serde::Serialize;
use serde_json::json;
use tokio::time::Instant;
use tonic::{Status, body::Body};

use crate::{
    call::{Caller, decode, json_response, unexpected},
    decoder::{Decoder, may_be_typed},
    query::{Query, count, invalid, milliseconds, start_or_age},
    record::{Decoded, Located, cause_name},
};

const RECEIVE: &str = "/kelda.v1.GroupService/Receive";
const SETTLE: &str = "/kelda.v1.GroupService/Settle";
const RECEIVE_PARAMETERS: &[&str] = &[
    "topic",
    "max",
    "wait",
    "mode",
    "from",
    "lease",
    "filter",
    "follow_declared_filter",
    "raw",
    "emit_defaults",
];
const MODES: [(&str, GroupMode); 2] = [
    ("queue", GroupMode::Queue),
    ("queue-by-key", GroupMode::QueueByKey),
];
/// Most records of a receive, and most receipts of a settlement.
const RECORDS_MAX: u16 = 1000;
const WAIT_MS_MAX: i32 = 60_000;
/// The broker keeps no more of a reason, and each receipt gets a copy.
const REASON_BYTES_MAX: usize = 256;
/// JSON can be far larger than its message. After this much, the other records of a response are released.
const JSON_BYTES_MAX: usize = 16 << 20;

/// A checked request for records.
#[derive(Debug)]
pub(crate) struct Receive {
    pub(crate) request: ReceiveRequest,
    is_raw: bool,
    emits_defaults: bool,
}

/// A way to settle records.
#[derive(Clone, Copy)]
pub(crate) struct Verb {
    action: SettleAction,
    parameters: &'static [&'static str],
}

/// The outcomes for the first records of each lease.
#[derive(Default)]
struct Values {
    of_leases: Vec<Vec<Option<Decoded>>>,
    json_bytes: usize,
}

#[derive(Serialize)]
struct Received<'a> {
    records: Vec<Leased<'a>>,
    gaps: &'a [GroupGap],
    throttles: &'a [GroupThrottle],
    #[serde(skip_serializing_if = "Vec::is_empty")]
    overrides: Vec<Override<'a>>,
}

#[derive(Serialize)]
struct Override<'a> {
    setting: &'a str,
    requested: &'a str,
    declared: &'a str,
}

#[derive(Serialize)]
struct Leased<'a> {
    #[serde(flatten)]
    record: Located<'a>,
    attempt: i32,
    last_cause: Option<String>,
    lease_left_ms: i64,
    receipt: String,
}

impl Receive {
    pub(crate) fn parse(group: &str, query: &str, now_ms: i64) -> Result<Self, Status> {
        let query = Query::parse(query, RECEIVE_PARAMETERS)?;
        let names = query.list("topic", |it| Ok(it.to_owned()))?;
        let records_max = query.get("max", |it| match count(it) {
            Ok(records @ 1..=RECORDS_MAX) => Ok(i32::from(records)),
            _ => Err(format!("expected a number from 1 to {RECORDS_MAX}")),
        })?;
        let wait_ms_max = query.get("wait", |it| match milliseconds::<i32>(it)? {
            // In the contract, 0 stands for the default.
            wait_ms @ ..=WAIT_MS_MAX => Ok(wait_ms.max(1)),
            _ => Err(format!("the longest wait is {}s", WAIT_MS_MAX / 1000)),
        })?;
        let lease_ms = query.get("lease", milliseconds)?;
        let request = ReceiveRequest {
            group: group.to_owned(),
            topics: (!names.is_empty()).then(|| GroupTopics {
                names,
                ..GroupTopics::default()
            }),
            mode: query.choice("mode", &MODES)?.unwrap_or_default().into(),
            start: query.get("from", |it| start_or_age(it, now_ms))?,
            config: lease_ms.map(|_| QueueConfig {
                lease_ms,
                ..QueueConfig::default()
            }),
            records_max: records_max.unwrap_or_default(),
            wait_ms_max: wait_ms_max.unwrap_or_default(),
            filter: query.filter()?,
            follow_declared_filter: query.flag("follow_declared_filter")?,
        };
        Ok(Self {
            request,
            is_raw: query.flag("raw")?,
            emits_defaults: query.flag("emit_defaults")?,
        })
    }

    pub(crate) async fn run(self, caller: Caller, body: Body) -> Result<Response<Body>, Status> {
        let mut decoder = Decoder::new(caller.clone(), self.emits_defaults);
        let turns = caller.backend.room(&caller.head.extensions).turns();
        let mut messages = caller.clone().unary(RECEIVE, &self.request, body).await?;
        let message = messages.next().await?.ok_or_else(unexpected)?;
        // Before the status is read: until then, the message counts in the budget of answers.
        let bytes = message.len();
        let mut leased: ReceiveResponse = turns.offload(bytes, move || decode(message)).await?;
        let mut values = Values::default();
        if !self.is_raw
            && leased
                .leases
                .iter()
                .any(|it| may_be_typed(&it.topic, it.schema_version))
        {
            // Otherwise the receives could hold all permits for calls, and each wait for one more.
            messages.next().await?;
            let began = Instant::now();
            let outcome = Box::pin(values.decode(&mut decoder, &leased)).await;
            Box::pin(release(caller, self.request.group, values.cut(&mut leased))).await;
            if leased.leases.iter().all(|it| it.records.is_empty()) {
                outcome?;
            }
            let spent_ms = i64::try_from(began.elapsed().as_millis()).unwrap_or(i64::MAX);
            for lease in &mut leased.leases {
                lease.lease_left_ms = lease.lease_left_ms.saturating_sub(spent_ms).max(0);
            }
        }
        let response = turns
            .offload(bytes + values.json_bytes, move || {
                Ok(received(&leased, &values))
            })
            .await?;
        messages.next().await?;
        Ok(response)
    }
}

impl Values {
    /// Decodes records in order, until the response is full or a call fails.
    async fn decode(
        &mut self,
        decoder: &mut Decoder,
        response: &ReceiveResponse,
    ) -> Result<(), Status> {
        self.of_leases = vec![Vec::new(); response.leases.len()];
        for (lease, outcomes) in response.leases.iter().zip(&mut self.of_leases) {
            if !may_be_typed(&lease.topic, lease.schema_version) {
                outcomes.resize(lease.records.len(), None);
            }
            while outcomes.len() < lease.records.len() && self.json_bytes <= JSON_BYTES_MAX {
                let rest = &lease.records[outcomes.len()..];
                let shown = decoder.first_of(&lease.topic, rest, |it| Ok(it.clone()));
                for (_, outcome) in shown.await? {
                    if let Some(Ok(json)) = &outcome {
                        self.json_bytes += json.get().len();
                    }
                    outcomes.push(outcome);
                }
            }
        }
        Ok(())
    }

    /// Removes the records that `decode` has not reached, which a worker would take for invalid. Returns their releases.
    fn cut(&self, response: &mut ReceiveResponse) -> Vec<Settlement> {
        let mut releases = Vec::new();
        for (lease, outcomes) in response.leases.iter_mut().zip(&self.of_leases) {
            for record in lease.records.drain(outcomes.len()..) {
                releases.push(Settlement {
                    topic: lease.topic.clone(),
                    partition: lease.partition,
                    lease_id: lease.lease_id,
                    ranges: vec![OffsetRange {
                        start_offset: record.offset,
                        end_offset: record.offset + 1,
                    }],
                    action: SettleAction::Release.into(),
                    ..Settlement::default()
                });
            }
        }
        releases
    }
}

/// If this fails, the records come again when their leases end.
async fn release(caller: Caller, group: String, settlements: Vec<Settlement>) {
    let request = SettleRequest { group, settlements };
    if !request.settlements.is_empty()
        && let Ok(messages) = caller.open(SETTLE, &request).await
    {
        drop(messages.single().await);
    }
}

fn received(response: &ReceiveResponse, values: &Values) -> Response<Body> {
    let records = response
        .leases
        .iter()
        .enumerate()
        .flat_map(|(number, lease)| {
            let (topic, partition) = (&lease.topic, lease.partition);
            let outcomes = values.of_leases.get(number);
            lease
                .records
                .iter()
                .enumerate()
                .map(move |(index, record)| Leased {
                    record: Located::new(
                        topic,
                        partition,
                        record,
                        outcomes.and_then(|it| it.get(index)?.as_ref()),
                    ),
                    attempt: record.delivery_count,
                    last_cause: cause_name(record.last_cause()),
                    lease_left_ms: lease.lease_left_ms,
                    receipt: receipt(topic, partition, record.offset, lease.lease_id),
                })
        });
    let overrides = response.overrides.iter().map(|it| Override {
        setting: &it.setting,
        requested: &it.requested,
        declared: &it.declared,
    });
    json_response(&Received {
        records: records.collect(),
        gaps: &response.gaps,
        throttles: &response.throttles,
        overrides: overrides.collect(),
    })
}

impl Verb {
    pub(crate) fn named(name: &str) -> Option<Self> {
        let (action, parameters): (_, &[_]) = match name {
            "ack" => (SettleAction::Ack, &["receipt"]),
            "nack" => (SettleAction::Nack, &["receipt", "delay", "reason"]),
            "extend" => (SettleAction::Extend, &["receipt", "lease"]),
            "release" => (SettleAction::Release, &["receipt", "delay"]),
            "reject" => (SettleAction::Reject, &["receipt", "reason"]),
            _ => return None,
        };
        Some(Self { action, parameters })
    }

    pub(crate) fn parse(self, group: &str, query: &str) -> Result<SettleRequest, Status> {
        let query = Query::parse(query, self.parameters)?;
        let duration_ms = query
            .get("delay", milliseconds)?
            .or(query.get("lease", milliseconds)?);
        let detail = query.get("reason", |text| {
            let kept = text
                .char_indices()
                .take_while(|(at, _)| *at < REASON_BYTES_MAX);
            Ok(String::from_iter(kept.map(|it| it.1)))
        })?;
        let mut settlements = query.list("receipt", |it| {
            parse_receipt(it).ok_or_else(|| {
                "expected the receipt of a received record, such as orders:0:17:5".to_owned()
            })
        })?;
        if !(1..=usize::from(RECORDS_MAX)).contains(&settlements.len()) {
            return Err(invalid(
                "receipt",
                &format!("give 1 to {RECORDS_MAX} receipts in the URL"),
            ));
        }
        for settlement in &mut settlements {
            settlement.set_action(self.action);
            settlement.duration_ms = duration_ms;
            settlement.detail = detail.clone().unwrap_or_default();
        }
        Ok(SettleRequest {
            group: group.to_owned(),
            settlements,
        })
    }
}

pub(crate) async fn settle(
    caller: Caller,
    request: SettleRequest,
    body: Body,
) -> Result<Response<Body>, Status> {
    let messages = caller.unary(SETTLE, &request, body).await?;
    let response: SettleResponse = decode(messages.single().await?)?;
    let outcome = response.outcome.unwrap_or_default();
    let Some(error) = outcome.error else {
        return Ok(json_response(
            &json!({ "accepted": outcome.accepted_count }),
        ));
    };
    // The RPC succeeds if any record was settled. Here, success means all of them, since scripts look only at the status.
    let status = Status::with_details(
        error.code.into(),
        &error.message,
        error.encode_to_vec().into(),
    );
    let refused = outcome.refused_indexes.iter().filter_map(|index| {
        let it = request.settlements.get(usize::try_from(*index).ok()?)?;
        Some(receipt(
            &it.topic,
            it.partition,
            it.ranges.first()?.start_offset,
            it.lease_id,
        ))
    });
    let mut json = error_json(&status);
    json["accepted"] = outcome.accepted_count.into();
    json["refused"] = refused.collect();
    Ok(crate::status::response(&status).map(|_| json_response(&json).into_body()))
}

fn receipt(topic: &str, partition: i32, offset: i64, lease_id: u64) -> String {
    format!("{topic}:{partition}:{offset}:{lease_id}")
}

fn parse_receipt(text: &str) -> Option<Settlement> {
    let [topic, partition, offset, lease_id] = Vec::from_iter(text.splitn(4, ':'))[..] else {
        return None;
    };
    let start_offset: i64 = offset.parse().ok()?;
    Some(Settlement {
        topic: topic.to_owned(),
        partition: partition.parse().ok()?,
        lease_id: lease_id.parse().ok()?,
        ranges: vec![OffsetRange {
            start_offset,
            end_offset: start_offset.checked_add(1)?,
        }],
        ..Settlement::default()
    })
}
