//! The broker's budgets of memory that have no setting of their own. The node sizes them from `--memory`.

/// See the module. The defaults are those of a node with plenty of memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budgets {
    /// Batches that are decompressed at a time. Each takes memory for a record and the window of its decoder: usually less than
    /// 3 MiB, at most as much as a whole batch.
    pub decompressions: usize,
    /// Most slices of filtered reads at a time. Each may decompress a whole batch.
    pub scans: usize,
    /// Decompressed records for filters and members.
    pub page_cache_bytes: usize,
    /// Compiled schemas, about.
    pub schema_cache_bytes: usize,
    /// Segments that are uploaded at a time, unless two segments are larger.
    pub upload_bytes: usize,
}

impl Default for Budgets {
    fn default() -> Self {
        Self {
            // However much one client has to decompress, permits remain for others. With fewer, others wait behind its turns.
            decompressions: kelda_admission::TURNS_MAX + 2,
            scans: 4,
            // Two of the largest batches.
            page_cache_bytes: 36 << 20,
            schema_cache_bytes: 128 << 20,
            upload_bytes: 128 << 20,
        }
    }
}
