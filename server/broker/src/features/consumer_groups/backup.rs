//! The gateway's side of an export and an import.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use kelda_machine::{
    Invalid,
    catalog::Catalog,
    consumer_group::{Export, imported_letters, imported_topic},
    protocol::FOURTH,
};
use kelda_proto::{
    internal::v1::GroupImport,
    v1::{ExportGroupRequest, GroupExport, ImportGroupRequest, ImportGroupResponse},
};
use kelda_types::{
    PartitionNumber, TopicId,
    access::{Operation, Resource},
};
use tokio::time::timeout;

use super::ConsumerGroupCaller;
use crate::{Cost, Error, Proof, Throttled, blocking::run_blocking, may, timing::ROUTE_TIMEOUT};

/// Exports of a node at a time. Each keeps the rows of its consumer group until its client has read them.
pub(super) const EXPORTS_MAX: usize = 4;

impl ConsumerGroupCaller<may::DescribeGroup> {
    /// The pages of the consumer group in a cut; with 0, as it is now.
    pub async fn export(
        &self,
        _: &Proof<may::Backup>,
        cut_id: u64,
    ) -> Result<BoxStream<'static, Result<GroupExport, Error>>, Error> {
        self.gateway.check_upgraded()?;
        // Without a topic, it counts only as a request.
        self.throttle
            .pace_read("", Cost::FirstRead, &Throttled::default())
            .await;
        let Ok(Ok(permit)) = timeout(
            ROUTE_TIMEOUT,
            Arc::clone(&self.gateway.exports).acquire_owned(),
        )
        .await
        else {
            return Err(Error::Overloaded {
                limit: "exports of consumer groups",
            });
        };
        // An older coordinator would ignore the cut.
        if cut_id != 0 {
            self.gateway.lookup.require_protocol(FOURTH).await?;
        }
        let group = String::new();
        let stored = self.call(&ExportGroupRequest { group, cut_id }).await?;
        let (name, catalog) = (self.group().to_owned(), self.gateway.catalog.view());
        let failed = move |error: Invalid| Error::Internal {
            detail: format!("consumer group {name} cannot be exported: {error}"),
        };
        let export = run_blocking(move || {
            let rows = stored
                .rows
                .into_iter()
                .filter_map(|it| Some((it.key, it.value?)));
            Export::of(&stored.group, rows.collect(), &catalog)
        });
        let pages = export.await?.map_err(&failed)?.map(move |page| {
            let _held = &permit;
            page.map_err(&failed)
        });
        Ok(stream::iter(pages).boxed())
    }
}

impl ConsumerGroupCaller<may::ManageGroup> {
    /// Imports a page, up to the ends of the restored logs.
    pub async fn import(
        &self,
        mut request: ImportGroupRequest,
    ) -> Result<ImportGroupResponse, Error> {
        self.require_imported(&request).await?;
        // The queue would act with the grants of these principals.
        let authorizer = self.proof.authorizer();
        let is_admin = authorizer.allows(Operation::Admin, Resource::Cluster);
        if let Some(page) = request.page.as_mut().filter(|_| !is_admin) {
            page.consumers.clear();
        }
        let original = &request.renamed_from;
        if !original.is_empty() && !self.proof.visibility().has_topic(original) {
            // The coordinator's answer would tell whether the original exists. That matters only if the consumer group reads it.
            self.require_on_all_topics(Operation::Describe).await?;
            rename(&mut request);
        }
        let gateway = &self.gateway;
        gateway.check_upgraded()?;
        // It is not compiled, since the schemas may be restored later.
        if let Some(page) = &request.page {
            self.reader.admit_filter(&page.filter).await?;
        }
        // A topic that this node has not heard of would be left out in silence.
        gateway.lookup.catch_up_soon().await?;
        let mut logs = Vec::new();
        for ((name, id), numbers) in restored_partitions(&request, &gateway.catalog.view()) {
            let handle = gateway.lookup.find(&name, Some(id)).await?;
            logs.extend(
                gateway
                    .topics
                    .restored_logs(&handle, Vec::from_iter(numbers))
                    .await?,
            );
        }
        let import = GroupImport {
            request: Some(request),
            logs,
        };
        // An administrator's page names those that have chosen its topics.
        let chooser = self.consumer().filter(|_| !is_admin);
        self.call_once(&import, Duration::ZERO, chooser.as_ref())
            .await
    }
}

/// Lets a page name the restored topic, as if it had always had that name.
fn rename(request: &mut ImportGroupRequest) {
    let from = std::mem::take(&mut request.renamed_from);
    let to = std::mem::take(&mut request.renamed_to);
    let Some(page) = &mut request.page else {
        return;
    };
    let listed = page.topics.iter_mut().flat_map(|it| &mut it.names);
    let names = listed.chain(page.partitions.iter_mut().map(|it| &mut it.topic));
    for name in names.filter(|it| **it == from) {
        name.clone_from(&to);
    }
}

/// The partitions that a page refers to, by their restored topic.
fn restored_partitions(
    request: &ImportGroupRequest,
    catalog: &Catalog,
) -> BTreeMap<(String, TopicId), BTreeSet<PartitionNumber>> {
    let partitions = request.page.iter().flat_map(|page| &page.partitions);
    let read =
        partitions.filter_map(|it| Some((imported_topic(request, it, catalog)?, it.partition)));
    let letters = imported_letters(request, catalog).map(|topic| (topic, 0));
    let mut by_topic = BTreeMap::<_, BTreeSet<_>>::new();
    for (topic, number) in read.chain(letters) {
        let number = Some(PartitionNumber(number)).filter(|it| topic.partition(*it).is_some());
        by_topic
            .entry((topic.name.clone(), topic.id))
            .or_default()
            .extend(number);
    }
    by_topic
}
