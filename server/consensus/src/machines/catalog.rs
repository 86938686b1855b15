//! The catalog's machine. Each topic, token, grant and descriptor set is a row, so that a change writes no other.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use kelda_machine::{
    access::{GRANT_ROW, TOKEN_ROW},
    catalog::{Catalog, Change, DESCRIPTOR_SET_ROW, TopicRange},
    protocol::PROTOCOL,
};
use kelda_proto::internal::v1 as stored;
use kelda_storage::{Applied, RaftGroupState};
use kelda_types::LogIndex;
use prost::Message;
use tokio::sync::watch;

use super::{Home, Machine};
use crate::{
    Command, LogId, Reply, StoredMembership,
    encode::{AppliedState, Invalid, whole},
};

/// The catalog as of some applied entry.
pub type CatalogView = Arc<Catalog>;

/// The catalog's machine.
#[derive(Debug)]
pub(crate) struct CatalogMachine {
    catalog: Catalog,
    view: watch::Sender<CatalogView>,
}

impl CatalogMachine {
    pub(crate) fn new(catalog: Catalog) -> Self {
        let (view, _) = watch::channel(Arc::new(catalog.clone()));
        Self { catalog, view }
    }

    pub(crate) fn watch(&self) -> watch::Receiver<CatalogView> {
        self.view.subscribe()
    }

    fn without_rows(&self) -> Bytes {
        self.catalog.state_without_rows().encode_to_vec().into()
    }

    /// Writes the rows of the topics that have changed since `old`, and those of their descriptor sets.
    fn write_topics(&self, old: &Catalog, changed: &[&str], applied: &mut Applied) {
        let rows = &mut applied.state_rows;
        rows.extend(changed.iter().map(|name| self.row(name)));
        rows.extend(self.catalog.descriptor_set_rows(old, changed));
    }

    fn row(&self, name: &str) -> (Bytes, Option<Bytes>) {
        let topic = self.catalog.topic(name);
        let topic = topic.map(|topic| topic.state().encode_to_vec().into());
        (Bytes::copy_from_slice(name.as_bytes()), topic)
    }
}

impl Machine for CatalogMachine {
    fn restore(_: &Home, state: &RaftGroupState, applied: &AppliedState) -> Result<Self, Invalid> {
        if state.applied.is_none() {
            return Ok(Self::new(Catalog::default()));
        }
        let mut catalog: stored::CatalogState = whole(&applied.machine, "catalog")?;
        for (key, row) in &state.state_rows {
            match key.first() {
                Some(&TOKEN_ROW) => catalog.tokens.push(whole(row, "token")?),
                Some(&GRANT_ROW) => catalog.grants.push(whole(row, "grant")?),
                Some(&DESCRIPTOR_SET_ROW) => catalog.descriptor_sets.push(whole(row, "schema")?),
                _ => catalog.topics.push(whole(row, "topic")?),
            }
        }
        restore(catalog).map(Self::new)
    }

    fn apply(
        &mut self,
        _: LogIndex,
        command: &Command,
        applied: &mut Applied,
    ) -> Result<Reply, Invalid> {
        let command: stored::CatalogCommand = whole(&command.header, "command")?;
        let old = self.catalog.clone();
        let reply = self.catalog.apply(&command);
        if self.catalog.protocol() > PROTOCOL {
            return Err(Invalid::Newer("command"));
        }
        let changed = self.catalog.topics_changed_since(old.version());
        let changed: Vec<_> = changed.into_iter().flatten().collect();
        self.write_topics(&old, &changed, applied);
        if reply == Ok(Change::AccessChanged) {
            applied
                .state_rows
                .extend(self.catalog.access().changed_rows());
        }
        Ok(Reply::Catalog(reply))
    }

    fn state_to_save(&mut self) -> Option<Bytes> {
        Some(self.without_rows())
    }

    fn publish(&self) {
        let view = Arc::new(self.catalog.clone());
        self.view.send_if_modified(|old| {
            let changed = old.version() != view.version();
            *old = view;
            changed
        });
    }

    fn snapshot(
        &self,
        applied: Option<&LogId>,
        membership: &StoredMembership,
    ) -> (Option<LogId>, StoredMembership, Bytes) {
        let state = self.catalog.state().encode_to_vec().into();
        (applied.copied(), membership.clone(), state)
    }

    fn install(
        &mut self,
        _: Option<&LogId>,
        _: &StoredMembership,
        state: &Bytes,
        applied: &mut Applied,
    ) -> Result<Bytes, Invalid> {
        let old = std::mem::replace(&mut self.catalog, restore(whole(state, "catalog")?)?);
        let both = [&old, &self.catalog].into_iter();
        let topics = both.flat_map(|catalog| catalog.topics_from(TopicRange::default()));
        let names: BTreeSet<&str> = topics.map(|topic| topic.name.as_str()).collect();
        let differs = |name: &&str| old.topic(name) != self.catalog.topic(name);
        let changed: Vec<_> = names.into_iter().filter(differs).collect();
        self.write_topics(&old, &changed, applied);
        let rows = self.catalog.access().rows_since(old.access());
        applied.state_rows.extend(rows);
        Ok(self.without_rows())
    }
}

fn restore(state: stored::CatalogState) -> Result<Catalog, Invalid> {
    if state.protocol > PROTOCOL {
        return Err(Invalid::Newer("catalog"));
    }
    Catalog::restore(state).map_err(|_| Invalid::new("catalog"))
}
