//! Each tick of a schedule, and each unique key that nobody settles, must give exactly one job.

use std::{cell::Cell, rc::Rc, time::Duration};

use kelda_proto::v1::{
    self, consume_service_client::ConsumeServiceClient as Consumer,
    group_service_client::GroupServiceClient as Groups,
    job_service_client::JobServiceClient as Jobs,
};

use super::nodes::Nodes;
use crate::{cluster::Cluster, record, workloads::name_in};

const TOPIC: &str = "once";
const TICK: &str = "tick";
const INTERVAL_MS: i64 = 1000;
const PAUSE: Duration = Duration::from_millis(300);

pub(super) async fn start(cluster: &Cluster, nodes: &Nodes, may_miss: bool) {
    cluster.create_topic(TOPIC, 1, 3).await;
    let mut queue = v1::CreateGroupRequest {
        group: name_in(TOPIC, 0, 16),
        mode: v1::GroupMode::Queue.into(),
        if_not_exists: true,
        ..Default::default()
    };
    queue.topics.get_or_insert_default().names = vec![TOPIC.to_owned()];
    let created = nodes.call(Groups::new, Groups::create_group, queue).await;
    created.expect("the queue is created");
    let mut schedule = v1::PutScheduleRequest::default();
    (schedule.topic, schedule.name) = (TOPIC.to_owned(), TICK.to_owned());
    let config = schedule.config.get_or_insert_default();
    (config.interval_ms, config.record) = (INTERVAL_MS, Some(record(TICK)));
    if !may_miss {
        config.set_missed_ticks(v1::MissedTicks::All);
    }
    let put = nodes.call(Jobs::new, Jobs::put_schedule, schedule).await;
    put.expect("the schedule is created");
}

/// Adds the keys from 0 on, each twice at once, until it is dropped.
pub(super) async fn add(nodes: Nodes, acknowledged: Rc<Cell<usize>>) {
    for number in 0..u32::MAX {
        let request = v1::AddJobRequest {
            topic: TOPIC.to_owned(),
            group: name_in(TOPIC, 0, 16),
            unique_key: number.to_string(),
            record: Some(record(&number.to_string())),
            ..Default::default()
        };
        let add = || nodes.call(Jobs::new, Jobs::add_job, request.clone());
        let (one, other) = tokio::try_join!(add(), add()).expect("the job is added");
        assert_eq!(one.offset, other.offset, "key {number} has two jobs");
        acknowledged.set(number as usize + 1);
        tokio::time::sleep(PAUSE).await;
    }
}

/// Checks the jobs so far, and returns the numbers of unique ones and of ticks. A clock that jumps may miss ticks.
pub(super) async fn check(nodes: &Nodes, may_miss: bool) -> (usize, usize) {
    let (mut keys, mut ticks) = (0, Vec::new());
    loop {
        let request = v1::FetchRequest {
            topic: TOPIC.to_owned(),
            start: Some(v1::StartPosition::at((keys + ticks.len()) as i64)),
            ..Default::default()
        };
        let fetched = nodes.call(Consumer::new, Consumer::fetch, request).await;
        let fetched = fetched.expect("the jobs are read");
        for job in fetched.records.into_iter().filter_map(|it| it.record) {
            if job.value() == TICK.as_bytes() {
                ticks.push(job.timestamp_ms());
            } else {
                assert_eq!(job.value(), keys.to_string().as_bytes(), "a unique job");
                keys += 1;
            }
        }
        if fetched.next_offset >= fetched.end_offset {
            let follows = |old: &i64, new: &i64| new - old == INTERVAL_MS || may_miss && new > old;
            assert!(ticks.is_sorted_by(follows), "wrong ticks: {ticks:?}");
            return (keys, ticks.len());
        }
    }
}
