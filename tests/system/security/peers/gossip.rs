//! Gossip follows the keys of its node while it runs.

use std::net::SocketAddr;

use kelda_server::{
    membership::{Announcement, Config, Gossip, Key, Membership as _},
    middleware::{Keys, Plain},
    telemetry::Metrics,
};
use kelda_tls::Mode;
use support::wait::{eventually, soon};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    runtime::Handle,
};

const OLD: Key = Key([1; 32]);
const NEW: Key = Key([2; 32]);

async fn start(name: &str, keys: &Keys, seeds: &[SocketAddr]) -> Gossip {
    let config = Config {
        name: name.to_owned(),
        bind: ([127, 0, 0, 1], 0).into(),
        seeds: seeds.iter().map(ToString::to_string).collect(),
        keys: keys.clone(),
        ..Config::default()
    };
    let here = Handle::current();
    let started = Gossip::start(config, Announcement::default(), Metrics::new("1"), &here);
    Box::pin(started).await.expect("a free port")
}

fn knows(member: &Gossip, name: &str) -> bool {
    member.watch().borrow().node(name).is_some()
}

async fn assert_admits(member: &Gossip, keys: &Keys) -> Gossip {
    let new = start("new", keys, &[member.address()]).await;
    let have_met = async || (knows(member, "new") && knows(&new, "member")).then_some(());
    eventually("they meet", have_met).await;
    new
}

async fn assert_refuses(member: &Gossip, keys: &Keys) {
    let relay = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let stranger = start("stranger", keys, &[relay.local_addr().expect("it listens")]).await;
    // A second attempt shows that the first one is over.
    for _ in 0..2 {
        let (mut caller, _) = soon("an attempt", relay.accept()).await.expect("accepted");
        let mut callee = TcpStream::connect(member.address())
            .await
            .expect("connected");
        let _ = copy_bidirectional(&mut caller, &mut callee).await;
    }
    assert!(!knows(member, "stranger") && !knows(&stranger, "member"));
}

#[tokio::test]
async fn gossip_takes_a_new_key_and_forgets_a_retired_one() {
    let keys = Keys::new(&[OLD], Mode::Required);
    let member = start("member", &keys, &[]).await;
    assert_refuses(&member, &Keys::default()).await;
    keys.replace(&[NEW]);
    assert_admits(&member, &Keys::new(&[NEW], Mode::Required)).await;
    assert_refuses(&member, &Keys::new(&[OLD], Mode::Required)).await;
}

#[tokio::test]
async fn optional_tls_gossips_in_clear_only_while_a_member_has_no_key() {
    let keys = Keys::new(&[OLD], Mode::Optional);
    let member = start("member", &keys, &[]).await;
    assert_refuses(&member, &Keys::default()).await;
    let connected = keys.expect_plain(Plain::WithoutKey);
    let keyless = assert_admits(&member, &Keys::default()).await;
    drop(connected);
    // Its farewell is sent over UDP, with the new rack.
    let moved = Announcement {
        rack: "elsewhere".to_owned(),
        ..Announcement::default()
    };
    keyless.announce(moved).expect("short");
    keyless.leave().await;
    assert_refuses(&member, &Keys::default()).await;
    assert_eq!(member.watch().borrow().nodes["new"].announcement.rack, "");
}
