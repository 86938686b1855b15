//! Batches whose condition on a key the leader has checked.

use super::*;

#[test]
fn a_checked_batch_is_taken_only_if_its_entry_begins_where_it_was_checked() {
    let checked = |writer| BatchHeader {
        checked_end_offset: Some(0),
        ..stamped(writer, 0, 0)
    };
    let both = Append {
        batches: vec![checked("a"), checked("b")],
        ..Append::default()
    };
    let mut partition = Partition::new();
    let outcomes = partition.append(LogIndex(0), &both, &[1, 1]).outcomes;
    assert_eq!(outcomes, [appended(0, 0), appended(1, 0)]);
    let late = append(&mut partition, 0, checked("c"));
    assert_eq!(late, Outcome::Rejected(Rejection::StaleCondition));
    let repeat = append(&mut partition, 0, checked("b"));
    assert!(matches!(repeat, Outcome::Duplicate { .. }));
}
