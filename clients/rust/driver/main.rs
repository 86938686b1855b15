//! The driver for `clients/conformance`, whose README has the protocol: JSON lines on stdin and stdout.

mod admin;
mod member;
mod producer;
mod reader;
mod tables;
mod transactions;
mod wire;

use std::collections::HashMap;
use std::io::Write as _;
use std::sync::{Arc, Mutex, OnceLock};

use kelda_client::{Client, Error, Producer, RunningMember, Table, TestBroker};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::sync::oneshot;

use wire::Request;

type Answer = Result<Value, Error>;

#[derive(Default)]
struct Driver {
    client: OnceLock<Client>,
    named: Mutex<HashMap<String, Named>>,
    /// Handlers that wait for `finish`, by the number of their job.
    jobs: Mutex<Vec<Option<oneshot::Sender<member::Outcome>>>>,
}

#[derive(Clone)]
enum Named {
    Producer(Arc<Producer>),
    Reader(Arc<reader::Reading>),
    Member(Arc<RunningMember>),
    Watch(Arc<tables::Watching>),
    Table(Arc<Table>),
    Broker(Arc<Mutex<Option<TestBroker>>>),
}

#[tokio::main]
async fn main() -> std::io::Result<()> {
    let driver = Arc::new(Driver::default());
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let request: Request = serde_json::from_str(&line)?;
        let driver = Arc::clone(&driver);
        // Before the next line is read, which may close it.
        let member = (request.op == "member").then(|| driver.add_member(&request));
        tokio::spawn(async move {
            let id = request.id;
            let answer = match member {
                Some(member) => async { member?.await }.await,
                None => Box::pin(driver.answer(request)).await,
            };
            say(&match answer {
                Ok(ok) => json!({"id": id, "ok": ok}),
                Err(error) => json!({"id": id, "error": wire::error(&error)}),
            });
        });
    }
    Ok(())
}

impl Driver {
    async fn answer(&self, request: Request) -> Answer {
        match request.op.as_str() {
            "partition" | "pack" | "unpack" | "decode_error" | "parse_position" => {
                return wire::vector(request);
            }
            "connect" => {
                let client = admin::connect(request).await?;
                assert!(self.client.set(client).is_ok(), "`connect` comes once");
            }
            "producer" => {
                let producer = producer::open(self.client(), &request).await?;
                self.add(&request, Named::Producer(Arc::new(producer)));
            }
            "reader" => {
                let reading = reader::Reading::open(self.client(), &request).await?;
                self.add(&request, Named::Reader(Arc::new(reading)));
            }
            "watch" => {
                let watching = tables::Watching::open(self.client(), &request).await?;
                self.add(&request, Named::Watch(Arc::new(watching)));
            }
            "table" => {
                let table = self.client().table(&request.topic).await?;
                self.add(&request, Named::Table(Arc::new(table)));
            }
            "kv_get" | "kv_put" | "kv_delete" | "kv_list" | "kv_revisions" => {
                return tables::key_call(self.client(), request).await;
            }
            "compact_topic" | "describe_table" => {
                return tables::admin_call(self.client(), request).await;
            }
            "append" => return producer::append(self.client(), request).await,
            "transact" => return transactions::transact(self.client(), request).await,
            "add_job" => return transactions::add_job(self.client(), request).await,
            "schedule" => return transactions::schedule(self.client(), request).await,
            "finish" => self.finish(request),
            "defaults" => return Ok(admin::defaults()),
            // The end of stdin drops all.
            "exit" => {}
            "start_broker" => {
                let broker =
                    tokio::task::block_in_place(|| TestBroker::start_binary(&request.binary));
                let broker = broker.expect("the binary is a broker");
                let answer = json!({"address": broker.address()});
                self.add(&request, Named::Broker(Arc::new(Some(broker).into())));
                return Ok(answer);
            }
            "send" | "flush" | "read" | "close" | "send_and_forget" | "send_value"
            | "wrong_calls" | "read_value" | "watch_next" | "table_sync" | "table_state" => {
                return self.answer_named(request).await;
            }
            _ => return admin::call(self.client(), request).await,
        }
        Ok(json!({}))
    }

    async fn answer_named(&self, request: Request) -> Answer {
        let named = self.named.lock().expect("no panic")[&request.name].clone();
        match (request.op.as_str(), named) {
            ("send", Named::Producer(it)) => return Ok(producer::send(&it, request).await),
            ("send_and_forget", Named::Producer(it)) => {
                for record in request.records {
                    it.send(record.into()).await?;
                }
            }
            ("send_value", Named::Producer(it)) => producer::send_value(&it, request).await?,
            ("wrong_calls", Named::Producer(it)) => return Ok(producer::wrong_calls(&it).await),
            ("read_value", Named::Reader(it)) => return it.read_value(&request.format).await,
            ("close", Named::Broker(it)) => drop(it.lock().expect("no panic").take()),
            ("flush", Named::Producer(it)) => it.flush().await?,
            ("close", Named::Producer(it)) => producer::close(&it, &request).await?,
            ("read", Named::Reader(it)) => return Ok(it.read(request.count).await),
            ("close", Named::Reader(it)) => it.close().await,
            ("close", Named::Member(it)) => it.close().await?,
            ("watch_next", Named::Watch(it)) => return it.next().await,
            ("close", Named::Watch(it)) => it.closer.abort(),
            ("table_sync", Named::Table(it)) => it.sync().await?,
            ("table_state", Named::Table(it)) => return tables::state(&it, &request),
            ("close", Named::Table(it)) => it.close(),
            (op, _) => panic!("`{op}` is not for {}", request.name),
        }
        Ok(json!({}))
    }

    fn client(&self) -> &Client {
        self.client.get().expect("`connect` comes first")
    }

    fn add(&self, request: &Request, named: Named) {
        let mut all = self.named.lock().expect("no panic");
        all.insert(request.name.clone(), named);
    }
}

fn say(line: &Value) {
    let line = format!("{line}\n");
    let written = std::io::stdout().write_all(line.as_bytes());
    written.expect("the runner reads");
}
