//! The creator of a schedule. A schedule has no rights of its own, and ticks only while its creator may produce.

use kelda_admission::auth::{Authenticator, Authorizer, Mode};
use kelda_machine::access::Access;
use kelda_proto::v1::{Schedule, ScheduleCreator};
use kelda_types::access::{Identity, Operation, Principal, Resource};
use prost::Message as _;

use crate::{Error, error::ScheduleError};

/// The groups of the largest JWT fit.
const BYTES_MAX: usize = 64 << 10;

/// The caller, unless an administrator names another. `--auth report` refuses nobody, but a creator outlasts that mode.
pub(super) fn choose(
    named: Option<ScheduleCreator>,
    caller: &Authorizer,
    access: &Access,
) -> Option<ScheduleCreator> {
    let is_admin = |it| access.allows(it, Operation::Admin, Resource::Cluster);
    if named.is_some() && (caller.mode() != Mode::Report || caller.identity().is_some_and(is_admin))
    {
        return named;
    }
    caller.identity().map(|it| ScheduleCreator {
        principal: it.principal.to_string(),
        groups: it.groups.iter().map(Principal::to_string).collect(),
        certificates: caller.certificate_ids(),
    })
}

pub(super) fn check(creator: &ScheduleCreator) -> Result<(), Error> {
    let is_full = |name: &String| Principal::parse(name).is_ok_and(|it| it.as_str() == name);
    let mut names = creator.groups.iter().chain([&creator.principal]);
    if !names.all(is_full) {
        let rule = "must have full names of principals, such as token:shop";
        return Err(Error::invalid("creator", rule));
    }
    Ok(())
}

/// It applies to the caller too, whose schedule could otherwise not be restored.
pub(super) fn check_size(creator: &ScheduleCreator) -> Result<(), Error> {
    if creator.encoded_len() > BYTES_MAX {
        let rule = "must have at most 64 KiB: use credentials with fewer groups or certificates";
        return Err(Error::invalid("creator", rule));
    }
    Ok(())
}

/// Empty if it had no credentials.
pub(super) fn name(schedule: &Schedule) -> &str {
    schedule.creator.as_ref().map_or("", |it| &it.principal)
}

/// Fails if the node knows that the creator's certificate or JWT was withdrawn. Expiry and new keys do not count: they are routine,
/// and the node cannot see that the creator has renewed its credentials.
pub(super) fn check_credentials(schedule: &Schedule, node: &Authenticator) -> Result<(), Error> {
    let cause = match &schedule.creator {
        Some(it) if node.is_revoked(&it.certificates) => "a certificate that is now revoked",
        Some(it) if node.lacks_issuer_of(&it.principal) => {
            "a JWT whose issuer is no longer trusted"
        }
        _ => return Ok(()),
    };
    let principal = name(schedule).to_owned();
    Err(ScheduleError::CreatorRevoked { principal, cause }.into())
}

/// Fails unless the creator could produce the job now.
pub(super) fn check_rights(schedule: &Schedule, access: &Access, now_ms: i64) -> Result<(), Error> {
    let creator = schedule.creator.as_ref();
    let creator = creator.and_then(|it| Identity::parse(&it.principal, &it.groups));
    let creator = creator.unwrap_or_else(Identity::anonymous);
    let may =
        |it: &Identity| access.allows(it, Operation::Produce, Resource::Topic(&schedule.topic));
    // Any valid token of that name counts, with its own groups, so that a rotation stops no schedule.
    let is_allowed = match access.token_identities(creator.principal.as_str(), now_ms) {
        Some(mut own) => own.any(|it| may(it)),
        None => may(&creator),
    };
    if !is_allowed {
        return Err(ScheduleError::CreatorDenied(creator.principal).into());
    }
    Ok(())
}

/// Removes the fields that a caller who may describe the topic may not see.
pub(super) fn redact(mut schedule: Schedule, caller: &Authorizer) -> Schedule {
    let may = |operation| caller.allows(operation, Resource::Topic(&schedule.topic));
    let is_own = caller
        .principal()
        .is_some_and(|it| it.as_str() == name(&schedule));
    if !is_own && !may(Operation::Consume) && !may(Operation::Manage) {
        schedule.config.get_or_insert_default().record = None;
        schedule.creator = None;
        if !schedule.failure.is_empty() {
            crate::proof::HIDDEN_NAME.clone_into(&mut schedule.failure);
        }
    }
    if let Some(creator) = &mut schedule.creator
        && !caller.allows(Operation::Backup, Resource::Cluster)
    {
        creator.groups.clear();
        creator.certificates.clear();
    }
    schedule
}
