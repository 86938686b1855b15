//! What the dashboards assume about the contract.

use std::{collections::BTreeSet, fs};

use kelda_proto::DESCRIPTORS;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use support::root;

#[test]
fn the_duration_of_unary_calls_leaves_out_every_stream() {
    let files = FileDescriptorSet::decode(DESCRIPTORS).unwrap().file;
    let public = files.iter().filter(|it| it.package() == "kelda.v1");
    let methods = public.flat_map(|it| &it.service).flat_map(|it| &it.method);
    let streams = methods.filter(|it| it.client_streaming() || it.server_streaming());

    let path = "deploy/observability/grafana/dashboards/clients.json";
    let dashboard = fs::read_to_string(root().join(path)).unwrap();
    let (_, panel) = dashboard.split_once("Duration of unary calls").unwrap();
    let (_, filter) = panel.split_once("rpc_method!~'.*/(").unwrap();
    let (left_out, _) = filter.split_once(')').unwrap();
    assert_eq!(
        BTreeSet::from_iter(left_out.split('|')),
        BTreeSet::from_iter(streams.map(|it| it.name())),
        "{path}"
    );
}
