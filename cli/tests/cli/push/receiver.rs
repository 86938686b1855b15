//! A receiver of webhooks on loopback, which answers as a test says.

use std::{
    collections::BTreeMap,
    io::{self, BufRead as _, BufReader, Read, Write},
    net::TcpListener,
    sync::{Arc, Mutex},
    thread,
    time::Instant,
};

use rustls::{ServerConfig, ServerConnection, StreamOwned};

use crate::support::eventually;

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) line: String,
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: String,
    pub(super) at: Instant,
    /// Whether its connection has carried another before.
    pub(super) is_reused: bool,
}

pub(super) enum Reply {
    /// The status with any further lines of the head, and the body.
    With(String, String),
    /// The status, and a body without an end.
    Endless(u16),
    /// Nothing, until the worker closes the connection.
    Silence,
    Close,
}

type Answer = dyn Fn(&Request) -> Reply + Send + Sync;

pub(super) struct Receiver {
    pub(super) url: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

pub(super) fn status(code: u16) -> Reply {
    Reply::With(format!("{code} X"), String::new())
}

impl Receiver {
    pub(super) fn start(answer: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> Self {
        Self::start_with(None, Arc::new(answer))
    }

    pub(super) fn start_with(tls: Option<Arc<ServerConfig>>, answer: Arc<Answer>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}", listener.local_addr().expect("it is bound"));
        let requests = Arc::<Mutex<Vec<Request>>>::default();
        let seen = Arc::clone(&requests);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (tls, answer, seen) = (tls.clone(), Arc::clone(&answer), Arc::clone(&seen));
                thread::spawn(move || match tls {
                    Some(tls) => {
                        let stream = StreamOwned::new(
                            ServerConnection::new(tls).expect("a valid config"),
                            stream,
                        );
                        serve(stream, &*answer, &seen)
                    }
                    None => serve(stream, &*answer, &seen),
                });
            }
        });
        Self { url, requests }
    }

    pub(super) fn requests(&self) -> Vec<Request> {
        self.requests.lock().expect("no holder panics").clone()
    }

    pub(super) fn bodies(&self) -> Vec<String> {
        self.requests().into_iter().map(|it| it.body).collect()
    }

    pub(super) fn wait_for(&self, count: usize) {
        eventually("the requests", || self.requests().len() >= count);
    }
}

fn serve(stream: impl Read + Write, answer: &Answer, seen: &Mutex<Vec<Request>>) -> io::Result<()> {
    let (mut stream, mut is_reused) = (BufReader::new(stream), false);
    loop {
        let lines = stream.by_ref().lines().map_while(Result::ok);
        let head = Vec::from_iter(lines.take_while(|it| !it.is_empty()));
        let Some((line, fields)) = head.split_first() else {
            return Ok(());
        };
        let fields = fields.iter().filter_map(|it| it.split_once(": "));
        let headers =
            BTreeMap::from_iter(fields.map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(
            headers.len() + 1,
            head.len(),
            "a header is repeated: {head:?}"
        );
        let mut body = vec![0; headers["content-length"].parse().expect("a length")];
        stream.read_exact(&mut body)?;
        let request = Request {
            line: line.clone(),
            headers,
            body: String::from_utf8_lossy(&body).into_owned(),
            at: Instant::now(),
            is_reused,
        };
        seen.lock().expect("no holder panics").push(request.clone());
        is_reused = true;
        let out = stream.get_mut();
        match answer(&request) {
            Reply::With(head, body) => {
                let length = body.len();
                let response = format!("HTTP/1.1 {head}\r\ncontent-length: {length}\r\n\r\n{body}");
                out.write_all(response.as_bytes())?;
                out.flush()?;
            }
            Reply::Endless(code) => {
                out.write_all(format!("HTTP/1.1 {code} X\r\n\r\n").as_bytes())?;
                return io::copy(&mut io::repeat(b'x'), out).map(drop);
            }
            Reply::Silence => return io::copy(out, &mut io::sink()).map(drop),
            Reply::Close => return Ok(()),
        }
    }
}
