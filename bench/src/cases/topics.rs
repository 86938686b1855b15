//! Creating 10,000 topics: the last ones should take no longer than the first.

use std::{net::SocketAddr, ops::Range, time::Instant};

use anyhow::Result;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use kelda_proto::v1::CreateTopicRequest;

use super::block_on;
use crate::{
    Plan,
    broker::Broker,
    cluster::Cluster,
    grpc::Connection,
    report::{Figures, Goal, Measure},
};

const TOPICS: u32 = 10_000;
/// The first and the last so many are compared.
const PART: u32 = 2_000;
/// Calls in flight, beside one at a time.
const AT_ONCE: usize = 32;

/// Each is measured once: it takes long, and its parts are repeats.
pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let mut figures = Figures::default();
    for at_once in [1, AT_ONCE] {
        let directory = plan.workspace.directory()?;
        let broker = Broker::start(&plan.workspace, directory.path())?;
        run("1 node", broker.address(), at_once, &mut figures)?;
    }
    let directory = plan.workspace.directory()?;
    let cluster = Cluster::start(&plan.workspace, directory.path(), &[])?;
    let address = cluster.nodes()[0].address();
    run("3 nodes, RF 3", address, AT_ONCE, &mut figures)?;
    Ok(figures.into())
}

fn run(nodes: &str, address: SocketAddr, at_once: usize, figures: &mut Figures) -> Result<()> {
    let create = |numbers| block_on(create(address, numbers, at_once));
    let first = create(0..PART)?;
    let between = create(PART..TOPICS - PART)?;
    let last = create(TOPICS - PART..TOPICS)?;
    let name = format!("creating {TOPICS} topics, {nodes}, {at_once} at a time");
    figures.judge(&name, "s", first + between + last, Goal::AtMost(60.0));
    let name = format!("{name}, the last {PART} beside the first");
    figures.note(&name, "x", last / first);
    Ok(())
}

/// Gives the seconds that it took.
async fn create(address: SocketAddr, numbers: Range<u32>, at_once: usize) -> Result<f64> {
    let connection = Connection::open(address).await?;
    let create = async |number| {
        let request = CreateTopicRequest {
            name: format!("topic-{number}"),
            ..Default::default()
        };
        connection.unary("TopicService/CreateTopic", &request).await
    };
    let started = Instant::now();
    let created = stream::iter(numbers).map(&create).buffer_unordered(at_once);
    created.try_collect::<()>().await?;
    Ok(started.elapsed().as_secs_f64())
}
