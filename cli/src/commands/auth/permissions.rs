//! The options that name permissions. `Permission::command_for` writes the same ones.

use std::collections::BTreeSet;

use clap::Args;
use kelda_server::types::access::{AUDIT_TOPIC, Operation, Permission, Resource};

use crate::failure::{Exit, Failure};

const HEADING: &str = "Permissions";

#[derive(Debug, Args)]
pub(super) struct PermissionOptions {
    /// Append to a topic; in all these options, 'orders.*' is a prefix and '*' is everything
    #[arg(long, value_name = "TOPIC", help_heading = HEADING)]
    produce: Vec<String>,
    /// Read a topic
    #[arg(long, value_name = "TOPIC", help_heading = HEADING)]
    consume: Vec<String>,
    /// Be a member of a consumer group; its topics need --consume
    #[arg(long, value_name = "GROUP", help_heading = HEADING)]
    group: Vec<String>,
    /// Create a topic
    #[arg(long, value_name = "TOPIC", help_heading = HEADING)]
    create: Vec<String>,
    /// Create, alter, trim and delete a topic
    #[arg(long, value_name = "TOPIC", help_heading = HEADING)]
    manage: Vec<String>,
    /// See a topic, but not its records
    #[arg(long, value_name = "TOPIC", help_heading = HEADING)]
    describe: Vec<String>,
    /// Create, alter, reset and delete a consumer group
    #[arg(long, value_name = "GROUP", help_heading = HEADING)]
    manage_group: Vec<String>,
    /// See a consumer group
    #[arg(long, value_name = "GROUP", help_heading = HEADING)]
    describe_group: Vec<String>,
    /// An operation on the cluster
    #[arg(long, value_name = "OPERATION", help_heading = HEADING)]
    #[arg(value_parser = ["describe", "manage", "audit", "backup", "admin"])]
    cluster: Vec<String>,
    /// See the cluster, all topics and all consumer groups, but no records
    #[arg(long, help_heading = HEADING)]
    monitor: bool,
    /// Do everything, and change tokens and grants
    #[arg(long, help_heading = HEADING)]
    admin: bool,
}

impl PermissionOptions {
    /// The permissions that were named, each once.
    pub(super) fn all(&self) -> Result<BTreeSet<Permission>, Failure> {
        let mut all = BTreeSet::new();
        for (flag, operation, patterns) in [
            ("produce", Operation::Produce, &self.produce),
            ("consume", Operation::Consume, &self.consume),
            ("create", Operation::Create, &self.create),
            ("manage", Operation::Manage, &self.manage),
            ("describe", Operation::Describe, &self.describe),
            ("group", Operation::Consume, &self.group),
            ("manage-group", Operation::Manage, &self.manage_group),
            ("describe-group", Operation::Describe, &self.describe_group),
        ] {
            for pattern in patterns {
                let named = named(flag, operation, pattern);
                let invalid =
                    |cause| Failure::usage(format!("invalid --{flag} '{pattern}': {cause}"));
                all.insert(named.map_err(invalid)?);
            }
        }
        let is_named = |it: &Operation| self.cluster.iter().any(|name| name == it.name());
        let on_cluster = Operation::ALL.into_iter().filter(is_named);
        let on_cluster = on_cluster.chain(self.admin.then_some(Operation::Admin));
        all.extend(on_cluster.map(|it| Permission::new(it, Resource::Cluster)));
        if self.monitor {
            all.extend(monitor());
        }
        Ok(all)
    }

    /// The same, for a command that needs at least one.
    pub(super) fn some(&self) -> Result<BTreeSet<Permission>, Failure> {
        let message = "name a permission, such as --produce TOPIC: --help lists them";
        let some = Some(self.all()?).filter(|it| !it.is_empty());
        some.ok_or_else(|| Failure::new(Exit::Usage, message))
    }
}

/// The permissions of `--monitor`.
pub(crate) fn monitor() -> [Permission; 4] {
    let seen = [
        Resource::Cluster,
        Resource::Topic(AUDIT_TOPIC),
        Resource::TopicPrefix(""),
        Resource::ConsumerGroupPrefix(""),
    ];
    seen.map(|it| Permission::new(Operation::Describe, it))
}

/// The permission that a flag of this name gives.
pub(crate) fn named(flag: &str, operation: Operation, pattern: &str) -> Result<Permission, String> {
    let resource = match (flag.ends_with("group"), pattern.strip_suffix('*')) {
        (false, None) => Resource::Topic(pattern),
        (false, Some(prefix)) => Resource::TopicPrefix(prefix),
        (true, None) => Resource::ConsumerGroup(pattern),
        (true, Some(prefix)) => Resource::ConsumerGroupPrefix(prefix),
    };
    let permission = Permission::new(operation, resource);
    let explain = |rule| format!("{rule}; one * at its end makes a prefix");
    permission.check().map_err(explain)?;
    Ok(permission)
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;
    use kelda_server::types::access::{Principal, Scope};

    use super::*;

    #[test]
    fn the_command_in_a_refusal_grants_exactly_the_missing_permission() {
        let command = PermissionOptions::augment_args(clap::Command::new("grant"));
        for scope in Scope::ALL {
            for (operation, name) in Operation::ALL
                .into_iter()
                .flat_map(|it| ["", "a.b", "-a"].map(|name| (it, name.into())))
            {
                let permission = Permission {
                    scope,
                    name,
                    operation,
                };
                if permission.check().is_ok() {
                    let line = permission
                        .command_for(&Principal::anonymous())
                        .replace('\'', "");
                    let matches = command
                        .clone()
                        .try_get_matches_from(line.split(' ').skip(3));
                    let options = PermissionOptions::from_arg_matches(&matches.unwrap()).unwrap();
                    assert_eq!(options.all(), Ok([permission].into()), "{line}");
                }
            }
        }
    }
}
