//! The verbs about tokens and grants. The catalog stores both, and `machine::access` has their rules.
//!
//! `admin.rs` changes them, `lists.rs` and `explain.rs` read them, and `follow.rs` hands them to the layer that judges calls.

mod admin;
mod explain;
pub(super) mod follow;
mod lists;

use std::sync::Arc;

use kelda_admission::auth::{Authorizer, Mode};
use kelda_consensus::{CatalogGroup, Groups};
use kelda_machine::access::Access;
use kelda_types::access::{Invalid, Principal};

use super::{Error, readiness::Readiness};

/// Manages the tokens and grants of the cluster.
pub struct AccessAdmin {
    catalog: CatalogGroup,
    raft_groups: Groups,
    readiness: Arc<Readiness>,
    oidc_issuers: Vec<String>,
}

impl AccessAdmin {
    pub(super) fn new(
        catalog: CatalogGroup,
        raft_groups: Groups,
        readiness: Arc<Readiness>,
        oidc_issuers: Vec<String>,
    ) -> Self {
        Self {
            catalog,
            raft_groups,
            readiness,
            oidc_issuers,
        }
    }

    /// Refuses a call at a node with `--auth off`, where anybody can get any proof.
    pub fn check_enabled(&self, caller: &Authorizer) -> Result<(), Error> {
        if caller.mode() != Mode::Off {
            return Ok(());
        }
        let stored = self.current().version() > 0;
        Err(Error::AuthDisabled { stored })
    }

    fn current(&self) -> Access {
        self.catalog.view().access().clone()
    }

    fn parse_principal(&self, field: &str, name: &str) -> Result<Principal, Error> {
        Principal::parse_with_issuers(name, &self.oidc_issuers).map_err(invalid(field))
    }
}

fn invalid(field: &str) -> impl Fn(Invalid) -> Error {
    move |rule| Error::invalid(field, format!("is not valid: {rule}"))
}
