//! What `buf` cannot check in the contract.

use kelda_proto::DESCRIPTORS;
use prost::Message;
use prost_types::{DescriptorProto, FileDescriptorSet};

#[test]
fn the_stall_of_the_statistics_is_a_copy_of_that_of_the_consumer_groups() {
    let files = FileDescriptorSet::decode(DESCRIPTORS).unwrap().file;
    let message = |name| {
        let mut all = files.iter().flat_map(|it| &it.message_type);
        all.find(|it| it.name() == name).unwrap()
    };
    let fields = |message: &DescriptorProto| {
        let all = message.field.iter();
        Vec::from_iter(all.map(|it| (it.name.clone(), it.number, it.r#type, it.label)))
    };
    let (original, copy) = (message("GroupStall"), message("GroupStatsStall"));
    assert_eq!(fields(copy), fields(original));

    let mut enums = files.iter().flat_map(|it| &it.enum_type);
    let reasons = enums.find(|it| it.name() == "StallReason").unwrap();
    assert_eq!(copy.enum_type[0].value, reasons.value);
}
