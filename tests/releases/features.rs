//! Writes and asks about the data that needs a tier, Kafka's port, or the time of its recording.

use support::{
    cluster::Node,
    releases::{Answers, KafkaClients, ask, run, transact_once},
    wait::eventually,
};

use crate::{produce, questions::asked};

pub(crate) async fn write(node: &Node) -> KafkaClients {
    run_all(
        node,
        "topic create payments --retention forever
        topic create endless
        topic create half-made --retention forever --retention-bytes 9999TiB",
    );
    tables(node);
    tier(node).await;
    jobs(node);
    transact_once(node).await;
    let clients = KafkaClients::begin(node).await;
    run_all(
        node,
        "topic create ticks
        schedule set ticks steady tick --every 2s --missed-ticks all
        consume ticks --follow --max 2",
    );
    clients
}

fn run_all(node: &Node, commands: &str) {
    commands.lines().for_each(|it| run(node, it.trim()));
}

/// The first has a compacted part with holes and a tombstone, and later records that are too young for a pass.
fn tables(node: &Node) {
    run(
        node,
        "topic create table --compact --key-index --partitions 2 --tombstone-retention 30d --compact-within 20d",
    );
    produce(node, "table -K :", "a:1\nb:1\na:2\nc:1\nd:1\nb:2\n");
    run_all(
        node,
        "kv delete table c
        kv put table lock mine --if-absent --ttl 10d -H name=value
        topic compact table
        topic alter table --compact-after 10d
        kv put table a 3
        kv delete table d
        topic create revisions --key-index
        kv put revisions a 1
        kv put revisions a 2 --if-revision 0",
    );
}

/// The topic has pages, further segments, a start within a segment, and local records.
async fn tier(node: &Node) {
    run(node, "topic create cold --retention forever");
    for number in 0..12 {
        let compression = ["none", "zstd"][number % 2];
        let lines = format!("{number:0600}\n").repeat(2);
        produce(node, &format!("cold --compression {compression}"), &lines);
    }
    run(node, "topic alter cold --tiered --local-retention 1s");
    eventually("the records are cold", async || {
        let described = ask(node, "topic describe cold").ok()?;
        (described[0]["partitions"][0]["tier"]["local_start_offset"] == 24).then_some(())
    })
    .await;
    run_all(
        node,
        "topic alter cold --local-retention 1d --local-retention-bytes 1GiB
        topic trim cold --before 1
        consume cold --group replay --max 3
        produce cold local",
    );
}

fn jobs(node: &Node) {
    run_all(
        node,
        "topic create tasks --retention forever
        topic create bills --retention forever --idempotency-window 1d
        group create workers --topic tasks --mode queue-by-key --rank tasks=1 --weight tasks=2 --key-interval 1ms --lease 45s
        produce tasks done --group workers --unique-key done
        consume --group workers --exec cat --output bills
        produce tasks waits --group workers --unique-key waits
        schedule set tasks yearly report --cron @yearly --time-zone Europe/Berlin --key k -H name=value --ttl 1h
        schedule set tasks paused probe --every 1h --missed-ticks skip --grace 5m --paused",
    );
}

/// Adds the answers about all of it.
pub(crate) fn ask_all(node: &Node, answers: &mut Answers) {
    let topics = ["table", "revisions", "cold", "tasks", "bills", "payments"];
    let reads = topics.map(|it| format!("consume {it}"));
    let reads = reads.iter().map(String::as_str).chain([
        "kv list table",
        "kv get table lock",
        "kv history revisions a",
        "schedule list tasks",
        "group describe workers",
        "topic list --prefix table",
        "topic list --prefix cold",
        "topic list --prefix bills",
        "topic list --prefix half-made",
    ]);
    answers.reads.extend(reads.map(|it| asked(node, it)));
    let takes = [
        "produce tasks again --group workers --unique-key waits",
        "consume --group workers",
        "produce tasks again --group workers --unique-key done",
        "consume --group replay",
        "kv put table c 2 --if-absent",
    ];
    answers.takes.extend(takes.map(|it| asked(node, it)));
}
