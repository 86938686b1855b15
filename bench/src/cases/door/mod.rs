//! Small fsynced records beside NATS and Redis, from a client that costs next to nothing: what the server does for each.
//!
//! `wire` has the bytes of the three protocols, `rivals` starts the other servers, and `load` keeps requests in flight.
//! `http` is a case of its own with the same client.

pub(super) mod http;
mod load;
mod rivals;
mod wire;

use std::{net::SocketAddr, time::Duration};

use anyhow::Result;

use super::{KIB, raw::until};
use crate::{
    Plan,
    broker::Broker,
    process,
    raw::append_and_sync,
    report::{Figures, Goal, Measure},
};
use load::Load;
use rivals::Rival;
use wire::Protocol;

const TOPIC: &str = "door";
const PRODUCERS: usize = 200;
const RECORD_BYTES: usize = 50;

/// A server under load.
struct Server {
    protocol: Protocol,
    address: SocketAddr,
    pid: u32,
}

pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let directory = plan.workspace.directory()?;
    let broker = Broker::start(&plan.workspace, directory.path())?;
    broker.client(&plan.workspace).create_topic(TOPIC)?;
    let kelda = Server {
        protocol: Protocol::Kelda,
        address: broker.address(),
        pid: broker.pid(),
    };
    let rivals = Rival::start_all(directory.path())?;
    let rivals: Vec<&Server> = rivals.iter().map(|rival| &rival.server).collect();
    let mut figures = Figures::default();
    for _ in 0..plan.repeat {
        one_in_flight(plan, &kelda, &rivals, &mut figures)?;
        for connections in [PRODUCERS, 2] {
            many(plan, connections, &kelda, &rivals, &mut figures)?;
        }
    }
    Ok(figures.into())
}

fn one_in_flight(
    plan: &Plan,
    kelda: &Server,
    rivals: &[&Server],
    figures: &mut Figures,
) -> Result<()> {
    let load = Load {
        connections: 1,
        in_flight: 1,
        record_bytes: KIB,
        time: plan.run.min(Duration::from_secs(2)),
    };
    let name = |what: &str| format!("1 KiB, one in flight, p50 {what}");
    let raw = append_and_sync(&plan.workspace, KIB, until(plan))?.p50_ms;
    figures.note(&name("of the raw fdatasync"), "ms", raw);
    let own = load.run(kelda)?.p50_ms;
    figures.note(&name("of Kelda"), "ms", own);
    let beyond = name("beyond twice the raw fdatasync");
    figures.judge(&beyond, "ms", own - 2.0 * raw, Goal::AtMost(0.15));
    for rival in rivals {
        let (other, protocol) = (load.run(rival)?.p50_ms, rival.protocol);
        figures.note(&name(&format!("of {protocol}")), "ms", other);
        if protocol == Protocol::Nats {
            figures.judge(&name("beside NATS"), "x", own / other, Goal::AtMost(1.3));
        }
    }
    Ok(())
}

fn many(
    plan: &Plan,
    connections: usize,
    kelda: &Server,
    rivals: &[&Server],
    figures: &mut Figures,
) -> Result<()> {
    let load = Load {
        connections,
        in_flight: PRODUCERS / connections,
        record_bytes: RECORD_BYTES,
        time: plan.run,
    };
    let name = |what: &str| format!("{PRODUCERS} producers on {connections} connections, {what}");
    let run = |server: &Server, figures: &mut Figures| {
        let before = process::cpu(server.pid)?;
        let done = load.run(server)?;
        let cpu = (process::cpu(server.pid)? - before).as_secs_f64();
        let name = name(&server.protocol.to_string());
        figures.note(&name, "records/s", done.per_second);
        let each = cpu * 1e6 / done.count as f64;
        figures.note(&format!("{name}, CPU"), "us/record", each);
        anyhow::Ok(done.per_second)
    };
    let own = run(kelda, figures)?;
    for rival in rivals {
        let ratio = own / run(rival, figures)?;
        let name = name(&format!("Kelda beside {}", rival.protocol));
        match (rival.protocol, connections) {
            (Protocol::Redis, PRODUCERS) => figures.judge(&name, "x", ratio, Goal::AtLeast(0.6)),
            _ => figures.note(&name, "x", ratio),
        }
    }
    Ok(())
}
