//! The routes for keys, and the older routes on a topic with holes.

mod conditions;
mod entries;
mod guards;
mod values;

use kelda_proto::v1::TopicConfig;
use serde_json::Value;
use support::{TestNode, pages::Page};

use self::client::{Http, reason};
use crate::tables::fixtures::{TOPIC, create, indexed};
use crate::web::client;

/// A node with the topic of the fixtures.
struct Table {
    node: TestNode,
}

impl Table {
    async fn start() -> Self {
        Self::with(1, indexed()).await
    }

    async fn with(partitions: i32, config: TopicConfig) -> Self {
        let node = TestNode::ephemeral().await;
        create(&node.channel, partitions, config).await;
        Self { node }
    }

    /// `path` follows that of the topic.
    fn request(&self, method: &str, path: &str) -> Http {
        Http::new(
            self.node.node.address(),
            method,
            &format!("/topics/{TOPIC}{path}"),
        )
    }

    fn get(&self, path: &str) -> Http {
        self.request("GET", path)
    }

    fn put(&self, path: &str, value: &str) -> Http {
        self.request("PUT", path).body(value.to_owned())
    }

    fn rpc(&self, method: &str, message: &Value) -> Http {
        Http::rpc(self.node.node.address(), method, message)
    }

    async fn lines(&self, path: &str) -> Vec<Value> {
        let page = expect(self.get(path), 200).await;
        page.text().lines().map(parse).collect()
    }

    /// One field of each line that has it.
    async fn column(&self, path: &str, field: &str) -> Value {
        let lines = self.lines(path).await;
        lines
            .iter()
            .filter_map(|it| it.get(field).cloned())
            .collect()
    }
}

async fn expect(request: Http, status: u16) -> Page {
    let page = request.send().await;
    assert_eq!(page.status, status, "{}", page.text());
    page
}

async fn refused(request: Http, status: u16, expected: &str) -> Page {
    let page = expect(request, status).await;
    assert_eq!(reason(&page), expected);
    page
}

fn etag(page: &Page) -> String {
    page.header("etag").expect("an ETag").to_owned()
}

fn parse(line: &str) -> Value {
    serde_json::from_str(line).expect("a line is JSON")
}
