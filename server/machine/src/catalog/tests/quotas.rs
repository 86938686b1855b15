//! The limit on quotas. Their other rules are in the model of `properties.rs`.

use std::net::Ipv4Addr;

use kelda_proto::v1::{Quota, QuotaKey, QuotaKind, QuotaScope};

use super::*;

fn key(address: usize) -> QuotaKey {
    QuotaKey {
        scope: QuotaScope::Address.into(),
        name: Some(Ipv4Addr::from(address as u32).to_string()),
        kind: QuotaKind::Requests.into(),
    }
}

pub(super) fn set(key: QuotaKey, per_second: i64) -> Command {
    let key = Some(key);
    Command::SetQuota(Quota { key, per_second })
}

#[test]
fn at_the_limit_quotas_can_be_changed_and_deleted_but_not_added() {
    let (mut catalog, changed) = (three_nodes(), Ok(Change::QuotasChanged));
    for address in 1..=QUOTAS_MAX {
        assert_eq!(apply(&mut catalog, set(key(address), 1)), changed);
    }
    let full = Err(Rejection::LimitReached { limit: 2000 });
    assert_eq!(apply(&mut catalog, set(key(0), 1)), full);
    assert_eq!(apply(&mut catalog, set(key(1), 2)), changed);
    assert_eq!(apply(&mut catalog, Command::DeleteQuota(key(1))), changed);
    assert_eq!(apply(&mut catalog, set(key(0), 1)), changed);
}
