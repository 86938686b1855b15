//! The HTTP pages of a node.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
};

use super::Session;
use crate::binary::{PATIENCE, soon};

/// The labels whose values queries name. The values of the others are names of topics, nodes and the like.
const ENUMERATED: [&str; 13] = [
    "budget",
    "cause",
    "direction",
    "enforced",
    "file",
    "kind",
    "outcome",
    "plane",
    "reason",
    "result",
    "role",
    "scope",
    "signal",
];

struct Page {
    status: String,
    media_type: String,
    /// The names of Kelda's own headers.
    headers: Vec<String>,
    body: String,
}

impl Session<'_> {
    /// Notes a route, if the node has it, and the fields of its JSON.
    pub(super) fn route(&mut self, request: &str) {
        let page = self.request(request);
        if page.status != "404" {
            self.note_route(request, &page);
            self.note_json(request, &page.body);
        }
    }

    /// Sends a request with more headers and a body, notes all of the response, and returns its body.
    pub(super) fn exchange(&mut self, request: &str, headers: &str, body: &str) -> String {
        self.exchange_as(request, request, headers, body)
    }

    /// The lines quote `step`, which stands for a request that differs from run to run.
    pub(super) fn exchange_as(
        &mut self,
        step: &str,
        request: &str,
        headers: &str,
        body: &str,
    ) -> String {
        let headers = format!("{headers}content-length: {}\r\n", body.len());
        let page = self.send(request, &headers, body);
        self.note_route(step, &page);
        self.note_json(step, &page.body);
        let names = page.headers.iter();
        self.lines
            .extend(names.map(|name| format!("header {step} {name}")));
        page.body
    }

    /// Notes a route without the fields of its JSON.
    pub(super) fn route_only(&mut self, request: &str) {
        let page = self.request(request);
        self.note_route(request, &page);
    }

    /// Notes the fields of the answer for a page that no release has.
    pub(super) fn missing_page(&mut self) {
        let request = "GET /missing";
        self.note_json(request, &self.request(request).body);
    }

    /// Notes the metrics, once these are among them: a node shows some only after their first value.
    #[track_caller]
    pub(super) fn metrics(&mut self, late: &[&str]) {
        let mut page = String::new();
        soon(|| {
            page = self.request("GET /metrics").body;
            late.iter().all(|name| page.contains(&format!("\n{name}")))
        });
        for line in page.lines() {
            if let Some(name_and_type) = line.strip_prefix("# TYPE ") {
                self.lines.insert(format!("metric {name_and_type}"));
            } else if !line.starts_with('#') {
                self.lines.extend(labels(line));
            }
        }
    }

    /// Fetches from topic `t` as a browser does. No command calls `Fetch`, which has a metric of its own.
    pub(super) fn fetch(&mut self) {
        let request = "POST /kelda.v1.ConsumeService/Fetch";
        let message = "\0\0\0\0\x03\n\x01t";
        let headers = "content-type: application/grpc-web+proto\r\ncontent-length: 8\r\n";
        let page = self.send(request, headers, message);
        self.note_route(request, &page);
    }

    fn note_route(&mut self, request: &str, page: &Page) {
        let (status, media_type) = (&page.status, &page.media_type);
        self.lines
            .insert(format!("route {request} {status} {media_type}"));
    }

    fn request(&self, request: &str) -> Page {
        self.send(request, "", "")
    }

    fn send(&self, request: &str, headers: &str, body: &str) -> Page {
        let address = &self.address;
        let mut stream = TcpStream::connect(address).expect("the node listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let head = format!("{request} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n");
        let whole = format!("{head}{headers}\r\n{body}");
        stream.write_all(whole.as_bytes()).expect("written");
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).expect("an answer");
        let answer = String::from_utf8_lossy(&answer);
        let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
        let media_type = head
            .lines()
            .find_map(|it| it.strip_prefix("content-type: "));
        let media_type = media_type.and_then(|it| it.split(';').next());
        let own = head.lines().filter(|it| it.starts_with("kelda-"));
        let own = own.filter_map(|it| it.split_once(':'));
        Page {
            status: head.split(' ').nth(1).expect("a status").to_owned(),
            media_type: media_type.unwrap_or("none").to_owned(),
            headers: own.map(|(name, _)| name.to_owned()).collect(),
            body: match head.contains("transfer-encoding: chunked") {
                true => unchunked(body),
                false => body.to_owned(),
            },
        }
    }
}

/// Joins the chunks of a body of text.
fn unchunked(mut rest: &str) -> String {
    let mut body = String::new();
    while let Some((size, after)) = rest.split_once("\r\n") {
        let size = usize::from_str_radix(size, 16).unwrap_or_default();
        let (chunk, after) = after.split_at_checked(size).unwrap_or_default();
        body.push_str(chunk);
        rest = after.trim_start_matches("\r\n");
    }
    body
}

/// The lines of a sample such as `name{label="value"} 1`.
fn labels(sample: &str) -> Vec<String> {
    let (name, labels) = sample.split_once('{').unwrap_or_default();
    let mut lines = Vec::new();
    for (label, value) in labels.split("\",").filter_map(|it| it.split_once("=\"")) {
        lines.push(format!("label {name} {label}"));
        // Chance decides which events gossip has had by now.
        if ENUMERATED.contains(&label) && name != "kelda_gossip_events_total" {
            let value = value.split('"').next().unwrap_or_default();
            lines.push(format!("label {name} {label}={value}"));
        }
    }
    lines
}
