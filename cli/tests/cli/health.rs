//! `kelda health` and its two pages. `top.rs` has the node that is live, but not ready.

use std::{
    io::{Read as _, Write as _},
    net::TcpListener,
    thread,
};

use rustix::process::{Signal, kill_process};

use crate::support::{Broker, run};

#[test]
fn a_node_is_ready_and_live_by_any_name() {
    let broker = Broker::ephemeral();
    assert_eq!(broker.ok(&["health"]), "ready\n");
    assert_eq!(broker.ok(&["health", "--live"]), "live\n");
    // The resolver takes this name, but the node would not in a Host header.
    let other_name = broker.address.replace("127.0.0.1", "http://127.1");
    broker.ok(&["health", "--server", &other_name]);
}

#[test]
fn a_dead_or_frozen_node_is_exit_code_1() {
    let broker = Broker::ephemeral();
    let both = format!("{},127.0.0.1:1", broker.address);
    let error = run(&both, &["health"], b"").expect_error(1);
    assert!(error.contains("cannot reach 127.0.0.1:1:"), "{error}");
    kill_process(broker.pid(), Signal::STOP).expect("it runs");
    let error = broker
        .kelda(&["health", "--live", "--timeout", "200ms"])
        .expect_error(1);
    assert!(error.contains("no answer within 200ms"), "{error}");
}

#[test]
fn an_endless_page_is_not_read_to_its_end() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it is bound").to_string();
    thread::spawn(move || {
        let (mut stream, _) = listener.accept().expect("a connection");
        stream.read_exact(&mut [0; 3]).expect("a request");
        stream
            .write_all(b"HTTP/1.1 200 OK\r\n\r\n")
            .expect("it reads");
        while stream.write_all(&[0; 1 << 16]).is_ok() {}
    });
    let error = run(&address, &["health"], b"").expect_error(1);
    assert!(error.contains("larger than 32 MiB"), "{error}");
}
