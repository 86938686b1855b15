//! CPU profiles and heap statistics. Nodes that sample have processes of their own: the signal goes to all threads.

use std::{fs, io::Read as _, path::Path, sync::Arc};

use flate2::read::GzDecoder;
use kelda_server::{config::Config, middleware::Client};
use prost::Message;
use rustix::process::Signal;
use tokio::{io::AsyncWriteExt as _, net::TcpStream};
use tonic::body::Body;

use support::{
    TestNode,
    cluster::{Cluster, Node, Options, Ports},
    config,
    pages::{Page, get, metric},
    wait::eventually,
};

const CPU: &str = "/debug/pprof/profile?seconds=1";
const HEAP: &str = "/debug/pprof/heap";
/// Longer than a test waits for anything.
const LONG: &str = "/debug/pprof/profile?seconds=120";

/// Parts of `profile.proto` of google/pprof.
#[derive(Message)]
struct Profile {
    #[prost(message, repeated, tag = "1")]
    types: Vec<Pair>,
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
    #[prost(message, repeated, tag = "4")]
    locations: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    functions: Vec<Pair>,
    #[prost(string, repeated, tag = "6")]
    texts: Vec<String>,
}

/// Type and unit of a value, id and name of a function, or function and number of a line.
#[derive(Message)]
struct Pair(#[prost(uint64)] u64, #[prost(uint64)] u64);

#[derive(Message)]
struct Sample {
    #[prost(uint64, repeated, tag = "1")]
    locations: Vec<u64>,
    #[prost(int64, repeated, tag = "2")]
    values: Vec<i64>,
}

#[derive(Message)]
struct Location {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(message, repeated, tag = "4")]
    lines: Vec<Pair>,
}

impl Profile {
    fn read(file: &Path) -> Self {
        let mut gzip = GzDecoder::new(fs::File::open(file).expect("written"));
        let mut bytes = Vec::new();
        gzip.read_to_end(&mut bytes).expect("gzip");
        let profile = Self::decode(bytes.as_slice()).expect("a profile");
        assert_eq!(profile.text(0), "");
        profile
    }

    fn text(&self, index: u64) -> &str {
        &self.texts[index as usize]
    }

    fn type_names(&self) -> Vec<&str> {
        self.types.iter().map(|it| self.text(it.0)).collect()
    }

    /// The names of a sample, from its thread on.
    fn stack(&self, sample: &Sample) -> String {
        let names = sample.locations.iter().rev().map(|id| {
            let location = self.locations.iter().find(|it| it.id == *id);
            let id = location.expect("listed").lines[0].0;
            let function = self.functions.iter().find(|it| it.0 == id);
            self.text(function.expect("listed").1)
        });
        names.collect::<Vec<_>>().join(";")
    }
}

/// A node with `--profiling`, and the directory for its temporary files.
async fn start(temporary: &Path) -> Cluster {
    let mut cluster = Cluster::empty();
    cluster.add(Options {
        arguments: vec!["--profiling".to_owned()],
        environment: vec![("TMPDIR".to_owned(), temporary.display().to_string())],
        ..Options::new("node1", &Ports::client())
    });
    cluster[0].start();
    cluster.ready().await;
    cluster
}

/// Runs `kelda profile` in a directory, and checks its exit code and message.
async fn run(node: &Node, directory: &Path, words: &str, (code, message): (i32, &str)) {
    let mut command = node.options.command();
    command.arg("profile").args(words.split(' '));
    command.env("KELDA_SERVER", node.address().to_string());
    command.current_dir(directory);
    let output = tokio::task::spawn_blocking(move || command.output()).await;
    let output = output.expect("no panic").expect("it runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{words}: {said}");
    assert!(said.contains(message), "{words}: {said}");
}

async fn wait_for_profiles(node: &Node, count: usize) {
    let begun = || node.log().matches("taking a CPU profile").count();
    eventually("it samples", async || (begun() == count).then_some(())).await;
}

#[track_caller]
fn assert_refused(page: &Page, status: u16, advice: &str) {
    assert_eq!(page.status, status, "{}", page.text());
    assert!(page.text().contains(advice), "{}", page.text());
}

#[tokio::test]
async fn profiles_of_a_busy_node_name_its_threads_and_functions() {
    let directory = tempfile::tempdir().expect("a directory");
    let cluster = start(directory.path()).await;
    let (node, here) = (&cluster[0], directory.path());
    let load = async {
        loop {
            assert_eq!(get(node.address(), "/cluster/status").await.status, 200);
        }
    };
    // On a loaded machine a second may pass without a sample.
    let profiles = async {
        eventually("a worker is in the flame graph", async || {
            run(node, here, "cpu --seconds 1 -o flame.svg", (0, "wrote")).await;
            let svg = fs::read_to_string(here.join("flame.svg")).expect("written");
            assert!(svg.starts_with("<svg "), "{svg}");
            svg.contains("kelda_grpc::").then_some(())
        })
        .await;
        eventually("a worker and its system calls are seen", async || {
            run(node, here, "cpu --seconds 1 -o cpu.pb.gz", (0, "wrote")).await;
            let profile = Profile::read(&here.join("cpu.pb.gz"));
            assert_eq!(profile.type_names(), ["samples", "cpu"]);
            let (mut worker, mut system) = (false, false);
            for sample in &profile.samples {
                let stack = profile.stack(sample);
                assert_eq!(sample.values[1] / sample.values[0], 1_000_000_000 / 99);
                assert!(!stack.contains("trace_unsynchronized"), "{stack}");
                worker |= stack.starts_with("[kelda-rpc") && stack.contains("kelda_grpc::");
                system |= stack.starts_with("[not sampled");
            }
            (worker && system).then_some(())
        })
        .await;
    };
    tokio::select! {
        () = load => {}
        () = profiles => {}
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn one_profile_runs_at_a_time_and_ends_with_its_client_or_its_node() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut cluster = start(directory.path()).await;
    let (node, here) = (&mut cluster[0], directory.path());
    let mut client = TcpStream::connect(node.address()).await.expect("connected");
    let request = format!("GET {LONG} HTTP/1.1\r\nhost: localhost\r\n\r\n");
    client.write_all(request.as_bytes()).await.expect("sent");
    wait_for_profiles(node, 1).await;
    let samples = || node.threads().iter().any(|name| name == "profiler");
    assert!(samples());
    assert_refused(&get(node.address(), CPU).await, 409, "another CPU profile");
    fs::write(here.join("old.svg"), "old").expect("written");
    run(node, here, "cpu -o old.svg", (1, "another CPU profile")).await;
    assert_eq!(fs::read(here.join("old.svg")).expect("kept"), b"old");

    drop(client);
    eventually("the thread ends", async || (!samples()).then_some(())).await;
    // As one that was on its way when the timer stopped.
    node.signal(Signal::PROF);

    let next = tokio::spawn(get(node.address(), LONG));
    wait_for_profiles(node, 2).await;
    assert!(node.terminate().await.success());
    assert_refused(&next.await.expect("answered"), 503, "stopping");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn the_metric_and_the_heap_profile_show_the_allocator() {
    let directory = tempfile::tempdir().expect("a directory");
    let cluster = start(directory.path()).await;
    let (node, here) = (&cluster[0], directory.path());
    run(node, here, "heap -o heap.pb.gz", (0, "wrote")).await;
    let profile = Profile::read(&here.join("heap.pb.gz"));
    assert_eq!(profile.type_names(), ["reserved", "touched", "resident"]);
    let values = &profile.samples[0].values;
    assert!(values[0] > values[1], "{values:?}");
    assert!(values[2] >> 20 < i64::from(node.memory_mib("VmRSS:")));
    for (kind, bytes) in profile.type_names().into_iter().zip(values) {
        let series = format!("kelda_allocator_bytes{{kind=\"{kind}\"}}");
        let ratio = metric(node.address(), &series).await.expect("shown") / *bytes as f64;
        assert!(*bytes > 1 << 20, "{kind}: {bytes}");
        assert!((0.5..2.0).contains(&ratio), "{kind}: {ratio}");
    }
}

#[tokio::test]
async fn wrong_requests_for_profiles_are_refused_with_advice() {
    let directory = tempfile::tempdir().expect("a directory");
    let cluster = start(&directory.path().join("missing")).await;
    let node = &cluster[0];
    for (query, status, advice) in [
        ("seconds=10000", 400, "from 1 to 120"),
        ("seconds=121", 400, "from 1 to 120"),
        ("seconds=0", 400, "from 1 to 120"),
        ("seconds=-1", 400, "from 1 to 120"),
        ("seconds=", 400, "from 1 to 120"),
        ("second=1", 400, "seconds=N"),
        ("format=png", 400, "format=svg"),
        ("seconds=1", 500, "set TMPDIR"),
    ] {
        let page = get(node.address(), &format!("/debug/pprof/profile?{query}")).await;
        assert_refused(&page, status, advice);
    }
    for (words, outcome) in [
        ("cpu --seconds 10000 -o flame.svg", (2, "120")),
        ("cpu -o json", (2, "name a file")),
        ("cpu -o no/flame.svg", (1, "cannot write no/flame.svg")),
        ("heap -o heap.svg", (2, "no call stacks")),
    ] {
        run(node, directory.path(), words, outcome).await;
    }
}

#[tokio::test]
async fn profiles_are_off_by_default() {
    let node = TestNode::ephemeral().await;
    for path in [CPU, HEAP] {
        assert_refused(&node.get(path).await, 404, "--profiling");
    }
}

#[tokio::test]
async fn profiles_are_only_for_loopback_clients() {
    let config = Config {
        profiling: true,
        ..config(None)
    };
    let node = TestNode::start(config).await;
    // Without connections, since the machine may have no other address.
    for (from, path, status) in [
        ("127.0.0.2", HEAP, 200),
        ("::1", HEAP, 200),
        ("::ffff:127.0.0.1", HEAP, 200),
        ("::2", HEAP, 403),
        ("10.0.0.1", HEAP, 403),
        ("10.0.0.1", CPU, 403),
    ] {
        let client = Client::new(from.parse().expect("an address"), Arc::default());
        let request = http::Request::get(path).extension(Arc::new(client));
        let request = request.body(Body::empty()).expect("a request");
        let response = node.node.server().call(request).await;
        assert_eq!(response.status(), status, "{path} from {from}");
    }
}
