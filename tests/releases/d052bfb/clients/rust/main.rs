//! A program of the release d052bfb (0.4). It never changes, and must compile and pass with every later library.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::TryStreamExt as _;
use kelda_client::v1::{self, Header, LogRecord, transact_condition};
use kelda_client::{AppendOptions, Checkpoint, Client, Condition, Entry, Error, KeyEvent};
use kelda_client::{MemberOptions, Options, Output, PutOptions, RecordValue, Schedules};

const HOUR: Duration = Duration::from_secs(3600);

#[tokio::main]
async fn main() -> Result<(), Error> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let topic = &format!("rust-release-{}", now.expect("after 1970").as_millis());
    let users = &format!("{topic}-users");
    let client = &Client::connect(Options::from_env()?).await?;
    appends(client, topic).await?;
    keys(client, users).await?;
    transaction(client, users).await?;
    jobs(client, topic, users).await?;
    schedules(&client.schedules(), topic).await?;
    local_table(client, users).await?;
    client.topics().delete(topic).await?;
    client.topics().delete(users).await?;
    client.close().await?;
    println!("the program of d052bfb has passed");
    Ok(())
}

fn new_topic(name: &str, config: Option<v1::TopicConfig>) -> v1::CreateTopicRequest {
    v1::CreateTopicRequest {
        name: name.into(),
        partition_count: 1,
        config,
        if_not_exists: true,
        ..Default::default()
    }
}

fn keyed(key: &'static str, value: &'static str) -> LogRecord {
    LogRecord {
        key: Some(key.into()),
        value: Some(value.into()),
        ..Default::default()
    }
}

async fn appends(client: &Client, topic: &str) -> Result<(), Error> {
    for is_repeat in [false, true] {
        client.topics().create_with(new_topic(topic, None)).await?;
        let options = AppendOptions::default().partition(0).expected_offset(0);
        let later = vec![keyed("later", "later").with_delay(HOUR)];
        let done = client
            .append(topic, later, options.idempotency_key("once"))
            .await?;
        assert_eq!(done.receipts[0].offset, Some(0));
        assert_eq!(done.duplicate, is_repeat);
    }
    Ok(())
}

async fn keys(client: &Client, users: &str) -> Result<(), Error> {
    let config = Some(v1::TopicConfig {
        compact: Some(true),
        key_index: Some(true),
        ..Default::default()
    });
    client.topics().create(new_topic(users, config)).await?;
    let kv = client.kv(users);
    let first = Condition::IfRevision(kv.put("ada", "one", Condition::IfAbsent).await?);
    let null = Header {
        key: "note".into(),
        value: "".into(),
        null_value: true,
    };
    assert_eq!(null, Header::nullable("note".into(), None));
    let options = PutOptions::from(first).ttl(HOUR).headers(vec![null]);
    let second = kv.put("ada", "two", options).await?;
    let error = kv.delete("ada", first).await.expect_err("an old revision");
    assert_eq!(error.revision(), Some(second));
    let entry = kv.get("ada").await?.expect("it was put");
    assert_eq!((entry.key(), entry.revision), (&b"ada"[..], second));
    assert!(entry.expire_time_ms.is_some() && !entry.expired);
    let note = entry.record.headers.iter().find(|it| it.key == "note");
    assert_eq!(note.map(Header::nullable_value), Some(None));
    for entries in [kv.list("a"), kv.keys("a"), kv.revisions("ada", Some(0))] {
        let revisions = entries.map_ok(|Entry { revision, .. }| revision);
        assert_eq!(revisions.try_collect::<Vec<_>>().await?, [second]);
    }
    kv.delete("ada", Condition::IfPresent).await?;
    assert_eq!(kv.get("ada").await?, None);
    Ok(())
}

async fn transaction(client: &Client, users: &str) -> Result<(), Error> {
    let request = v1::TransactRequest {
        appends: vec![Output::new(users, keyed("bob", "new")).into()],
        conditions: vec![v1::TransactCondition {
            topic: users.into(),
            partition: Some(0),
            condition: Some(transact_condition::Condition::IfEndOffset(3)),
            ..Default::default()
        }],
        idempotency_key: users.into(),
        ..Default::default()
    };
    for is_repeat in [false, true] {
        assert_eq!(client.transact(request.clone()).await?.duplicate, is_repeat);
    }
    Ok(())
}

async fn jobs(client: &Client, topic: &str, users: &str) -> Result<(), Error> {
    let group = format!("{topic}-queue");
    let mode = kelda_client::parse_mode("queue")?.into();
    let topics = Some(v1::GroupTopics {
        names: vec![topic.into()],
        ..Default::default()
    });
    let create = v1::CreateGroupRequest {
        group: group.clone(),
        topics: topics.clone(),
        mode,
        ..Default::default()
    };
    assert!(client.groups().create(create).await?.created);
    let job = v1::AddJobRequest {
        topic: topic.into(),
        group: group.clone(),
        unique_key: "mail".into(),
        record: Some(keyed("copy", "now")),
        ..Default::default()
    };
    for is_new in [true, false] {
        assert_eq!(client.add_job(job.clone()).await?.added, Some(is_new));
    }
    let mut watch = client.kv(users).watch_prefix("c").await?;
    assert!(matches!(watch.try_next().await?, Some(KeyEvent::Current)));
    let hello = v1::SubscribeHello {
        group,
        topics,
        mode,
        follow_declared_filter: true,
        ..Default::default()
    };
    let users = users.to_owned();
    let member = client.member(hello, MemberOptions::default());
    let member = member.spawn_transform(move |job, _| {
        let records = job.records.into_iter();
        let outputs = records.map(|it| Output::new(&users, it.record));
        std::future::ready(Ok(outputs.collect()))
    });
    assert!(matches!(watch.try_next().await?, Some(KeyEvent::Entry(it)) if it.key() == b"copy"));
    member.close().await
}

async fn schedules(schedules: &Schedules, topic: &str) -> Result<(), Error> {
    let config = Some(v1::ScheduleConfig {
        cron: "0 0 * * *".into(),
        record: Some(LogRecord::default()),
        ..Default::default()
    });
    let put = v1::PutScheduleRequest {
        topic: topic.into(),
        name: "daily".into(),
        config,
        ..Default::default()
    };
    assert!(schedules.put(put).await?.created);
    let pause = v1::PauseScheduleRequest {
        topic: topic.into(),
        name: "daily".into(),
        ..Default::default()
    };
    schedules.pause(pause).await?;
    assert!(schedules.list(topic).await?[0].paused);
    schedules.delete(topic, "daily").await
}

async fn local_table(client: &Client, users: &str) -> Result<(), Error> {
    let table = client.table(users).await?;
    table.sync().await?;
    assert_eq!(table.get("bob")?.map(|it| it.offset), Some(3));
    assert_eq!((table.size()?, table.is_current()), (2, true));
    table.close();
    let request = v1::ConsumeRequest {
        topic: users.into(),
        skip_damaged: true,
        ..Default::default()
    };
    let mut reader = client.reader(request).await?;
    while reader.try_next().await?.is_some() {}
    let saved: Checkpoint = reader.checkpoint().to_string().parse()?;
    assert_eq!(saved.position().offsets[&0], 5);
    let compact = v1::CompactTopicRequest {
        topic: users.into(),
        ..Default::default()
    };
    client.topics().compact(compact).await?;
    Ok(())
}
