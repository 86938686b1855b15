//! Proofs of permission (ADR 0043). A verb for clients takes a [`Proof`], or a [`Visibility`] if it only lists. A handler gets
//! both only from the [`Authorizer`] of its call, so a forgotten check does not compile.

pub mod may;
mod visibility;

use std::{marker::PhantomData, sync::Arc};

use kelda_admission::auth::Authorizer;
use kelda_types::access::{Operation, Principal, Resource};

use may::{OnCluster, OnName};

use super::Error;

pub(super) use visibility::HIDDEN_NAME;
pub use visibility::Visibility;

/// Proves that a caller has the permission `P`, on one name or on the cluster.
///
/// ```
/// # use {kelda_admission::auth::Authorizer, kelda_broker::*};
/// async fn delete(topics: &TopicAdmin, caller: &Authorizer) -> Result<(), Error> {
///     let proof = Proof::<may::Manage>::for_name(caller, "orders").await?;
///     topics.delete_topic(&proof, None).await
/// }
/// ```
///
/// The proof of another permission does not fit:
///
/// ```compile_fail,E0308
/// # use {kelda_admission::auth::Authorizer, kelda_broker::*};
/// async fn delete(topics: &TopicAdmin, caller: &Authorizer) -> Result<(), Error> {
///     let proof = Proof::<may::Produce>::for_name(caller, "orders").await?;
///     topics.delete_topic(&proof, None).await
/// }
/// ```
///
/// Only the broker can make one without a check:
///
/// ```compile_fail,E0624
/// # use kelda_broker::*;
/// async fn delete(topics: &TopicAdmin) -> Result<(), Error> {
///     topics.delete_topic(&Proof::own("orders"), None).await
/// }
/// ```
#[derive(Clone)]
pub struct Proof<P> {
    authorizer: Authorizer,
    /// Empty for the cluster.
    name: Arc<str>,
    permission: PhantomData<P>,
}

impl<P: OnCluster> Proof<P> {
    /// Checks the permission.
    pub async fn for_cluster(authorizer: &Authorizer) -> Result<Self, Error> {
        authorizer.require(P::OPERATION, Resource::Cluster).await?;
        Ok(Self::new(authorizer.clone(), ""))
    }
}

impl<P: OnName> Proof<P> {
    /// Checks the permission on a name, which need not exist or be valid.
    pub async fn for_name(authorizer: &Authorizer, name: &str) -> Result<Self, Error> {
        authorizer.require(P::OPERATION, P::resource(name)).await?;
        Ok(Self::new(authorizer.clone(), name))
    }

    /// For the broker's own work.
    pub(super) fn own(name: &str) -> Self {
        Self::new(Authorizer::unrestricted(), name)
    }

    /// The topic or consumer group that was checked.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Fails if a request names something other than what was checked.
    pub(super) fn check_covers(&self, name: &str) -> Result<(), Error> {
        if self.name() == name {
            return Ok(());
        }
        Err(Error::Internal {
            detail: "the permission was checked for another name".to_owned(),
        })
    }
}

impl<P> Proof<P> {
    fn new(authorizer: Authorizer, name: &str) -> Self {
        Self {
            authorizer,
            name: name.into(),
            permission: PhantomData,
        }
    }

    /// The caller's authorizer.
    pub fn authorizer(&self) -> &Authorizer {
        &self.authorizer
    }

    /// The caller. `None` if it is anonymous or the broker itself, and with `--auth off`.
    pub fn principal(&self) -> Option<&Principal> {
        self.authorizer.principal()
    }

    /// The things that the caller may see.
    pub fn visibility(&self) -> Visibility {
        Visibility::of(&self.authorizer)
    }

    /// Checks a further permission of the same caller.
    pub async fn and<Q: OnName>(&self, name: &str) -> Result<Proof<Q>, Error> {
        Proof::for_name(&self.authorizer, name).await
    }

    /// Checks a permission on a topic or prefix that the caller has not named. If the caller may not see it, only the audit log
    /// names it, and the refusal asks for all topics.
    pub(super) async fn require_unnamed(
        &self,
        operation: Operation,
        topics: Resource<'_>,
    ) -> Result<(), Error> {
        let Err(denied) = self.authorizer.require(operation, topics).await else {
            return Ok(());
        };
        if !self.authorizer.allows(Operation::Describe, topics) {
            let on_all = self
                .authorizer
                .require(operation, Resource::TopicPrefix(""));
            on_all
                .await
                .map_err(|it| Error::HiddenTopic(Box::new(it)))?;
        }
        Err(denied.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_covers_only_its_own_name() {
        let proof = Proof::<may::Produce>::own("orders");
        assert_eq!(proof.check_covers("orders"), Ok(()));
        for other in ["", "order", "orders2"] {
            assert!(proof.check_covers(other).is_err(), "{other}");
        }
    }
}
