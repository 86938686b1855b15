//! Typed topics and filters: `schema`, and JSON in `produce`, `consume` and `dlq`.

mod changes;
mod filters;
mod payloads;
mod records;
mod rules;
mod schemas;
mod stalls;

use serde_json::Value;

use crate::{
    secure::Site,
    support::{Broker, json},
};

const FIELDS: &str = "string id = 1; int32 total = 2 [(buf.validate.field).int32.gte = 0];";
const PROTO: &str = "--proto order.proto --message shop.Order";

/// A user whose broker has the typed topic `orders`.
fn shop() -> (Site, Broker) {
    let (site, broker) = (Site::new(), Broker::ephemeral());
    site.ok(&format!("context set s --server {}", broker.address));
    site.ok("context use s");
    declare(&site, FIELDS);
    site.ok(&format!("topic create orders {PROTO}"));
    (site, broker)
}

/// Writes order.proto with these fields.
fn declare(site: &Site, fields: &str) {
    let head = "syntax = 'proto3'; package shop; import 'buf/validate/validate.proto';";
    site.write(
        "order.proto",
        &format!("{head}\nmessage Order {{ {fields} }}"),
    );
}

#[track_caller]
fn asked(site: &Site, line: &str) -> Value {
    json(&site.ok(&format!("{line} -o json")))
}

/// Asserts that the output has this, whatever the width of its columns.
#[track_caller]
fn shows(site: &Site, line: &str, wanted: &str) {
    let text = site.ok(line);
    let words = Vec::from_iter(text.split_whitespace());
    assert!(words.join(" ").contains(wanted), "no {wanted}: {text}");
}
