//! What a catalog remembers of its last changes.

use super::*;

#[test]
fn changes_that_are_too_old_are_not_known_and_never_left_out() {
    let mut catalog = three_nodes();
    let first = catalog.version();
    for number in 0..5000 {
        apply(&mut catalog, create(&format!("t{number}"), &[&[1]])).unwrap();
    }
    let count = |since| catalog.topics_changed_since(since).map(Iterator::count);
    let now = catalog.version();
    assert_eq!(count(now), Some(0));
    assert_eq!(count(now - 4096), Some(4096));
    for unknown in [first, now - 4097, now + 1] {
        assert_eq!(count(unknown), None, "{unknown}");
    }
}
