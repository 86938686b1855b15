//! Calls that are given up at any moment leave nothing behind: every call of the contracts is polled once, twice and so
//! on and then dropped, as a server does with a call whose client has gone.

use std::{future::poll_fn, pin::pin, task::Poll, time::Duration};

use http::Request;
use http_body_util::{BodyExt as _, Full};
use kelda_proto::{
    payload,
    v1::{
        self, DrainNodeRequest, GetStatusRequest, GetTopicRequest, ListNodesRequest,
        RemoveNodeRequest, TransferLeadershipRequest, cluster_service_client::ClusterServiceClient,
        job_service_client::JobServiceClient, produce_service_client::ProduceServiceClient,
        schema_service_client::SchemaServiceClient, topic_service_client::TopicServiceClient,
    },
};
use kelda_server::{config::Config, node::Node};
use tempfile::TempDir;
use tokio::time::timeout;
use tonic::{Code, body::Body, transport::Channel};

use super::{
    group_requests,
    overload::assert_healthy,
    requests::{
        BETWEEN_NODES, PARTITIONS, SPARE, TABLE, TOPIC, another_schema, calls, framed, messages,
    },
};
use support::{cluster::Ports, config, connect, panics, record, wait::eventually};

const NODES: u64 = 3;
/// By then a call has begun all that it does; those that follow something go on for ever.
const POLLS_MAX: usize = 8;
/// How long a call that waits for something is left alone.
const WAIT: Duration = Duration::from_millis(100);

/// Nodes of one cluster in this process.
struct Nodes {
    nodes: Vec<Node>,
    channels: Vec<Channel>,
    _directories: Vec<TempDir>,
    _ports: Vec<Ports>,
}

impl Nodes {
    async fn start() -> Self {
        panics::watch();
        let mut cluster = Self {
            nodes: Vec::new(),
            channels: Vec::new(),
            _directories: Vec::new(),
            _ports: Vec::new(),
        };
        let mut seeds = Vec::new();
        for number in 1..=NODES {
            let directory = tempfile::tempdir().expect("a directory");
            let ports = Ports::cluster();
            let cluster_port = ports.cluster.expect("it is of a cluster");
            let node = Node::start(Config {
                node_id: format!("node{number}"),
                cluster_port,
                seeds: seeds.clone(),
                rebalance_interval: Duration::from_secs(3600),
                ..config(Some(directory.path()))
            });
            let node = node.await.expect("the node starts");
            seeds = vec![
                format!("127.0.0.1:{cluster_port}")
                    .parse()
                    .expect("an address"),
            ];
            cluster.channels.push(connect(node.address()).await);
            cluster.nodes.push(node);
            cluster._directories.push(directory);
            cluster._ports.push(ports);
        }
        cluster
    }

    fn channel(&self, at: u64) -> Channel {
        self.channels[usize::try_from(at - 1).expect("small")].clone()
    }

    async fn create_topic(&self, at: u64, name: &str, partition_count: i32) {
        eventually("the topic is created", async || {
            let request = v1::CreateTopicRequest {
                name: name.to_owned(),
                partition_count,
                replication_factor: 3,
                config: (name == TABLE).then(|| v1::TopicConfig {
                    compact: Some(true),
                    key_index: Some(true),
                    ..Default::default()
                }),
                ..Default::default()
            };
            let mut topics = TopicServiceClient::new(self.channel(at));
            let created = topics.create_topic(request).await;
            (created.is_ok() || created.is_err_and(|it| it.code() == Code::AlreadyExists))
                .then_some(())
        })
        .await;
    }

    async fn delete_topic(&self, at: u64, name: &str) {
        eventually("the topic is deleted", async || {
            let request = v1::DeleteTopicRequest {
                name: name.to_owned(),
                topic_id: None,
            };
            let mut topics = TopicServiceClient::new(self.channel(at));
            let deleted = topics.delete_topic(request).await;
            (deleted.is_ok() || deleted.is_err_and(|it| it.code() == Code::NotFound)).then_some(())
        })
        .await;
    }

    async fn topic_id(&self) -> u64 {
        let request = GetTopicRequest {
            name: TOPIC.to_owned(),
            topic_id: None,
        };
        let mut topics = TopicServiceClient::new(self.channel(1));
        let topic = topics.get_topic(request).await.expect("it is there");
        topic.into_inner().topic.expect("it is given").id
    }

    async fn transfer(&self, partition: i32, to: u64) {
        eventually("another node leads", async || {
            let request = TransferLeadershipRequest {
                topic: TOPIC.to_owned(),
                partition,
                node_id: to,
                topic_id: None,
            };
            let mut cluster = ClusterServiceClient::new(self.channel(1));
            cluster.transfer_leadership(request).await.ok()
        })
        .await;
    }

    /// Lets one node lead all partitions, and waits until the catalog's leader has heard of it: then there is something to
    /// balance.
    async fn lead_all(&self, node: u64) {
        for partition in 0..PARTITIONS {
            self.transfer(partition, node).await;
        }
        eventually("the catalog's leader knows who leads", async || {
            let mut cluster = ClusterServiceClient::new(self.channel(1));
            let nodes = cluster.list_nodes(ListNodesRequest {}).await;
            let nodes = nodes.ok()?.into_inner().nodes;
            let leader = nodes.iter().find(|it| it.id == node)?;
            (leader.leader_count >= PARTITIONS).then_some(())
        })
        .await;
    }

    /// Sees to it that the next call of a node finds something to do.
    async fn prepare(&self, path: &str, at: u64, leader: u64) {
        match path.rsplit_once('/').map_or("", |(_, name)| name) {
            "CreateTopic" => self.delete_topic(at, SPARE).await,
            "DeleteTopic" | "AddPartitions" => {
                self.delete_topic(at, SPARE).await;
                self.create_topic(at, SPARE, 1).await;
            }
            "GetSchema" | "DeleteSchema" | "DecodeValues" => {
                eventually("the topic has a schema", async || {
                    let mut schemas = SchemaServiceClient::new(self.channel(at));
                    schemas.update_schema(another_schema(0)).await.ok()
                })
                .await;
            }
            _ if path.starts_with("/kelda.v1.TableService/") => {
                self.create_topic(at, TABLE, 1).await;
            }
            "ListSchedules" | "PauseSchedule" | "DeleteSchedule" => {
                eventually("the topic has a schedule", async || {
                    let mut jobs = JobServiceClient::new(self.channel(at));
                    jobs.put_schedule(group_requests::schedule()).await.ok()
                })
                .await;
            }
            "Rebalance" => self.lead_all(leader).await,
            call if group_requests::is_about_groups(path) => {
                group_requests::prepare(&self.channel(at), call).await;
            }
            _ => {}
        }
    }

    /// The node to call. Whoever is asked by a client asks the leader in its turn; a node that is asked by another one must
    /// lead.
    async fn receiver(&self, path: &str, leader: u64, polls: usize) -> u64 {
        match path.rsplit_once('/') {
            Some((_, "ChangeCatalog" | "GetOverview" | "Report")) => {
                eventually("the catalog has a leader", async || {
                    let mut cluster = ClusterServiceClient::new(self.channel(1));
                    let status = cluster.get_status(GetStatusRequest {}).await;
                    status.ok()?.into_inner().catalog_leader_id
                })
                .await
            }
            Some((_, "Coordinate")) => group_requests::coordinator(&self.channel(1)).await,
            Some((BETWEEN_NODES, _)) => leader,
            _ if polls.is_multiple_of(2) => leader % NODES + 1,
            _ => leader,
        }
    }

    /// What a user does next, which nothing that was given up may hinder.
    async fn assert_works(&self, leader: u64, call: &str) {
        for partition in 0..PARTITIONS {
            let what = format!("a produce to partition {partition} behind {call}");
            eventually(&what, async || {
                let request = v1::ProduceRequest {
                    topic: TOPIC.to_owned(),
                    partition: Some(partition),
                    payload: payload::records(vec![record("x")]),
                    ..Default::default()
                };
                let mut produce = ProduceServiceClient::new(self.channel(2));
                produce.produce(request).await.ok()
            })
            .await;
        }
        self.transfer(0, leader).await;
        for channel in &self.channels {
            assert_healthy(channel).await;
        }
    }

    /// Calls a node and gives the call up once it was polled that often. Returns whether it had ended.
    async fn give_up(&self, at: u64, path: &str, messages: Vec<u8>, polls: usize) -> bool {
        let node = &self.nodes[usize::try_from(at - 1).expect("small")];
        let request = Request::post(path)
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .header("grpc-timeout", "10S")
            .header("kelda-cluster", node.cluster_id())
            .header("kelda-age", "0")
            .header("kelda-from", (at % NODES + 1).to_string())
            .header("kelda-to", at.to_string())
            .body(Body::new(Full::new(messages.into())))
            .expect("a request");
        let server = if path.starts_with(BETWEEN_NODES) {
            node.peer_server().expect("it is of a cluster")
        } else {
            node.server()
        };
        let response = server.call(request);
        let call = async {
            let mut answer = response.await.into_body();
            while answer.frame().await.is_some() {}
        };
        timeout(WAIT, dropped_after(polls, call)).await == Ok(Some(()))
    }
}

/// Polls a future a number of times and then drops it. Its output, if it had ended.
async fn dropped_after<F: Future>(mut polls: usize, future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    poll_fn(|context| {
        polls -= 1;
        match future.as_mut().poll(context) {
            Poll::Ready(output) => Poll::Ready(Some(output)),
            Poll::Pending if polls == 0 => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whatever_call_is_given_up_at_whatever_moment_the_cluster_works_on() {
    let cluster = Nodes::start().await;
    cluster.create_topic(1, TOPIC, PARTITIONS).await;
    let topic_id = cluster.topic_id().await;
    let mut leader = 1;
    cluster.transfer(0, leader).await;
    for path in calls() {
        for polls in 1..=POLLS_MAX {
            let next = leader % NODES + 1;
            let at = cluster.receiver(&path, leader, polls).await;
            cluster.prepare(&path, at, leader).await;
            let messages = messages(&path, next, topic_id);
            let ended = cluster.give_up(at, &path, messages, polls).await;
            leader = next;
            cluster
                .assert_works(leader, &format!("{path}, given up after {polls} polls"))
                .await;
            if group_requests::is_about_groups(&path) {
                group_requests::work(&cluster.channel(at), v1::SettleAction::Ack).await;
            }
            if ended {
                break;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drain_that_is_given_up_at_whatever_moment_can_be_repeated_and_taken_back() {
    let cluster = Nodes::start().await;
    for polls in 1..=POLLS_MAX {
        for undo in [false, true] {
            let drain = DrainNodeRequest { node_id: 3, undo };
            let path = "/kelda.v1.ClusterService/DrainNode";
            cluster.give_up(1, path, framed(&drain), polls).await;
            eventually("the drain is repeated, or taken back", async || {
                let mut service = ClusterServiceClient::new(cluster.channel(2));
                let drained = service.drain_node(drain).await;
                let node = drained.ok()?.into_inner().node?;
                (node.draining != undo).then_some(())
            })
            .await;
        }
    }
    cluster.create_topic(1, TOPIC, PARTITIONS).await;
    cluster.assert_works(3, "drains").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_that_nobody_waits_for_any_more_is_brought_to_its_end() {
    let cluster = Nodes::start().await;
    let nodes = async || {
        let mut service = ClusterServiceClient::new(cluster.channels[0].clone());
        let nodes = service.list_nodes(ListNodesRequest {}).await;
        Some(nodes.ok()?.into_inner().nodes)
    };
    eventually("all vote on the catalog", async || {
        let nodes = nodes().await?;
        (nodes.len() == 3 && nodes.iter().all(|node| node.alive)).then_some(())
    })
    .await;
    let remove = RemoveNodeRequest {
        node_id: 3,
        force: false,
    };
    let begun = eventually("it has begun", async || {
        cluster
            .give_up(
                1,
                "/kelda.v1.ClusterService/RemoveNode",
                framed(&remove),
                usize::MAX,
            )
            .await;
        let nodes = nodes().await?;
        (nodes.len() < 3 || nodes.iter().any(|node| node.draining)).then_some(())
    });
    begun.await;
    eventually("it is out", async || {
        (nodes().await?.len() == 2).then_some(())
    })
    .await;
}
