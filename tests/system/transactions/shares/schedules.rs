//! The jobs of a schedule keep their order while their partition takes no records.

use kelda_proto::{partitioner::partition_for_key, v1::job_service_client::JobServiceClient};
use support::{cluster::channel, consume_service, record};

use super::*;

/// Sets a schedule whose jobs go to one of two partitions.
async fn tick_every_second(cluster: &Cluster, name: &str, partition: u32) {
    let mut keys = (0..100).map(|it| it.to_string());
    let key = keys.find(|it| partition_for_key(it.as_bytes(), 2) == partition);
    let put = v1::PutScheduleRequest {
        topic: "jobs".to_owned(),
        name: name.to_owned(),
        config: Some(v1::ScheduleConfig {
            interval_ms: 1000,
            record: Some(keyed(&key.unwrap(), "job")),
            ..Default::default()
        }),
        ..Default::default()
    };
    eventually("it is stored", async || {
        let mut jobs = JobServiceClient::new(channel(cluster[0].address()));
        jobs.put_schedule(put.clone()).await.ok()
    })
    .await;
}

/// The number of jobs of a schedule, once it has more than one or waits.
async fn job_count_when_held(cluster: &Cluster, name: &str) -> i64 {
    eventually("the next tick has come", async || {
        let mut jobs = JobServiceClient::new(channel(cluster[0].address()));
        let listed = jobs.list_schedules(v1::ListSchedulesRequest::default());
        let schedules = listed.await.ok()?.into_inner().schedules;
        let schedule = schedules.into_iter().find(|it| it.name == name)?;
        let is_held = schedule.failure.contains("it waits for transaction");
        (is_held || schedule.job_count > 1).then_some(schedule.job_count)
    })
    .await
}

#[tokio::test]
async fn a_tick_waits_only_for_the_job_before_it_also_under_a_new_leader() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic("jobs", 2, 3).await;
    let lock = Share::new(&cluster.topic(0, "jobs").await, 1, record("lock"), true);
    lock.step_in(&cluster, 0, None, Step::Stage(true)).await;
    tick_every_second(&cluster, "held", 0).await;
    assert_eq!(job_count_when_held(&cluster, "held").await, 1);
    for node in cluster.nodes() {
        node.kill();
        node.start();
    }
    cluster.ready().await;
    assert_eq!(job_count_when_held(&cluster, "held").await, 1);
    tick_every_second(&cluster, "free", 1).await;
    assert!(job_count_when_held(&cluster, "free").await > 1);

    lock.step_in(&cluster, 0, None, Step::Drop(true)).await;
    let times: Vec<_> = eventually("the ticks go on", async || {
        let fetch = v1::FetchRequest {
            topic: "jobs".to_owned(),
            ..Default::default()
        };
        let mut reader = consume_service(&channel(cluster[0].address()));
        let jobs = reader.fetch(fetch).await.ok()?.into_inner().records;
        let times = jobs.iter().flat_map(|it| &it.record);
        (jobs.len() > 2).then(|| times.map(v1::LogRecord::timestamp_ms).collect())
    })
    .await;
    assert!(times.is_sorted(), "{times:?}");
}
