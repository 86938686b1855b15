//! The steps and their commit point. `tests/system/cluster/releases/` upgrades real directories.

use kelda_types::NodeId;

use super::*;
use crate::FORMAT_VERSION;

/// The formats of all releases.
const RELEASED: [u32; 3] = [2, 6, 7];

#[test]
fn steps_lead_from_every_released_format_to_the_present_one() {
    for mut format in RELEASED {
        while let Some(step) = STEPS.iter().find(|step| step.from == format) {
            assert!(step.to > format);
            format = step.to;
        }
        assert_eq!(format, FORMAT_VERSION);
    }
}

fn directory_of(format_version: u32) -> (tempfile::TempDir, Config) {
    let dir = tempfile::tempdir().unwrap();
    let marker = Marker {
        format_version,
        cluster_id: "c".to_owned(),
        node_id: NodeId(1),
        node_name: "node1".to_owned(),
        retired: None,
        has_checksum: true,
    };
    write_marker(dir.path(), &marker).unwrap();
    fs::write(dir.path().join(METADATA_FILE), "old").unwrap();
    let staging = staging_dir(dir.path(), FORMAT_VERSION);
    fs::create_dir(&staging).unwrap();
    fs::write(staging.join(METADATA_FILE), "staged").unwrap();
    let config = Config {
        data_dir: Some(dir.path().to_owned()),
        ..Config::in_memory()
    };
    (dir, config)
}

#[tokio::test]
async fn staged_files_replace_the_old_ones_only_after_the_commit_point() {
    for (format, succeeds, content) in [(2, false, "old"), (FORMAT_VERSION, true, "staged")] {
        let (dir, config) = directory_of(format);
        let upgraded = upgrade(&config, &Writers::default()).await;
        assert_eq!(upgraded.is_ok(), succeeds, "{upgraded:?}");
        let database = fs::read_to_string(dir.path().join(METADATA_FILE));
        assert_eq!(database.unwrap(), content);
        assert!(!staging_dir(dir.path(), FORMAT_VERSION).exists());
    }
}

#[tokio::test]
async fn a_directory_that_another_process_uses_is_not_upgraded() {
    let (dir, config) = directory_of(2);
    let _lock = lock(dir.path()).unwrap();
    let refused = upgrade(&config, &Writers::default()).await;
    assert!(
        matches!(refused, Err(OpenError::InUse { .. })),
        "{refused:?}"
    );
    assert!(staging_dir(dir.path(), FORMAT_VERSION).exists());
}
