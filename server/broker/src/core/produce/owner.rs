//! The owner of a producer session or an idempotency key.

use kelda_admission::auth::Mode;
use kelda_machine::protocol::SECOND;
use kelda_types::access::Principal;

use sha2::{Digest as _, Sha256};

use super::Producer;
use crate::{Proof, may};

impl Producer {
    /// The caller as `SessionStamp.owner`. Only a node that enforces grants names one: in report mode, a producer goes on with
    /// its session when it gets credentials.
    pub(super) fn session_owner(&self, proof: &Proof<may::Produce>) -> u64 {
        if proof.authorizer().mode() != Mode::Enforce || self.lookup.catalog().protocol() < SECOND {
            return 0;
        }
        let hash = Sha256::digest(
            proof
                .principal()
                .map_or(Principal::ANONYMOUS, Principal::as_str),
        );
        u64::from_be_bytes(*hash.first_chunk().expect("a hash has 32 bytes"))
    }
}
