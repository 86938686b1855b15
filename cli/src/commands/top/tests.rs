use std::time::{Duration, Instant};

use kelda_proto::v1::{GetStatusResponse, Node, StorageStatus};
use ratatui::{Terminal, backend::TestBackend};

use super::{screen::Screen, snapshot::Snapshot, sources::Sources};
use crate::{commands::reading::Reading, failure::Failure, parse::metrics::Metrics};

fn node(id: u64) -> Node {
    Node {
        id,
        name: format!("node{id:02}"),
        address: format!("inside:{id}"),
        alive: true,
        leader_count: 4,
        ..Node::default()
    }
}

/// The answer of one of two nodes under a steady load.
fn reading(id: u64, uptime: u64) -> Reading {
    let growing = [
        ("process_uptime_seconds", 1),
        ("process_cpu_seconds_total", 2),
        ("kelda_throttled_seconds_total", 3),
        ("kelda_throttled_calls_total", 5),
        (
            r#"kelda_topic_records_total{direction="in",topic="audit"}"#,
            10,
        ),
        (
            r#"kelda_topic_records_total{direction="in",topic="orders"}"#,
            100,
        ),
        (
            r#"kelda_topic_records_total{direction="out",topic="orders"}"#,
            200,
        ),
        (
            r#"kelda_topic_bytes_total{direction="in",topic="orders"}"#,
            1024,
        ),
        (
            r#"kelda_topic_bytes_total{direction="out",topic="orders"}"#,
            2048,
        ),
    ];
    let page = growing.map(|(series, rate)| format!("{series} {}\n", rate * uptime));
    let gauges = "kelda_replica_lag_entries{peer=\"node02\"} 7\nprocess_resident_memory_bytes 600";
    Reading {
        status: GetStatusResponse {
            node: Some(node(id)),
            ready: true,
            catalog_leader_id: Some(1),
            storage: Some(StorageStatus {
                used_bytes: 1 << 20,
                free_bytes: Some(1 << 30),
                writable: id == 1,
                ..StorageStatus::default()
            }),
            ..GetStatusResponse::default()
        },
        nodes: vec![node(1), node(2)],
        metrics: Metrics::parse(&(page.concat() + gauges)),
    }
}

/// Addresses of `--server`, and the node that has answered twice at each.
fn measured(servers: &[(&str, u64)]) -> Sources {
    let addresses: Vec<String> = servers.iter().map(|it| it.0.to_owned()).collect();
    let mut sources = Sources::new(&addresses);
    for uptime in [10, 12] {
        for (address, id) in servers {
            sources.note(address, Ok(reading(*id, uptime)), Instant::now());
        }
    }
    sources
}

/// The words on the screen.
fn draw(screen: &mut Screen, sources: &Sources, size: (u16, u16)) -> String {
    let snapshot = Snapshot::of(sources);
    screen.history.add(&snapshot);
    let mut terminal = Terminal::new(TestBackend::new(size.0, size.1)).unwrap();
    terminal.draw(|it| screen.draw(it, &snapshot)).unwrap();
    let rows = terminal
        .backend()
        .buffer()
        .content
        .chunks(size.0.max(1).into());
    let rows = rows.flat_map(|row| row.iter().map(|it| it.symbol()).chain([" "]));
    Vec::from_iter(String::from_iter(rows).split_whitespace()).join(" ")
}

#[test]
fn every_figure_is_in_its_column_and_a_node_with_two_addresses_counts_once() {
    let sources = measured(&[("a:1", 1), ("b:1", 2), ("alias:1", 2)]);
    let screen = draw(&mut Screen::default(), &sources, (80, 24));
    for expected in [
        "1 of 2 nodes ready",
        "in 220 records/s, 2.00 KiB/s",
        "out 400 records/s, 4.00 KiB/s",
        "█││ █│",
        "NODE STATE LEADS IN/s OUT/s LAG WAIT REF/s CPU MEM DISK FREE",
        "node01* ready 4 110 200 0 3 5 200% 600 1.0Mi 1.0Gi",
        "node02 disk full 4 110 200 14 3 5 200% 600 1.0Mi 1.0Gi",
        "TREND orders 200 400 2.0Ki 4.0Ki █ audit 20 0 0 0 █ q: quit",
    ] {
        assert!(screen.contains(expected), "{expected}: {screen}");
    }
}

#[test]
fn an_advertised_address_is_asked_only_while_no_given_one_leads_to_its_node() {
    let mut sources = measured(&[("a:1", 1), ("b:1", 2)]);
    assert!(sources.addresses().eq(["a:1", "b:1"]));
    sources.note("b:1", Err(Failure::failed("gone")), Instant::now());
    assert!(sources.addresses().eq(["a:1", "b:1", "inside:2"]));
}

#[test]
fn a_node_of_another_cluster_at_an_advertised_address_is_not_believed() {
    let mut sources = measured(&[("tunnel:1", 1)]);
    let mut stranger = reading(2, 1);
    stranger.status.cluster_id = Some("other".to_owned());
    sources.note("inside:2", Ok(stranger), Instant::now());
    sources.note("tunnel:1", Err(Failure::failed("gone")), Instant::now());
    let problem = Snapshot::of(&sources).nodes.remove(1).problem;
    assert_eq!(problem.unwrap(), "another node answers at inside:2");
}

#[test]
fn old_answers_are_not_shown() {
    let mut sources = measured(&[("a:1", 1), ("b:1", 2)]);
    let later = Instant::now() + Duration::from_secs(5);
    sources.note("b:1", Ok(reading(2, 17)), later);
    sources.expire(later, Duration::from_secs(4));
    let snapshot = Snapshot::of(&sources);
    assert_eq!(snapshot.nodes[0].state, "no answer");
    assert_eq!(snapshot.per_second.records_in, 110.0);
}

#[test]
fn many_nodes_scroll_and_any_size_and_name_can_be_drawn() {
    let mut sources = measured(&[("a:1", 1)]);
    sources.nodes = (1..=30).map(node).collect();
    sources.nodes[29].name = "very-long-name-\u{1b}-30".to_owned();
    let mut screen = Screen {
        scrolled: 100,
        ..Screen::default()
    };
    let words = draw(&mut screen, &sources, (80, 24));
    for expected in [
        "FREE node22",
        "…me-\\u{1b}-30 no answer",
        "22 to 30 of 30",
        "orders",
    ] {
        assert!(words.contains(expected), "{expected}: {words}");
    }
    for size in [(0, 0), (1, 1), (2, 40), (20, 5), (300, 3), (300, 100)] {
        draw(&mut screen, &sources, size);
    }
}
