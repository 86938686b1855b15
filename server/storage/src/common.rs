//! What the writers of a node share.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use kelda_types::lock::Locked as _;
use tokio::sync::watch;

use super::backend::{self, Backend, Read};
use super::background::Budget;
use super::keys::{NOTES_KEY, Table};
use super::types::Hooks;
use super::{Error, rows};

pub(super) struct Common {
    pub(super) hooks: Hooks,
    pub(super) background: Budget,
    /// See [`Storage::damages`](super::Storage::damages).
    pub(super) damages: watch::Sender<u64>,
    /// For each writer, its transactions that are durable.
    commit_sequences: Box<[AtomicU64]>,
    /// Number of the notes that were taken last. Any writer may take them, so the number tells the newest.
    notes_taken: Mutex<u64>,
    /// The newest notes that there were at the start.
    pub(super) stored_notes: Vec<u8>,
}

impl Common {
    /// For writers on these files.
    pub(super) fn new(hooks: Hooks, backends: &[&Backend]) -> Arc<Self> {
        let notes = backends.iter().filter_map(|backend| stored_notes(backend));
        let (number, stored_notes) = notes.max().unwrap_or_default();
        Arc::new(Self {
            hooks,
            background: Budget::default(),
            damages: watch::Sender::default(),
            commit_sequences: backends
                .iter()
                .map(|it| it.commit_sequence().into())
                .collect(),
            notes_taken: Mutex::new(number),
            stored_notes,
        })
    }

    fn commit_sequences(&self) -> impl Iterator<Item = u64> {
        self.commit_sequences
            .iter()
            .map(|commit_sequence| commit_sequence.load(Ordering::Acquire))
    }

    /// Transactions that are durable, of all writers and all processes that ever wrote here.
    pub(super) fn commit_sequence(&self) -> u64 {
        self.commit_sequences().sum()
    }

    pub(super) fn set_commit_sequence(&self, writer: usize, commit_sequence: u64) {
        self.commit_sequences[writer].fetch_max(commit_sequence, Ordering::AcqRel);
    }

    /// Encodes the row with the commit sequence numbers of all writers. A single writer needs no such row.
    pub(super) fn commit_sequences_row(&self) -> Option<Vec<u8>> {
        (self.commit_sequences.len() > 1)
            .then(|| self.commit_sequences().flat_map(u64::to_be_bytes).collect())
    }

    /// The body of the row of the notes, if there are new ones.
    pub(super) fn take_notes(&self) -> Option<Vec<u8>> {
        let mut taken = self.notes_taken.locked();
        let notes = (self.hooks.notes)()?;
        *taken += 1;
        Some([&taken.to_be_bytes()[..], &notes].concat())
    }
}

/// The verified body of a row of [`Table::Format`].
pub(super) fn format_row(view: &dyn Read, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
    let row = backend::get(view, Table::Format, key)?;
    let body = |row: Vec<u8>| rows::unseal(Table::Format, key, &row).map(<[u8]>::to_vec);
    row.map(|row| body(row).ok_or_else(|| Error::damaged("a row fails its checksum")))
        .transpose()
}

fn stored_notes(backend: &Backend) -> Option<(u64, Vec<u8>)> {
    let row = backend.read(|view| format_row(view, NOTES_KEY));
    let row = row.unwrap_or_else(|_| {
        tracing::warn!(
            "the stored notes about other nodes are damaged: this node collects them again"
        );
        None
    })?;
    let (number, notes) = row.split_first_chunk()?;
    Some((u64::from_be_bytes(*number), notes.to_vec()))
}
