//! The backups that each release made pass verification, and restore as their release restored them.

use support::{
    cluster::Build,
    releases::{THIRD, ask, assert_policy, restore, run, unpack_backups},
};

/// The releases that make backups.
pub(super) const RELEASES: [&str; 2] = [THIRD, "d052bfb"];

#[tokio::test]
async fn the_full_and_the_incremental_backup_of_each_release_verify_and_restore() {
    for release in RELEASES {
        let (_folder, location, backups) = unpack_backups(release);
        assert_eq!(backups.len(), 2);
        for (id, answers) in &backups {
            let (mut cluster, _clock) =
                restore(Build::This, &location, id, &answers.expiring).await;
            answers.expiring.assert_given_by(&cluster[0]).await;
            answers.assert_given_by(&mut cluster).await;
            if release != THIRD {
                assert_policy(&cluster[0]).await;
            }
            let location = location.display();
            run(
                &cluster[0],
                &format!("backup verify {location} --backup {id}"),
            );
            let listed = ask(&cluster[0], &format!("backup list {location}"));
            assert!(format!("{listed:?}").contains(id), "{listed:?}");
        }
    }
}
