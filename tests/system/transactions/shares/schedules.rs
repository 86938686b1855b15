//! The jobs of a schedule keep their order while their partition takes no records.

use kelda_proto::v1::job_service_client::JobServiceClient;
use support::{cluster::channel, consume_service, record};

use super::*;

/// The number of jobs of the only schedule, once it has more than one or has failed.
async fn job_count_when_held(cluster: &Cluster) -> i64 {
    eventually("the next tick has come", async || {
        let mut jobs = JobServiceClient::new(channel(cluster[0].address()));
        let listed = jobs.list_schedules(v1::ListSchedulesRequest::default());
        let schedule = listed.await.ok()?.into_inner().schedules.pop()?;
        let is_held = schedule.failure.contains("it waits for transaction");
        (is_held || schedule.job_count > 1).then_some(schedule.job_count)
    })
    .await
}

#[tokio::test]
async fn a_tick_waits_for_the_job_before_it_also_under_a_new_leader() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic("jobs", 1, 3).await;
    let lock = Share::new(&cluster.topic(0, "jobs").await, 1, record("lock"), true);
    lock.step_in(&cluster, 0, None, Step::Stage(true)).await;
    let put = v1::PutScheduleRequest {
        topic: "jobs".to_owned(),
        name: "every-second".to_owned(),
        config: Some(v1::ScheduleConfig {
            interval_ms: 1000,
            record: Some(record("job")),
            ..Default::default()
        }),
        ..Default::default()
    };
    eventually("it is stored", async || {
        let mut jobs = JobServiceClient::new(channel(cluster[0].address()));
        jobs.put_schedule(put.clone()).await.ok()
    })
    .await;
    assert_eq!(job_count_when_held(&cluster).await, 1);
    for node in cluster.nodes() {
        node.kill();
        node.start();
    }
    cluster.ready().await;
    assert_eq!(job_count_when_held(&cluster).await, 1);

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
