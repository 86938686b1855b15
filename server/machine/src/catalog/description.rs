//! What a node may say of itself: the one place where it is checked. Whatever the catalog takes is shown to operators, goes
//! into addresses, and is copied to every node.

use kelda_proto::internal::v1::catalog_command::RegisterNode;
use kelda_types::Address;

/// Longest name of a node or a rack.
pub const NODE_NAME_BYTES_MAX: usize = 64;
/// Longest address: a host name and a port.
pub const ADDRESS_BYTES_MAX: usize = 253 + 6;
/// Longest software version.
const VERSION_BYTES_MAX: usize = 64;
/// Longest token.
const TOKEN_BYTES_MAX: usize = 64;

/// Checks the name of a node.
///
/// # Errors
/// Says what a name has.
pub fn validate_node_name(name: &str) -> Result<(), &'static str> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let fits = (1..=NODE_NAME_BYTES_MAX).contains(&name.len());
    if fits && name.bytes().all(allowed) {
        return Ok(());
    }
    Err("a node name must have 1 to 64 of the characters a-z A-Z 0-9 . _ -")
}

/// Checks the name of a rack.
///
/// # Errors
/// Says what a name has.
pub fn validate_rack(rack: &str) -> Result<(), &'static str> {
    if rack.len() <= NODE_NAME_BYTES_MAX && !rack.chars().any(char::is_control) {
        return Ok(());
    }
    Err("a rack must have at most 64 bytes and no control characters")
}

/// Checks all that a node says of itself.
///
/// # Errors
/// Says what is wrong.
pub fn validate_node(node: &RegisterNode) -> Result<(), &'static str> {
    validate_node_name(&node.name)?;
    validate_rack(&node.rack)?;
    if !is_address(&node.address) {
        return Err("the address for clients is not host:port");
    }
    // One that stays alone has none.
    if !node.peer_address.is_empty() && !is_address(&node.peer_address) {
        return Err("the address for nodes is not host:port");
    }
    if !is_word(&node.version, VERSION_BYTES_MAX) {
        return Err("the software version is not valid");
    }
    if !is_word(&node.token, TOKEN_BYTES_MAX) {
        return Err("the token is not valid");
    }
    Ok(())
}

pub(super) fn is_address(address: &str) -> bool {
    address.len() <= ADDRESS_BYTES_MAX && address.parse::<Address>().is_ok()
}

/// Whether it is short and has only characters of versions.
fn is_word(text: &str, bytes_max: usize) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-+".contains(&byte);
    text.len() <= bytes_max && text.bytes().all(allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node() -> RegisterNode {
        RegisterNode {
            name: "node-1.a_b".to_owned(),
            address: "127.0.0.1:8080".to_owned(),
            version: "0.1.0-rc.1+build".to_owned(),
            peer_address: "[fe80::1%eth0]:8946".to_owned(),
            rack: "räck 1".to_owned(),
            token: "0a1b".to_owned(),
            ..RegisterNode::default()
        }
    }

    #[test]
    fn what_nodes_say_of_themselves_is_valid() {
        assert_eq!(validate_node(&node()), Ok(()));
        let alone = RegisterNode {
            peer_address: String::new(),
            rack: String::new(),
            token: String::new(),
            address: "a.host.example:1".to_owned(),
            ..node()
        };
        assert_eq!(validate_node(&alone), Ok(()));
    }

    #[test]
    fn everything_else_is_refused() {
        let long = "x".repeat(3 << 20);
        type Field = fn(&mut RegisterNode) -> &mut String;
        let fields: [(Field, &[&str]); 6] = [
            (|it| &mut it.name, &["", "a b", "a/b", "ä"]),
            (
                |it| &mut it.address,
                &["", "host", ":1", "host:", "host:0", "host:70000", "a b:1"],
            ),
            (|it| &mut it.peer_address, &["host", ":1", "ho\tst:1"]),
            (|it| &mut it.version, &["1 2"]),
            (|it| &mut it.rack, &[]),
            (|it| &mut it.token, &["a b"]),
        ];
        for (number, (field, texts)) in fields.iter().enumerate() {
            let all = texts.iter().copied();
            for text in all.chain(["a\0", "a\n", "\u{1b}[2J", long.as_str()]) {
                let mut node = node();
                text.clone_into(field(&mut node));
                let start: String = text.chars().take(20).collect();
                assert!(validate_node(&node).is_err(), "field {number}: {start:?}");
            }
        }
    }
}
