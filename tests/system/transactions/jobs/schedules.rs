//! Ticks across failures, and the limits of schedules.

use std::collections::BTreeMap;

use kelda_proto::{
    TRANSACTIONS_TOPIC,
    partitioner::partition_for_key,
    v1::{self, MissedTicks, ScheduleConfig, job_service_client::JobServiceClient},
};
use kelda_server::telemetry::clock::now_ms;
use support::{
    TestNode,
    cluster::{Cluster, channel},
    consume_service, record,
    refusals::assert_invalid_fields,
    secure::SecureNode,
    wait::eventually,
};
use tonic::{Status, transport::Channel};

fn every_second() -> ScheduleConfig {
    ScheduleConfig {
        interval_ms: 1000,
        record: Some(record("job")),
        ..Default::default()
    }
}

fn cron(text: &str) -> ScheduleConfig {
    ScheduleConfig {
        interval_ms: 0,
        cron: text.to_owned(),
        ..every_second()
    }
}

async fn put(
    channel: &Channel,
    topic: &str,
    name: &str,
    config: ScheduleConfig,
) -> Result<(), Status> {
    let request = v1::PutScheduleRequest {
        topic: topic.to_owned(),
        name: name.to_owned(),
        config: Some(config),
        ..Default::default()
    };
    JobServiceClient::new(channel.clone())
        .put_schedule(request)
        .await
        .map(drop)
}

/// The seconds of the jobs of each schedule, once so many schedules have one from after this call.
async fn ticks(channel: &Channel, topic: &str, count: usize) -> BTreeMap<String, Vec<i64>> {
    let second = now_ms() / 1000;
    eventually("the schedules tick", async || {
        let fetch = v1::FetchRequest {
            topic: topic.to_owned(),
            ..Default::default()
        };
        let fetched = consume_service(channel)
            .fetch(fetch)
            .await
            .ok()?
            .into_inner();
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for job in fetched.records.into_iter().filter_map(|it| it.record) {
            let name = String::from_utf8(job.headers[0].value.to_vec()).unwrap();
            all.entry(name).or_default().push(job.timestamp_ms() / 1000);
        }
        (all.values().filter(|it| it.last() > Some(&second)).count() >= count).then_some(all)
    })
    .await
}

/// The neighbours that are not a second apart.
fn gaps(seconds: &[i64]) -> Vec<&[i64]> {
    seconds.windows(2).filter(|it| it[1] != it[0] + 1).collect()
}

#[tokio::test]
async fn each_tick_has_one_job_although_its_home_is_killed_among_the_ticks() {
    const COUNT: usize = 40;
    let mut cluster = Cluster::start(3).await;
    let mut names = (0..1000).map(|it| format!("t{it}"));
    let topic = names
        .find(|it| partition_for_key(it.as_bytes(), 16) == 0)
        .unwrap();
    cluster.create_topic(&topic, 1, 3).await;
    let channels = Vec::from_iter(cluster.addresses().into_iter().map(channel));
    for number in 0..COUNT {
        eventually("it is stored", async || {
            put(
                &channels[number % 3],
                &topic,
                &number.to_string(),
                every_second(),
            )
            .await
            .ok()
        })
        .await;
    }
    for _ in 0..2 {
        let home = cluster.leader(TRANSACTIONS_TOPIC, 0, None).await;
        let other = &channels[(home + 1) % 3];
        ticks(other, &topic, 1).await;
        cluster.nodes()[home].kill();
        for (name, seconds) in ticks(other, &topic, COUNT).await {
            assert!(gaps(&seconds).is_empty(), "{name}: {seconds:?}");
        }
        cluster.nodes()[home].start();
        cluster.ready().await;
    }
}

#[tokio::test]
async fn after_an_outage_the_setting_decides_about_missed_ticks_and_a_pause_has_none() {
    let mut cluster = Cluster::single().await;
    cluster.create_topic("t", 1, 1).await;
    let before = channel(cluster.addresses()[0]);
    for (name, missed) in [
        ("all", MissedTicks::All),
        ("skip", MissedTicks::Skip),
        ("paused", MissedTicks::All),
    ] {
        let config = ScheduleConfig {
            missed_ticks: missed.into(),
            grace_ms: 2000,
            ..cron("* * * * * *")
        };
        put(&before, "t", name, config).await.unwrap();
    }
    let pause = async |channel: &Channel, resume| {
        let request = v1::PauseScheduleRequest {
            topic: "t".to_owned(),
            name: "paused".to_owned(),
            resume,
        };
        JobServiceClient::new(channel.clone())
            .pause_schedule(request)
            .await
            .unwrap();
    };
    ticks(&before, "t", 3).await;
    pause(&before, false).await;
    cluster.nodes()[0].kill();
    let missed = now_ms() / 1000 + 1;
    eventually("the grace is over", async || {
        (now_ms() > (missed + 2) * 1000).then_some(())
    })
    .await;
    cluster.nodes()[0].start();
    cluster.ready().await;

    // No call about schedules wakes their home.
    let after = channel(cluster.addresses()[0]);
    ticks(&after, "t", 2).await;
    pause(&after, true).await;
    let seen = ticks(&after, "t", 3).await;
    assert!(gaps(&seen["all"]).is_empty(), "{seen:?}");
    assert_eq!(
        ["all", "skip", "paused"].map(|it| seen[it].contains(&missed)),
        [true, false, false],
        "{seen:?}"
    );
}

#[tokio::test]
async fn a_wrong_configuration_is_refused_with_its_field() {
    let node = TestNode::ephemeral().await;
    node.create_topic("t", 1).await;
    #[rustfmt::skip]
    let cases = [
        ("config", cron("")),
        ("config", ScheduleConfig { interval_ms: 1000, ..cron("@daily") }),
        ("config.interval_ms", ScheduleConfig { interval_ms: 999, ..cron("") }),
        ("config.interval_ms", ScheduleConfig { interval_ms: i64::MIN, ..cron("") }),
        ("config.grace_ms", ScheduleConfig { grace_ms: -1, ..cron("@daily") }),
        ("config.time_zone", ScheduleConfig { time_zone: "Mars/Gale".into(), ..cron("@daily") }),
        ("config.record", ScheduleConfig { record: None, ..cron("@daily") }),
        ("config.record", ScheduleConfig { record: Some(record(&"x".repeat(16 << 10))), ..cron("@daily") }),
    ];
    let texts = [
        "* * * *",
        "60 * * * *",
        "*/0 * * * *",
        "*/90 * * * *",
        "0 */48 * * *",
        "0 0 0 */45 * *",
        "0 0 31 4 *",
        "@reboot",
        "ß * * * *",
        " ",
    ];
    for (field, config) in cases
        .into_iter()
        .chain(texts.map(|it| ("config.cron", cron(it))))
    {
        assert_invalid_fields(
            &put(&node.channel, "t", "a", config).await.unwrap_err(),
            &[field],
        );
    }
    assert_invalid_fields(
        &put(&node.channel, "t", "a/b", cron("@daily"))
            .await
            .unwrap_err(),
        &["name"],
    );
}

#[tokio::test]
async fn schedules_up_to_the_limit_can_be_replaced_and_are_each_listed_once() {
    let node = TestNode::ephemeral().await;
    let large = ScheduleConfig {
        record: Some(record(&"x".repeat(16_000))),
        ..cron("@yearly")
    };
    let mut stored = Vec::new();
    for topic in ["a", "b", "c", "t"] {
        node.create_topic(topic, 1).await;
        put(&node.channel, topic, "x", large.clone()).await.unwrap();
        stored.push(format!("{topic}/x"));
    }
    for number in 0..200 {
        match put(&node.channel, "t", &number.to_string(), large.clone()).await {
            Ok(()) => stored.push(format!("t/{number}")),
            Err(refusal) => assert!(refusal.message().contains("one principal"), "{refusal}"),
        }
    }
    assert!((120..140).contains(&stored.len()), "{}", stored.len());
    put(&node.channel, "t", "x", large).await.unwrap();
    stored.sort_unstable();

    let mut service = JobServiceClient::new(node.channel.clone());
    for page_size in [0, 7] {
        let mut request = v1::ListSchedulesRequest {
            page_size,
            ..Default::default()
        };
        let mut listed = Vec::new();
        while listed.is_empty() || !request.page_token.is_empty() {
            let page = service
                .list_schedules(request.clone())
                .await
                .unwrap()
                .into_inner();
            assert!((1..40).contains(&page.schedules.len()));
            listed.extend(
                page.schedules
                    .iter()
                    .map(|it| format!("{}/{}", it.topic, it.name)),
            );
            request.page_token = page.next_page_token;
        }
        listed.sort_unstable();
        assert_eq!(listed, stored);
    }
}

#[tokio::test]
async fn a_schedule_fails_if_the_issuer_of_its_creator_is_not_trusted() {
    let node = SecureNode::start().await;
    node.create_topic("t", 1).await;
    let request = v1::PutScheduleRequest {
        topic: "t".to_owned(),
        name: "a".to_owned(),
        config: Some(every_second()),
        creator: Some(v1::ScheduleCreator {
            principal: "oidc:https://id.example#ada".to_owned(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let service = || JobServiceClient::new(node.admin());
    service().put_schedule(request).await.unwrap();
    eventually("its ticks fail", async || {
        let request = v1::ListSchedulesRequest::default();
        let page = service().list_schedules(request).await.ok()?.into_inner();
        page.schedules[0].failure.contains("issuer").then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_schedule_that_a_wrong_clock_has_moved_years_ahead_says_so_and_can_be_resumed() {
    let Some(cluster) = Cluster::start_with_clocks(1).await else {
        return;
    };
    cluster.create_topic("jobs", 1, 1).await;
    let node = &cluster.channels()[0];
    put(node, "jobs", "a", every_second()).await.unwrap();
    let listed = async || {
        let request = v1::ListSchedulesRequest::default();
        let mut service = JobServiceClient::new(node.clone());
        service
            .list_schedules(request)
            .await
            .ok()?
            .into_inner()
            .schedules
            .pop()
    };
    let is_ahead = |it: &v1::Schedule| it.last_tick_time_ms() > now_ms() + 3_600_000;
    cluster.clock(0).jump(5 * 365 * 86_400);
    eventually("it ticks in the future", async || {
        listed().await.filter(is_ahead)
    })
    .await;
    cluster.clock(0).jump(0);
    let names_cure = |it: &v1::Schedule| it.failure.contains("kelda schedule resume");
    eventually("it says so", async || listed().await.filter(names_cure)).await;
    let request = v1::PauseScheduleRequest {
        topic: "jobs".to_owned(),
        name: "a".to_owned(),
        resume: true,
    };
    JobServiceClient::new(node.clone())
        .pause_schedule(request)
        .await
        .unwrap();
    let is_well = |it: &v1::Schedule| !is_ahead(it) && it.failure.is_empty();
    eventually("it ticks again", async || listed().await.filter(is_well)).await;
}
