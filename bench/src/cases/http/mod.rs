//! A small produce over Connect and the plain route beside gRPC, and gRPC beside an earlier binary.
//!
//! The client sends bare frames and costs next to nothing, so the ratios are those of the node.

mod load;
mod wire;

use anyhow::{Result, ensure};

use self::wire::{Body, Protocol};
use crate::{
    Plan,
    broker::Broker,
    cases::UNCHANGED,
    report::{Figures, Goal, Measure},
    workspace::Workspace,
};

const TOPIC: &str = "http";
const PRODUCERS: usize = 200;
const RECORD_BYTES: usize = 50;

/// Every other turn is gRPC, and a ratio is to the mean of the turns before and after.
pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let mut figures = Figures::default();
    let mut before = turn(plan, &plan.workspace, Protocol::Grpc)?;
    let mut beside_grpc = |workspace: &Workspace, protocol, figures: &mut Figures| {
        let rate = turn(plan, workspace, protocol)?;
        let after = turn(plan, &plan.workspace, Protocol::Grpc)?;
        figures.note("gRPC", "records/s", after);
        let ratio = rate / before.midpoint(after);
        before = after;
        anyhow::Ok(ratio)
    };
    for _ in 0..plan.repeat {
        for body in [Body::Json, Body::Protobuf, Body::Plain] {
            for protocol in [Protocol::Http1(body), Protocol::Http2(body)] {
                let ratio = beside_grpc(&plan.workspace, protocol, &mut figures)?;
                figures.judge(&protocol.to_string(), "x gRPC", ratio, Goal::AtLeast(0.6));
            }
        }
        if let Some(earlier) = &plan.earlier {
            let ratio = beside_grpc(earlier, Protocol::Grpc, &mut figures)?.recip();
            figures.judge("gRPC beside the earlier binary", "x", ratio, UNCHANGED);
        }
    }
    Ok(figures.into())
}

/// Records a second on a new broker.
fn turn(plan: &Plan, workspace: &Workspace, protocol: Protocol) -> Result<f64> {
    let directory = workspace.directory()?;
    let broker = Broker::start(workspace, directory.path())?;
    let client = broker.client(workspace);
    client.create_topic(TOPIC)?;
    let done = load::run(broker.address(), protocol, plan.run)?;
    // The client takes any response for an ack, and refusals are fast.
    let partitions = client.partitions(TOPIC)?;
    let stored: i64 = partitions.iter().filter_map(|it| it.end_offset).sum();
    ensure!(
        stored == i64::try_from(done.count)?,
        "{protocol}: {} responses, but {stored} stored records",
        done.count
    );
    Ok(done.per_second)
}
