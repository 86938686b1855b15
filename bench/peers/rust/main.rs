//! Kelda's Rust client under load. `../programs.py` describes the commands.

use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::TryStreamExt as _;
use kelda_client::v1::{ConsumeRequest, LogRecord};
use kelda_client::{Client, Error, Options, ProducerOptions};

type Answer = Result<Vec<f64>, Box<dyn std::error::Error>>;

struct Load<'a> {
    client: Client,
    topic: &'a str,
    values: &'a [Bytes],
}

impl Load<'_> {
    fn record(&self, number: usize) -> LogRecord {
        LogRecord {
            value: Some(self.values[number % self.values.len()].clone()),
            ..Default::default()
        }
    }

    async fn produce(&self, seconds: f64) -> Answer {
        let options = ProducerOptions::default();
        let producer = self.client.producer(self.topic, options).await?;
        let records: Vec<_> = (0..self.values.len()).map(|n| self.record(n)).collect();
        let start = Instant::now();
        while start.elapsed().as_secs_f64() < seconds {
            for record in &records {
                producer.post(record).await?;
            }
        }
        producer.flush().await?;
        let elapsed = start.elapsed().as_secs_f64();
        Ok(vec![producer.close().await?.acknowledged as f64, elapsed])
    }

    async fn read(&self) -> Answer {
        let request = ConsumeRequest {
            topic: self.topic.to_owned(),
            ..Default::default()
        };
        let mut reader = self.client.reader(request).await?;
        let (mut count, mut first) = (0, None);
        while let Some(read) = reader.try_next().await? {
            first.get_or_insert_with(Instant::now);
            if read.record.value.as_ref() != Some(&self.values[count % self.values.len()]) {
                return Err(format!("record {count} differs").into());
            }
            count += 1;
        }
        let elapsed = first.ok_or("the topic is empty")?.elapsed();
        Ok(vec![count as f64, elapsed.as_secs_f64()])
    }

    async fn latency(&self, count: usize) -> Answer {
        let options = ProducerOptions::default();
        let producer = self.client.producer(self.topic, options).await?;
        let mut ticks = tokio::time::interval(Duration::from_millis(1));
        let mut waits = Vec::new();
        for number in 0..count {
            ticks.tick().await;
            let sent = Instant::now();
            let delivery = producer.send(self.record(number)).await?;
            waits.push(tokio::spawn(async move {
                delivery.await?;
                Ok::<_, Error>(sent.elapsed().as_secs_f64())
            }));
        }
        let waits = futures::future::try_join_all(waits).await?;
        Ok(waits.into_iter().collect::<Result<_, _>>()?)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let value = |_| {
        let random = RandomState::new();
        (0..1024).map(|n| random.hash_one(n) as u8).collect()
    };
    let values: Vec<Bytes> = (0..1021).map(value).collect();
    for line in std::io::stdin().lines() {
        let line = line?;
        let [name, address, topic, amount] = line.split(' ').collect::<Vec<_>>()[..] else {
            return Err("a command has four words".into());
        };
        let options = Options {
            servers: vec![address.to_owned()],
            ..Default::default()
        };
        let load = Load {
            client: Client::connect(options).await?,
            topic,
            values: &values,
        };
        let answer = match name {
            "produce" => load.produce(amount.parse()?).await?,
            "read" => load.read().await?,
            _ => load.latency(amount.parse()?).await?,
        };
        let words: Vec<_> = answer.iter().map(f64::to_string).collect();
        println!("{}", words.join(" "));
    }
    Ok(())
}
