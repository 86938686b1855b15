//! A node that is silent misses a deletion.

use std::thread;

use rustix::process::{Signal, kill_process};

use crate::{
    leases::cluster_ports,
    secure::Site,
    support::{Broker, eventually, json},
};

#[test]
fn a_pruned_topic_and_a_new_one_of_that_name_warn_of_a_silent_replica() {
    let (port, _leases) = cluster_ports(3);
    let seeds = [0, 1, 2]
        .map(|it| format!("127.0.0.1:{}", port + it))
        .join(",");
    let start = |node: u16| {
        let place = format!("--node-id n{node} --cluster-port {}", port + node);
        let flags = format!("--ephemeral {place} --seeds {seeds} --bootstrap-expect 3");
        Broker::start(&Vec::from_iter(flags.split(' ')))
    };
    let [first, _second, third] = thread::scope(|scope| {
        let starts = [0, 1, 2].map(|node| scope.spawn(move || start(node)));
        starts.map(|it| it.join().expect("it starts"))
    });
    let site = Site::new();
    site.ok(&format!("context set c --server {}", first.address));
    site.ok("context use c");
    let only_unready = |names: &[&str]| {
        eventually("the others are ready", || {
            let nodes = json(&site.ok("cluster nodes -o json"));
            let nodes = nodes.as_array().expect("a list");
            let unready = nodes.iter().filter(|it| it["ready"] == false);
            let unready = Vec::from_iter(unready.filter_map(|it| it["name"].as_str()));
            nodes.len() == 3 && unready == names
        });
    };
    only_unready(&[]);
    site.write("kelda.yaml", "topics: {t: {replication-factor: 3}}");
    site.ok("apply");
    for days in 10..14 {
        site.write(
            "kelda.yaml",
            &format!("topics: {{t: {{retention: {days}d}}}}"),
        );
        kill_process(third.pid(), Signal::STOP).expect("it runs");
        site.ok(&format!("topic alter t --retention {days}d"));
        kill_process(third.pid(), Signal::CONT).expect("it runs");
        site.ok(&format!("apply --dry-run --server {}", third.address));
    }
    third.kill();
    only_unready(&["n2"]);

    site.write("kelda.yaml", "prefix: t\ntopics:");
    let warning = "topic t has replicas on silent nodes (n2)";
    site.fails("apply --prune --dry-run", super::DIFFERS, warning);
    let says = |line: &str, part: &str| {
        let ended = site.run(line);
        assert!(ended.code == 0 && ended.stderr.contains(part), "{ended:?}");
    };
    says("apply --prune", warning);
    site.write("kelda.yaml", "topics: {t: {replication-factor: 1}}");
    says("apply", "may still have a deleted topic t");
}
