//! What a directory needs beyond the calls of `object_store`.

use std::{
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::DirBuilderExt as _,
    path::Path,
};

use crate::format::names;

/// Creates it durably. Only its owner may read it, since it will have all records.
pub(super) fn create(root: &Path) -> io::Result<()> {
    let root = std::path::absolute(root)?;
    let missing = root.ancestors().take_while(|it| !it.exists()).count();
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&root)?;
    let mut parents = root.ancestors().skip(1).take(missing);
    parents.try_for_each(|parent| File::open(parent)?.sync_all())
}

/// Removes the empty folders below `folder`, and the files `NAME#1` that killed writes have left and listings hide.
pub(super) fn sweep(root: &Path, folder: &str) -> io::Result<()> {
    let entries = match fs::read_dir(root.join(folder)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let name = format!("{folder}/{}", entry.file_name().display());
        if entry.file_type()?.is_dir() {
            sweep(root, &name)?;
            if fs::read_dir(entry.path())?.next().is_none() {
                fs::remove_dir(entry.path())?;
            }
        } else if let Some((object, _)) = name.rsplit_once('#')
            && (names::is_data(object) || names::parse_manifest(object).is_some())
        {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
