mod model;
mod shares;

use kelda_proto::internal::v1::TransactionId;

use super::{Home, Keys, RowChange, Step, Unwritten, Verdict, Write, format_id, keys, parse_id};
use crate::table::{BYTES_MAX, Table};

#[test]
fn a_transaction_cannot_be_aborted_once_its_decision_is_on_its_way() {
    let mut home = Home::new(3, u64::MAX);
    let (aborted, id) = (home.begin(()), home.begin(()));
    assert!(home.abort(aborted));
    assert_eq!(home.advance(aborted), None);
    for step in [Step::Decide, Step::PublishPartitions, Step::PublishGroups] {
        assert_eq!(home.advance(id), Some(step));
        assert!(!home.abort(id));
        assert_eq!(home.verdict(id, true), Verdict::Wait);
    }
    assert_eq!(home.advance(id), Some(Step::DeleteRow));
    assert_eq!(home.verdict(id, true), Verdict::Drop);
    assert_eq!(home.verdict(id, false), Verdict::Wait);
    assert_eq!(
        home.verdict(TransactionId { home: 4, ..id }, true),
        Verdict::Wait
    );
    assert_eq!(parse_id(&format_id(id)), Some(id));
}

#[test]
fn a_refused_change_leaves_the_others_of_its_write_alone() {
    let mut table = Table::default();
    let mut write = Write::new(&table);
    let create = RowChange::put("a", "1").expecting(None);
    assert_eq!(write.add(vec![create.clone()]), Ok(()));
    assert_eq!(
        write.add(vec![RowChange::put("b", ""), create]),
        Err(Unwritten::Changed)
    );
    let half = |key| RowChange::put(key, vec![0; BYTES_MAX / 2]);
    assert_eq!(write.add(vec![half("c")]), Ok(()));
    assert_eq!(write.add(vec![half("d")]), Err(Unwritten::Full));
    let write = write.finish();
    assert!(write.rows.iter().map(|it| &it.key[..]).eq([b"a", b"c"]));
    table.apply(&write).unwrap();

    let mut write = Write::new(&table);
    let delete = RowChange::delete("a").expecting(Some("1".into()));
    assert_eq!(
        write.add(vec![delete, half("d"), RowChange::delete("c")]),
        Ok(())
    );
    let write = write.finish();
    assert_eq!(table.apply(&write), Ok(()));
}

#[test]
fn a_write_sees_the_rows_of_earlier_ones_whether_they_are_applied_or_not() {
    let half = |key| RowChange::put(key, vec![0; BYTES_MAX / 2]);
    let create = || RowChange::put("a", "1").expecting(None);
    let mut table = Table::default();
    let mut earlier = Write::new(&table);
    earlier.add(vec![create(), half("b")]).unwrap();
    let earlier = earlier.finish();
    for _ in ["under way", "applied"] {
        let mut write = Write::behind(&table, earlier.rows.iter());
        assert_eq!(write.add(vec![create()]), Err(Unwritten::Changed));
        assert_eq!(write.add(vec![half("c")]), Err(Unwritten::Full));
        assert_eq!(write.add(vec![RowChange::delete("b"), half("c")]), Ok(()));
        table.apply(&earlier).unwrap();
    }
}

#[test]
fn an_owner_leaves_room_for_others_and_gets_its_own_back_by_age() {
    let mut all = Keys::default();
    assert!(all.has_room(1, keys::BYTES_MAX / 2));
    all.keep("a".into(), 1, keys::BYTES_MAX / 2, 100);
    assert!(!all.has_room(1, 1));
    assert!(all.has_room(2, keys::BYTES_MAX / 4));
    assert_eq!(all.pop_expired(99), None);
    assert_eq!(all.pop_expired(100), Some("a".into()));
    assert!(all.has_room(1, keys::BYTES_MAX / 2));
    assert_eq!(all.next_expiry_ms(), None);
}
