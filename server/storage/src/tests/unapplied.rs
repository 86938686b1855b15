//! The copies of heads are in the metadata, which must not grow with the log.

use kelda_types::RaftGroupId;

use super::support::*;
use crate::keys::{self, Table};
use crate::{Applied, backend};

#[tokio::test]
async fn only_an_unapplied_entry_has_a_copy_of_its_head() {
    for storage in both() {
        let (group, written) = (storage.group(RaftGroupId(1)), entries(1, 0..3, &[10]));
        let first_two = Applied {
            entries_without_rows: vec![index(0)],
            ..applied("state", rows(0, &written[1..2]))
        };
        append(&group, written).await.unwrap();
        group.apply(first_two).await.unwrap();
        storage.flush().await.unwrap();
        for at in 0..3 {
            let key = keys::head(group.group.place, index(at));
            let copy = group.view(move |view| backend::get(view, Table::Unapplied, &key));
            assert_eq!(copy.await.unwrap().is_some(), at == 2);
        }
        storage.close().await.unwrap();
    }
}
