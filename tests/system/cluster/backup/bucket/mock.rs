//! The part of S3 that a backup uses, on loopback. A test's rule may respond first.

use std::{
    collections::BTreeMap,
    io::{self, BufRead, BufReader, Read, Write},
    net::TcpListener,
    sync::{Arc, Mutex, MutexGuard},
    thread,
};

use rustls::{ServerConfig, ServerConnection, StreamOwned};

/// Small, so that listings have several.
const PAGE_KEYS: usize = 3;

#[derive(Clone, Debug)]
pub(super) struct Request {
    /// The method, or `LIST`.
    pub(super) kind: String,
    /// Decoded, with its query.
    pub(super) target: String,
    /// In lower case.
    pub(super) head: String,
    pub(super) body: Vec<u8>,
}

#[derive(Clone)]
pub(super) enum Reply {
    /// Its text may end with more headers.
    Whole(&'static str, Vec<u8>),
    Silent,
    /// Half of the right body, and then silence.
    Stalled,
    /// Half of it, and then the end of the connection.
    Cut,
    /// Half of it, with a length that fits.
    Short,
}

type Rule = Box<dyn FnMut(&Request) -> Option<Reply> + Send>;

#[derive(Default)]
pub(super) struct State {
    /// The content and the storage class, by path.
    pub(super) objects: BTreeMap<String, (Vec<u8>, &'static str)>,
    pub(super) requests: Vec<Request>,
    rule: Option<Rule>,
}

pub(super) struct Mock {
    pub(super) url: String,
    state: Arc<Mutex<State>>,
}

pub(super) fn refusal(status: &'static str, code: &str) -> Reply {
    Reply::Whole(status, format!("<Error><Code>{code}</Code></Error>").into())
}

pub(super) fn success(body: impl Into<Vec<u8>>) -> Reply {
    Reply::Whole("200 OK\r\nETag: \"0\"", body.into())
}

impl Mock {
    /// Its threads end with the process of the test.
    pub(super) fn start(tls: Option<Arc<ServerConfig>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}", listener.local_addr().expect("it is bound"));
        let state = Arc::<Mutex<State>>::default();
        let shared = Arc::clone(&state);
        thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let (state, tls) = (Arc::clone(&shared), tls.clone());
                thread::spawn(move || match tls.map(ServerConnection::new) {
                    Some(tls) => serve(StreamOwned::new(tls.expect("TLS"), socket), &state),
                    None => serve(socket, &state),
                });
            }
        });
        Self { url, state }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread has panicked")
    }

    /// Also forgets the requests so far.
    pub(super) fn rule(&self, rule: impl FnMut(&Request) -> Option<Reply> + Send + 'static) {
        let mut state = self.state();
        state.rule = Some(Box::new(rule));
        state.requests.clear();
    }

    pub(super) fn count(&self, kind: &str, part: &str) -> usize {
        let state = self.state();
        let requests = state.requests.iter();
        requests
            .filter(|it| it.kind == kind && it.target.contains(part))
            .count()
    }
}

fn serve(stream: impl Read + Write, state: &Mutex<State>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let request = read(&mut stream)?;
        let mut state = state.lock().expect("no thread has panicked");
        state.requests.push(request.clone());
        let ruled = state.rule.as_mut().and_then(|rule| rule(&request));
        let (status, mut body) = match ruled.clone() {
            Some(Reply::Whole(status, body)) => (status, body),
            Some(Reply::Silent) => continue,
            _ => state.respond(&request),
        };
        drop(state);
        let mut length = body.len();
        if matches!(ruled, Some(Reply::Stalled | Reply::Cut | Reply::Short)) {
            body.truncate(length / 2);
        }
        if matches!(ruled, Some(Reply::Short)) {
            length = body.len();
        }
        let mut head = format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\n");
        if status.starts_with("206") {
            let start = request.range_start();
            let end = start + length;
            head += &format!("Content-Range: bytes {start}-{}/{end}\r\n", end - 1);
        }
        head += "\r\n";
        stream
            .get_mut()
            .write_all(&[head.as_bytes(), &body].concat())?;
        if matches!(ruled, Some(Reply::Cut)) {
            return Ok(());
        }
    }
}

fn read(stream: &mut impl BufRead) -> io::Result<Request> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if stream.read_line(&mut head)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    let words = Vec::from_iter(head.splitn(3, ' '));
    let kind = if words[1].contains("list-type=2") {
        "LIST"
    } else {
        words[0]
    };
    let lower = head.to_lowercase();
    let length = after(&lower, "content-length: ", '\r').parse().unwrap_or(0);
    let mut body = vec![0; length];
    stream.read_exact(&mut body)?;
    Ok(Request {
        kind: kind.to_owned(),
        target: words[1].replace("%2F", "/"),
        head: lower,
        body,
    })
}

fn after<'a>(text: &'a str, start: &str, end: char) -> &'a str {
    let rest = text.split_once(start).unwrap_or_default().1;
    rest.split(end).next().unwrap_or_default()
}

impl Request {
    /// Zero without a range.
    pub(super) fn range_start(&self) -> usize {
        after(&self.head, "range: bytes=", '-').parse().unwrap_or(0)
    }
}

impl State {
    fn respond(&mut self, request: &Request) -> (&'static str, Vec<u8>) {
        let key = request.target.trim_start_matches("/backups/");
        let body = match (request.kind.as_str(), self.objects.get(key)) {
            ("LIST", _) => self.page(&request.target).into(),
            ("PUT", _) => {
                self.objects
                    .insert(key.to_owned(), (request.body.clone(), "STANDARD"));
                Vec::new()
            }
            ("DELETE", _) => {
                self.objects.remove(key);
                Vec::new()
            }
            ("POST", _) => {
                let keys = String::from_utf8_lossy(&request.body);
                self.objects
                    .retain(|key, _| !keys.contains(&format!(">{key}<")));
                "<DeleteResult><Deleted><Key>all</Key></Deleted></DeleteResult>".into()
            }
            ("GET", Some((content, _))) if request.range_start() > 0 => {
                let rest = content[request.range_start()..].to_vec();
                return ("206 Partial Content\r\nETag: \"0\"", rest);
            }
            ("GET", Some((content, _))) => content.clone(),
            ("HEAD", Some(_)) => Vec::new(),
            _ => return ("404 Not Found", Vec::new()),
        };
        ("200 OK\r\nETag: \"0\"", body)
    }

    fn page(&self, target: &str) -> String {
        let (prefix, token) = (after(target, "prefix=", '&'), after(target, "token=", '&'));
        let mut rest = self
            .objects
            .iter()
            .filter(|(key, _)| key.starts_with(prefix) && key.as_str() >= token);
        let mut page = "<ListBucketResult>".to_owned();
        for (key, (content, class)) in rest.by_ref().take(PAGE_KEYS) {
            page += &format!(
                "<Contents><Key>{key}</Key><Size>{}</Size><StorageClass>{class}</StorageClass>\
                <LastModified>2020-01-01T00:00:00.000Z</LastModified></Contents>",
                content.len()
            );
        }
        if let Some((key, _)) = rest.next() {
            page += &format!("<NextContinuationToken>{key}</NextContinuationToken>");
        }
        page + "</ListBucketResult>"
    }
}
