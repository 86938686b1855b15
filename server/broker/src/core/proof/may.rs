//! The permissions that a [`Proof`](super::Proof) can stand for, as types.

use kelda_types::access::{Operation, Resource};

/// A permission on the cluster.
pub trait OnCluster {
    /// The operation that a grant must allow.
    const OPERATION: Operation;
}

/// A permission on a topic or a consumer group.
pub trait OnName: Clone + Send + Sync + 'static {
    /// The operation that a grant must allow.
    const OPERATION: Operation;

    /// The resource of this name.
    fn resource(name: &str) -> Resource<'_>;
}

/// A permission on a consumer group.
pub trait OnGroup: OnName {}

/// A permission that allows to create a consumer group.
pub trait Creating: OnGroup {}

macro_rules! permission {
    ($name:ident: $operation:ident on Cluster) => {
        #[doc = concat!("[`Operation::", stringify!($operation), "`] on the cluster.")]
        #[derive(Clone)]
        pub enum $name {}

        impl OnCluster for $name {
            const OPERATION: Operation = Operation::$operation;
        }
    };
    ($name:ident: $operation:ident on $kind:ident) => {
        #[doc = concat!("[`Operation::", stringify!($operation), "`] on a [`Resource::", stringify!($kind), "`].")]
        #[derive(Clone)]
        pub enum $name {}

        impl OnName for $name {
            const OPERATION: Operation = Operation::$operation;

            fn resource(name: &str) -> Resource<'_> {
                Resource::$kind(name)
            }
        }
    };
}

permission!(Describe: Describe on Topic);
permission!(Produce: Produce on Topic);
permission!(Consume: Consume on Topic);
permission!(Create: Create on Topic);
permission!(Manage: Manage on Topic);
permission!(DescribeGroup: Describe on ConsumerGroup);
permission!(ConsumeGroup: Consume on ConsumerGroup);
permission!(ManageGroup: Manage on ConsumerGroup);
permission!(DescribeCluster: Describe on Cluster);
permission!(ManageCluster: Manage on Cluster);
permission!(Backup: Backup on Cluster);
permission!(Admin: Admin on Cluster);

impl OnGroup for DescribeGroup {}
impl OnGroup for ConsumeGroup {}
impl OnGroup for ManageGroup {}
impl Creating for ConsumeGroup {}
impl Creating for ManageGroup {}
