//! The data directory that is read.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use kelda_proto::internal::v1::{
    CatalogNode, CatalogPartition, CatalogState, CatalogTopic, MachineKind,
};
use kelda_storage::{
    Finding, Marker, OpenError, Writers, read_marker,
    salvage::{Log, Remains},
};
use kelda_types::RaftGroupId;

use crate::{Error, FileReport, Records, Tier, catalog};

const MARKER_FILE: &str = "kelda.marker";
const LABEL_FILE: &str = "kelda.writer";
const LABEL_MIRROR_FILE: &str = "kelda.mirror.writer";

/// The data of a stopped node. No node can start on them while this is open.
pub struct Source {
    pub(crate) remains: Remains,
    /// The data directories; at least one.
    pub(crate) dirs: Vec<PathBuf>,
    pub(crate) catalog: CatalogState,
    pub(crate) tier: Tier,
    is_catalog_whole: bool,
    pub(crate) node_name: String,
    pub(crate) node_id: Option<u64>,
    /// Of the marker and the labels, which storage does not need for reading.
    problems: Vec<(PathBuf, &'static str)>,
    /// Their damage that a mirror makes up for.
    repairable: Vec<Finding>,
}

impl Source {
    /// Opens a node's directories, and reads its catalog. `node_name` counts only if the files have lost the name.
    ///
    /// # Errors
    /// If a node runs there, or none ever did.
    pub fn open(dir: &Path, writers: &Writers, node_name: &str) -> Result<Self, Error> {
        // The first disk may be the one that is lost.
        let second = writers.more_dirs.first().map(|it| it.join("writer-1"));
        if lacks_data(dir) && second.is_none_or(|it| lacks_data(&it)) {
            return Err(Error::NoData(dir.to_owned()));
        }
        let remains = Remains::open(dir, writers).map_err(|error| match error {
            OpenError::OlderFormat { found: 2, .. } => Error::NeedsUpgrade(dir.to_owned()),
            error => error.into(),
        })?;
        let (catalog, is_catalog_whole) = catalog::recover(&remains)?;
        let marker = read_marker(dir);
        // The marker of an earlier release has no checksum, and any marker may be from another directory.
        let marker_problem = match &marker {
            Ok(Some(it)) if contradicts(it, &catalog) => Some("contradicts the catalog"),
            Ok(Some(_)) => None,
            Ok(None) => Some("is missing"),
            Err(_) => Some("is damaged, or cannot be read"),
        };
        let marker_problem = marker_problem.map(|it| (dir.join(MARKER_FILE), it));
        let marker = marker.ok().flatten();
        let node = match (&catalog.nodes[..], &marker) {
            ([only], _) if is_catalog_whole || marker.is_none() => Some(only),
            (nodes, Some(marker)) => nodes.iter().find(|it| is_named_by(marker, it)),
            (_, None) => None,
        };
        let name = node
            .map(|it| it.name.clone())
            .or(marker.map(|it| it.node_name));
        Ok(Self {
            remains,
            dirs: [&[dir.to_owned()], &writers.more_dirs[..]].concat(),
            node_name: name.unwrap_or_else(|| node_name.to_owned()),
            node_id: node.map(|it| it.id),
            catalog,
            tier: Tier::default(),
            is_catalog_whole,
            repairable: writers.findings(dir),
            problems: marker_problem
                .into_iter()
                .chain(label_problem(dir, writers))
                .collect(),
        })
    }

    /// Reads the older records of tiered topics from this tier.
    #[must_use]
    pub fn with_tier(self, tier: Tier) -> Self {
        Self { tier, ..self }
    }

    pub(crate) fn require_tier(&self) -> Result<(), Error> {
        let catalog = &self.catalog;
        self.tier.require(catalog.tier.as_ref(), &catalog.topics)
    }

    /// The topics of records, by name.
    pub fn topics(&self) -> impl Iterator<Item = &CatalogTopic> {
        self.catalog
            .topics
            .iter()
            .filter(|it| it.machine() != MachineKind::Table)
    }

    /// Whether [`Source::topics`] certainly has all topics.
    pub fn is_catalog_whole(&self) -> bool {
        self.is_catalog_whole
    }

    /// Reads a partition; `None` if only other nodes have it.
    pub fn records(&self, topic: &CatalogTopic, number: u32) -> Result<Option<Records<'_>>, Error> {
        let Some(partition) = topic.partitions.get(number as usize) else {
            return Ok(None);
        };
        let folder = self.tier.folder(self.catalog.tier.as_ref(), topic, number);
        let log = self.log(partition)?;
        log.map(|it| Records::new(it, folder)).transpose()
    }

    pub(crate) fn log(&self, partition: &CatalogPartition) -> Result<Option<Log<'_>>, Error> {
        let log = self.remains.log(RaftGroupId(partition.group))?;
        let is_assigned = self
            .node_id
            .is_some_and(|id| partition.replicas.contains(&id));
        let is_known = is_assigned || !log.has_metadata || log.state.last.is_some();
        // After lost commits, only the volumes may show a replica.
        let exists = is_known || log.entry_from(kelda_types::LogIndex(0))?.is_some();
        Ok(exists.then_some(log))
    }

    pub(crate) fn has_other_replicas(&self, partition: &CatalogPartition) -> bool {
        partition
            .replicas
            .iter()
            .any(|it| Some(*it) != self.node_id)
    }

    pub(crate) fn damaged_files(&self) -> Vec<FileReport> {
        let findings = self.remains.findings().into_iter();
        let findings = findings.chain(self.repairable.iter().cloned());
        let files = findings.map(|it| (it.path, it.problem.to_string()));
        let others = self
            .problems
            .iter()
            .map(|(path, it)| (path.clone(), it.to_string()));
        let files = files.chain(others).map(|(path, problem)| FileReport {
            path: path.display().to_string(),
            problem,
        });
        files.collect()
    }
}

fn lacks_data(dir: &Path) -> bool {
    let is_data = |path: PathBuf| {
        path.extension()
            .is_some_and(|it| it == "redb" || it == "wal")
    };
    match fs::read_dir(dir) {
        Ok(files) => !files.flatten().map(|file| file.path()).any(is_data),
        // Storage explains other errors.
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

/// The first label for which a node would refuse to start.
fn label_problem(dir: &Path, writers: &Writers) -> Option<(PathBuf, &'static str)> {
    let first = dir.join(LABEL_FILE);
    match writers.check(dir) {
        _ if !first.exists() && !dir.join(LABEL_MIRROR_FILE).exists() => {
            Some((first, "is missing"))
        }
        Err(OpenError::WriterMissing { path }) => Some((path.join(LABEL_FILE), "is missing")),
        Err(OpenError::Corrupt { path, .. } | OpenError::Io { path, .. }) => path
            .ends_with(LABEL_FILE)
            .then_some((path, "is damaged, or cannot be read")),
        Err(OpenError::ForeignWriter { path } | OpenError::WriterCount { path, .. }) => Some((
            path.join(LABEL_FILE),
            "does not fit the other directories, or --storage-writers",
        )),
        _ => None,
    }
}

fn is_named_by(marker: &Marker, node: &CatalogNode) -> bool {
    node.id == marker.node_id.0 && node.name == marker.node_name
}

fn contradicts(marker: &Marker, catalog: &CatalogState) -> bool {
    let is_known = catalog.nodes.iter().any(|it| is_named_by(marker, it));
    // A removed node is not in the catalog, and a new one may not have it yet.
    let must_be_known = marker.retired.is_none() && !catalog.nodes.is_empty();
    must_be_known && (!is_known || marker.cluster_id != catalog.cluster_id)
}
