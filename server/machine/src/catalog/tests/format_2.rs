//! Commands that were upgraded from storage format 2 have the effects that release 302415a gave them.

use super::*;

fn upgraded(command: Command) -> Command {
    match command {
        Command::RegisterNode(register) => Command::Format2RegisterNode(RegisterNode {
            // Today's rules refuse it, which would give the next node this one's id.
            rack: "north\r".to_owned(),
            ..register
        }),
        Command::CreateTopic(create) => Command::Format2CreateTopic(create),
        other => other,
    }
}

#[test]
fn a_node_is_present_and_a_topic_is_open_with_one_version_each() {
    let mut catalog = Catalog::new();
    let registered = apply(&mut catalog, upgraded(register(0, "a:1")));
    assert_eq!(registered, Ok(Change::NodeRegistered { id: NodeId(1) }));
    assert_eq!(catalog.present_nodes().count(), 1);
    let restarted = apply(&mut catalog, upgraded(register(1, "a:1")));
    assert_eq!(restarted, Ok(Change::Unchanged));
    apply(&mut catalog, upgraded(create("orders", &[&[1]]))).unwrap();
    assert!(!catalog.topic("orders").unwrap().unopened);
    assert_eq!(catalog.version(), 2);
    let again = apply(&mut catalog, upgraded(create("orders", &[&[1]])));
    assert_eq!(again, Err(Rejection::TopicExists));
}
