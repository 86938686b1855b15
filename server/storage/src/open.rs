//! Opening: whose directory it is, one process at a time, and a database of a version we know.

use std::fs::{self, DirBuilder, File, Permissions, TryLockError};
use std::io::{self, Read as _};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::backend::{
    Backend, COMMIT_MARKER_FILE, Engine, METADATA_FILE, MIRROR_FILE, Start, WAL_FILE,
};
use super::directory::{Directory, Files, Memory};
use super::findings::{Finding, Findings};
use super::founder::{FOUNDER_FILE, FOUNDER_TEMPORARY};
use super::marker::{MARKER_FILE, MARKER_TEMPORARY, check_format, private, read_marker};
use super::reserve::{RESERVE_FILE, SPARE_FILE, disk_bytes, free_bytes};
use super::token::{TOKEN_FILE, TOKEN_TEMPORARY};
use super::types::{Config, Status};
use super::writers::{LABEL_FILE, LABEL_TEMPORARY};
use super::{Error, OpenError};

/// The metadata database until it is complete, so that a crash while it is made leaves nothing half-made behind.
const METADATA_TEMPORARY: &str = "kelda.redb.new";
/// Locked by the process that works here.
pub(super) const LOCK_FILE: &str = "kelda.lock";
/// What a data directory may hold before it is ours: file systems put the last one there.
const OWN_FILES: [&str; 17] = [
    WAL_FILE,
    SPARE_FILE,
    METADATA_FILE,
    METADATA_TEMPORARY,
    COMMIT_MARKER_FILE,
    LOCK_FILE,
    MARKER_FILE,
    MARKER_TEMPORARY,
    TOKEN_FILE,
    TOKEN_TEMPORARY,
    FOUNDER_FILE,
    FOUNDER_TEMPORARY,
    RESERVE_FILE,
    LABEL_FILE,
    LABEL_TEMPORARY,
    // The keys of JWT issuers, which may arrive before the first start has ended.
    "jwks",
    "lost+found",
];
/// Records are for nobody but the node.
const DIRECTORY_MODE: u32 = 0o700;
/// First bytes of every redb file.
pub(super) const MAGIC: &[u8] = b"redb\x1a\x0a\xa9\x0d\x0a";
/// The part of its disk that a volume takes at most: it may be dead, and is copied before its space is freed.
const DISK_PART: u64 = 64;
/// The same in memory, where redb doubles a file whenever it is full.
const MEMORY_VOLUME_BYTES_MAX: u64 = 12 << 20;

pub(super) struct Opened {
    pub(super) engine: Engine,
    pub(super) lock: Option<File>,
}

/// Files that are ready to be opened.
pub(super) struct Checked {
    pub(super) start: Start,
    lock: Option<File>,
}

impl Checked {
    pub(super) fn open(self) -> Result<Opened, OpenError> {
        for Finding { path, problem } in &self.start.findings.found {
            tracing::warn!(file = %path.display(), %problem, "this node starts although a storage file is not sound");
        }
        Ok(Opened {
            engine: self.start.finish()?,
            lock: self.lock,
        })
    }
}

/// Checks the storage of `config` without changing it, or creates it.
pub(super) fn check(config: &Config) -> Result<Checked, OpenError> {
    let Some(dir) = &config.data_dir else {
        let config = with_volumes_of(config, MEMORY_VOLUME_BYTES_MAX);
        return check_on(Arc::new(Memory::default()), &config);
    };
    let io = |source| OpenError::Io {
        path: dir.clone(),
        source,
    };
    make_dir(dir).map_err(io)?;
    let marker = read_marker(dir)?;
    if let Some(marker) = &marker {
        check_format(marker.format_version, &dir.join(MARKER_FILE))?;
    }
    let is_new = || Ok(marker.is_none() && !holds_data(dir).map_err(io)?);
    if is_new()? {
        if holds_foreign_files(dir).map_err(io)? {
            return Err(OpenError::ForeignDirectory { path: dir.clone() });
        }
        close_to_others(dir);
    }
    let lock = lock(dir)?;
    let config = fitted_to_disk(config, dir);
    let files = Arc::new(Files::new(dir).map_err(io)?);
    // Asked again, now that nobody else can make one.
    if is_new()? {
        create(dir, files.clone(), &config)?;
    } else if marker.is_none()
        && !dir.join(MIRROR_FILE).exists()
        && dir.join(METADATA_FILE).exists()
    {
        check_magic(&dir.join(METADATA_FILE))?;
    }
    Ok(Checked {
        start: Start::check(files, &config, Findings::new(&config))?,
        lock: Some(lock),
    })
}

/// Whether a storage was ever made here. The mirror and the label come after the metadata database.
fn holds_data(dir: &Path) -> io::Result<bool> {
    let exists = |name| dir.join(name).try_exists();
    Ok(exists(METADATA_FILE)? || exists(MIRROR_FILE)? || exists(LABEL_FILE)?)
}

pub(super) fn fitted_to_disk(config: &Config, dir: &Path) -> Config {
    // Some file systems say 0.
    let disk = disk_bytes(dir).ok().filter(|bytes| *bytes > 0);
    with_volumes_of(config, disk.unwrap_or(u64::MAX) / DISK_PART)
}

fn with_volumes_of(config: &Config, bytes_max: u64) -> Config {
    Config {
        volume_bytes: config.volume_bytes.min(bytes_max),
        ..config.clone()
    }
}

/// Opens the storage in these files, or creates it if there are none.
pub(super) fn open_on(directory: Arc<dyn Directory>, config: &Config) -> Result<Engine, OpenError> {
    Ok(check_on(directory, config)?.open()?.engine)
}

fn check_on(directory: Arc<dyn Directory>, config: &Config) -> Result<Checked, OpenError> {
    let is_missing = |name: &&str| {
        directory
            .size(name)
            .is_err_and(|it| it.kind() == io::ErrorKind::NotFound)
    };
    if [METADATA_FILE, MIRROR_FILE].iter().all(is_missing) {
        let made = Engine::create(directory.clone(), METADATA_FILE, config);
        made.map_err(|error| Findings::new(config).refusal(METADATA_FILE, error))?;
    }
    let start = Start::check(directory, config, Findings::new(config))?;
    Ok(Checked { start, lock: None })
}

/// Path of the database for messages.
pub(super) fn shown_path(config: &Config) -> PathBuf {
    match &config.data_dir {
        Some(dir) => dir.join(METADATA_FILE),
        None => PathBuf::from("memory"),
    }
}

/// What to say about a database that cannot be read.
pub(super) fn corrupt(path: &Path, error: &Error) -> OpenError {
    OpenError::Corrupt {
        path: path.to_owned(),
        detail: error.to_string(),
    }
}

/// Measures the space on the disk of the data directory.
pub(super) fn status(config: &Config, backend: &Backend) -> io::Result<Status> {
    let floor_bytes = config.free_floor_bytes;
    let Some(dir) = &config.data_dir else {
        return Ok(Status {
            used_bytes: 0,
            free_bytes: u64::MAX,
            reusable_bytes: 0,
            floor_bytes,
        });
    };
    let free_bytes = free_bytes(dir)?;
    let (used_bytes, reusable_bytes) = backend.used_and_dead_bytes();
    Ok(Status {
        used_bytes,
        reusable_bytes,
        free_bytes,
        floor_bytes,
    })
}

/// Makes the data directory so that it survives a power loss with what is in it.
fn make_dir(dir: &Path) -> io::Result<()> {
    if dir.try_exists()? {
        return Ok(());
    }
    let parent = match dir.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    make_dir(parent)?;
    DirBuilder::new().mode(DIRECTORY_MODE).create(dir)?;
    File::open(parent)?.sync_all()
}

/// Makes a directory that somebody else has made for the node, and that is new to it, its own.
fn close_to_others(dir: &Path) {
    if let Err(error) = fs::set_permissions(dir, Permissions::from_mode(DIRECTORY_MODE))
        && !is_shared_with_group(dir)
    {
        // The files are closed in any case.
        let directory = dir.display();
        tracing::warn!(%directory, %error, "cannot restrict access to the data directory: other users may see its file names");
    }
}

/// Kubernetes hands a volume over in this way with `fsGroup`: root stays its owner, and the operator can change nothing.
fn is_shared_with_group(dir: &Path) -> bool {
    const SETGID_AND_GROUP_ACCESS: u32 = 0o2070;
    let mode = fs::metadata(dir).map_or(0, |it| it.permissions().mode());
    mode & SETGID_AND_GROUP_ACCESS == SETGID_AND_GROUP_ACCESS
}

fn holds_foreign_files(dir: &Path) -> io::Result<bool> {
    for file in fs::read_dir(dir)? {
        let name = file?.file_name();
        if !OWN_FILES.iter().any(|own| name == *own) {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) fn lock(dir: &Path) -> Result<File, OpenError> {
    let path = dir.join(LOCK_FILE);
    let file = private().truncate(false).open(&path);
    let locked = file.and_then(|file| match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    });
    match locked {
        Ok(Some(file)) => Ok(file),
        Ok(None) => Err(OpenError::InUse {
            path: dir.to_owned(),
        }),
        Err(source) => Err(OpenError::Io { path, source }),
    }
}

pub(super) fn check_magic(path: &Path) -> Result<(), OpenError> {
    let mut start = Vec::new();
    let read = File::open(path).and_then(|file| {
        let length = MAGIC.len() as u64;
        file.take(length).read_to_end(&mut start)
    });
    read.map_err(|source| OpenError::Io {
        path: path.to_owned(),
        source,
    })?;
    if start.is_empty() {
        return Err(OpenError::Corrupt {
            path: path.to_owned(),
            detail: "it is empty".to_owned(),
        });
    }
    if start != MAGIC {
        return Err(OpenError::NotADatabase {
            path: path.to_owned(),
        });
    }
    Ok(())
}

fn create(dir: &Path, files: Arc<Files>, config: &Config) -> Result<(), OpenError> {
    let (temporary, path) = (dir.join(METADATA_TEMPORARY), dir.join(METADATA_FILE));
    let io = |source| OpenError::Io {
        path: temporary.clone(),
        source,
    };
    let made = Engine::create(files, METADATA_TEMPORARY, config);
    made.map_err(|error| Findings::new(config).refusal(METADATA_TEMPORARY, error))?;
    fs::rename(&temporary, path).map_err(io)?;
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(io)
}
