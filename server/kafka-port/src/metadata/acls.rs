//! Kelda has grants instead of Kafka's ACLs, but it can tell a caller its own rights in Kafka's terms.

use kelda_kafka::{
    ErrorCode,
    messages::{DescribeAclsRequest, DescribeAclsResponse},
};
use kelda_types::access::{Operation, Resource};

use crate::{Call, Failure};

const READ: i32 = 1 << 3;
const WRITE: i32 = 1 << 4;
const CREATE: i32 = 1 << 5;
const DELETE: i32 = 1 << 6;
const ALTER: i32 = 1 << 7;
const DESCRIBE: i32 = 1 << 8;
const DESCRIBE_CONFIGS: i32 = 1 << 10;
const ALTER_CONFIGS: i32 = 1 << 11;
const NOT_ASKED: i32 = i32::MIN;

/// MirrorMaker asks regularly and tolerates this code, so it is no failure to log.
pub(crate) async fn describe_acls(
    _: &Call,
    _: DescribeAclsRequest,
) -> Result<DescribeAclsResponse, Failure> {
    Ok(DescribeAclsResponse {
        error_code: ErrorCode::SECURITY_DISABLED,
        error_message: Some("Kelda has grants instead of ACLs: see kelda auth --help".to_owned()),
        ..Default::default()
    })
}

/// The field `authorized_operations` of a response.
pub(crate) fn operations(call: &Call, is_asked: bool, resource: Resource<'_>) -> i32 {
    use Operation::{Consume, Create, Describe, Manage, Produce};
    let rights: &[(Operation, i32)] = match resource {
        _ if !is_asked => return NOT_ASKED,
        Resource::Cluster => &[(Describe, DESCRIBE | DESCRIBE_CONFIGS)],
        Resource::Topic(_) | Resource::TopicPrefix(_) => &[
            (Describe, DESCRIBE | DESCRIBE_CONFIGS),
            (Consume, READ),
            (Produce, WRITE),
            (Create, CREATE),
            (Manage, DELETE | ALTER | ALTER_CONFIGS),
        ],
        Resource::ConsumerGroup(_) | Resource::ConsumerGroupPrefix(_) => {
            &[(Describe, DESCRIBE), (Consume, READ), (Manage, DELETE)]
        }
    };
    let granted = rights
        .iter()
        .filter(|(it, _)| call.authorizer.allows(*it, resource));
    granted.fold(0, |all, (_, bits)| all | bits)
}
