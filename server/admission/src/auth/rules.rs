//! How the layer treats each method and page. The rules of the contract come from `proto/methods/table.rs`.

use kelda_proto::methods::{Rpc as _, rpc};

/// How the layer treats a method or a page. Every rule but the first needs credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// Nobody is refused.
    Public,
    /// A stream, or a call that is safe to repeat. It ends when its right does.
    Revocable,
    /// As `Revocable`, after a catch-up with the catalog: a missing grant would change its answer, and cause no refusal.
    Filtered,
    /// Runs to its end once it is allowed, because clients take a refusal to mean that nothing was written.
    Write,
    /// As `Filtered`, and goes into the audit log.
    AuditedRead,
    /// As `Write`, and goes into the audit log.
    AuditedWrite,
    /// As `AuditedWrite`, for a call that applications make for single records or batches, at any rate. It is never held back.
    AuditedRecordWrite,
    /// The path has no rule, and reaches no handler.
    Unknown,
}

/// Enforced with `--auth report` too.
pub(super) const AUTH_SERVICE: &str = "/kelda.v1.AuthService/";

macro_rules! rules {
    ($($service:ident $limit:tt {$(
        $method:ident: $kind:ident $handler:ident, $rule:ident, $permission:tt $(bounds $bounds:tt)? $(audit $fields:tt)?;
    )+})+) => {
        const CONTRACT: &[(&str, Rule)] = &[$($((rpc::$method::PATH, Rule::$rule),)+)+];
        $($(const _: () = assert!(
            Rule::$rule.is_audited() != stringify!($($fields)?).is_empty(),
            concat!(stringify!($method), " must have `audit` if its rule is audited, and only then"),
        );)+)+
    };
}
kelda_proto::client_methods!(rules);

/// Whether a method or a page has a rule. Without one, a node with authentication does not serve it.
pub fn has_rule(path: &str) -> bool {
    Rule::of_method(path) != Rule::Unknown || Rule::of_page(path) != Rule::Unknown
}

impl Rule {
    pub(crate) fn of_method(path: &str) -> Self {
        if let Some((_, rule)) = CONTRACT.iter().find(|it| it.0 == path) {
            return *rule;
        }
        match path.rsplit_once('/').unwrap_or_default() {
            ("/grpc.health.v1.Health", "Check" | "Watch" | "List") => Self::Public,
            (
                "/grpc.reflection.v1.ServerReflection"
                | "/grpc.reflection.v1alpha.ServerReflection",
                "ServerReflectionInfo",
            ) => Self::Revocable,
            _ => Self::Unknown,
        }
    }

    pub(super) fn of_page(path: &str) -> Self {
        match path {
            "/health" | "/health/live" | "/health/ready" => Self::Public,
            "/metrics" | "/cluster/status" | "/admin/assignment-plan" => Self::Revocable,
            "/debug/pprof/profile" | "/debug/pprof/heap" => Self::AuditedRead,
            _ => Self::Unknown,
        }
    }

    pub(super) fn is_revocable(self) -> bool {
        matches!(self, Self::Revocable | Self::Filtered | Self::AuditedRead)
    }

    pub(super) const fn is_audited(self) -> bool {
        matches!(
            self,
            Self::AuditedRead | Self::AuditedWrite | Self::AuditedRecordWrite
        )
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use prost_types::FileDescriptorSet;

    use super::*;

    #[test]
    fn every_method_of_the_contract_needs_credentials_and_every_stream_is_revocable() {
        let files = FileDescriptorSet::decode(kelda_proto::DESCRIPTORS)
            .unwrap()
            .file;
        let files = files.iter().filter(|it| it.package() == "kelda.v1");
        for service in files.flat_map(|it| &it.service) {
            for method in &service.method {
                let path = format!("/kelda.v1.{}/{}", service.name(), method.name());
                let rule = Rule::of_method(&path);
                assert!(!matches!(rule, Rule::Public | Rule::Unknown), "{path}");
                assert!(rule.is_revocable() || !method.server_streaming(), "{path}");
            }
        }
    }

    #[test]
    fn only_whole_paths_have_rules() {
        for path in [
            "",
            "/health/",
            "/health/../metrics",
            "/grpc.health.v1.Health/x/Check",
            "/kelda.v1.TopicService/Produce",
        ] {
            assert!(!has_rule(path), "{path}");
        }
    }
}
