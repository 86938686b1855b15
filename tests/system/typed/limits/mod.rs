//! Costly schemas, values, JSON and filters, sent to a node whose memory and CPU time are capped.
//!
//! The cap is on CPU time and not on the clock, so a busy machine does not fail a test.

mod filters;
mod schemas;
mod values;

use kelda_proto::v1::ErrorReason;
use kelda_schema::wire::{self, Value};
use rustix::process::Resource;
use support::cluster::Cluster;
use tonic::{Code, Status, transport::Channel};

use crate::typed::fixtures::{compile, create_typed, order, order_schema, produce, request};

const CPU_SECONDS_MAX: u64 = 20;
/// Growth of the peak of resident memory. A tree of 1 MiB of tiny messages takes 186 MiB.
const GROWTH_MIB_MAX: u32 = 128;
/// The allocator reserves far more than it touches, so the kernel's cap only ends a runaway.
const RESERVED_BYTES_MAX: u64 = 3 << 30;
/// Fits into a record.
const LARGE: usize = 1_000_000;

struct Capped {
    cluster: Cluster,
    channel: Channel,
    start_mib: u32,
}

impl Capped {
    async fn start() -> Self {
        let cluster = Cluster::single().await;
        let node = &cluster[0];
        node.limit(Resource::Cpu, CPU_SECONDS_MAX);
        node.limit(Resource::Data, RESERVED_BYTES_MAX);
        let channel = support::connect(node.address()).await;
        create_typed(&channel, "orders", 1, order_schema()).await;
        let start_mib = node.memory_mib("VmHWM:");
        Self {
            cluster,
            channel,
            start_mib,
        }
    }

    async fn create(&self, topic: &str, body: &str) {
        create_typed(&self.channel, topic, 1, schema(body)).await;
    }

    /// The node has kept within its memory, has not panicked, and still serves.
    async fn assert_unharmed(&self, after: &str) {
        let node = &self.cluster[0];
        let growth = node.memory_mib("VmHWM:").saturating_sub(self.start_mib);
        println!("{after}: {growth} MiB");
        assert!(growth <= GROWTH_MIB_MAX, "{after} took {growth} MiB");
        assert!(!node.log().contains("panicked"), "{after}");
        produce(&self.channel, request("orders", vec![order("a", 1)]))
            .await
            .expect(after);
    }

    async fn assert_refused<T>(
        &self,
        name: &str,
        result: Result<T, Status>,
        reason: ErrorReason,
    ) -> String {
        let Err(status) = result else {
            panic!("{name} was accepted");
        };
        println!("{name}: {}", status.message());
        let code = match reason {
            ErrorReason::FilterFailed => Code::FailedPrecondition,
            _ => Code::InvalidArgument,
        };
        support::assert_refused(&status, code, reason);
        assert!(status.message().len() < 2048, "{name} is echoed");
        self.assert_unharmed(name).await;
        status.message().to_owned()
    }
}

/// A message `M` with this body, in which `@` stands for `(buf.validate.field)`.
fn schema(body: &str) -> kelda_proto::v1::Schema {
    let body = body.replace('@', "(buf.validate.field)");
    let imports = "import 'buf/validate/validate.proto'; import 'google/protobuf/struct.proto';";
    compile(
        &format!("syntax = 'proto3'; {imports} message M {{ {body} }}"),
        "M",
    )
}

fn delimited(number: u32, payload: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    wire::put(&mut bytes, number, Value::Bytes(payload));
    bytes
}

fn nested(number: u32, depth: usize) -> Vec<u8> {
    (0..depth).fold(Vec::new(), |inner, _| delimited(number, &inner))
}

fn numbered(count: usize, text: impl Fn(usize) -> String) -> String {
    (1..=count).map(text).collect()
}
