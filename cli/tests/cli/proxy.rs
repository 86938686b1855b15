//! A second port for a broker, through which it says something else: another address, version or time. Or nothing.

use std::{
    io::{Read as _, Write as _},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
};

/// Returns the address of a port that leads to `target`, and replaces `old` by `new` in the answers.
pub(crate) fn replacing(target: &str, old: &str, new: &str) -> String {
    assert_eq!(old.len(), new.len(), "messages keep their lengths");
    let [old, new] = [old, new].map(str::to_owned);
    changing(target, move |bytes| {
        for start in 0..bytes.len() {
            if bytes[start..].starts_with(old.as_bytes()) {
                bytes[start..][..new.len()].copy_from_slice(new.as_bytes());
            }
        }
    })
}

/// The same for a port that takes connections but never answers again once the flag is set, as that of a frozen process.
pub(crate) fn freezing(target: &str) -> (String, Arc<AtomicBool>) {
    let flag = Arc::new(AtomicBool::new(false));
    let is_frozen = Arc::clone(&flag);
    let address = changing(target, move |_| {
        while is_frozen.load(Ordering::Relaxed) {
            thread::park();
        }
    });
    (address, flag)
}

fn changing(target: &str, change: impl Fn(&mut [u8]) + Clone + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it is bound").to_string();
    let target = target.to_owned();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(broker) = TcpStream::connect(&target) else {
                continue;
            };
            copy(&client, &broker, |_| {});
            copy(&broker, &client, change.clone());
        }
    });
    address
}

fn copy(from: &TcpStream, to: &TcpStream, change: impl Fn(&mut [u8]) + Send + 'static) {
    let [mut from, mut to] = [from, to].map(|it| it.try_clone().expect("a descriptor"));
    thread::spawn(move || {
        // Small messages arrive whole over loopback.
        let mut buffer = vec![0; 1 << 16];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            change(&mut buffer[..count]);
            if to.write_all(&buffer[..count]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Write);
    });
}
