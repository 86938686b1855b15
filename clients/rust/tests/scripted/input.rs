//! Tokens and lists of servers as people type and save them.

use kelda_client::{Client, Error, Options, Token};

use crate::support::{Node, Shared, before_any_timeout};

const SAVED: &str = "\u{feff} secret \r\n";

fn options(servers: &[&str], token: Option<Token>) -> Options {
    Options {
        servers: servers.iter().map(ToString::to_string).collect(),
        token,
        ..Options::default()
    }
}

#[tokio::test]
async fn a_token_with_a_byte_order_mark_crlf_and_spaces_is_the_clean_one() {
    let shared = Shared::new(1);
    shared.lock().token = Some("Bearer secret".to_owned());
    let node = Node::start(&shared);
    let is_accepted = async |token| {
        let client = Client::connect(options(&[&node.address], Some(token))).await;
        client.unwrap().topics().list("").await.is_ok()
    };
    assert!(!is_accepted(Token::Text("wrong".to_owned())).await);
    assert!(is_accepted(Token::Text(SAVED.to_owned())).await);
    let file = tempfile::NamedTempFile::new().unwrap();
    for content in [
        SAVED.as_bytes().to_vec(),
        SAVED.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        SAVED.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ] {
        std::fs::write(&file, &content).unwrap();
        let token = Token::File(file.path().into());
        assert!(is_accepted(token).await, "{content:?}");
    }
}

#[tokio::test]
async fn a_token_file_that_is_no_text_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, b"secret\xff").unwrap();
    let node = Node::start(&Shared::new(1));
    let token = Token::File(file.path().into());
    let error = Client::connect(options(&[&node.address], Some(token)))
        .await
        .err();
    assert!(
        matches!(error, Some(Error::Credentials { .. })),
        "{error:?}"
    );
}

#[tokio::test]
async fn a_list_of_servers_with_a_byte_order_mark_crlf_and_spaces_is_the_clean_one() {
    let shared = Shared::new(1);
    let nodes = [Node::start(&shared), Node::start(&shared)];
    let (a, b) = (nodes[0].address.as_str(), nodes[1].address.as_str());
    let typed: [&[&str]; 3] = [
        &[&format!("{a}, {b},")],
        &[&format!("\u{feff}{a}\r\n{b}\r\n")],
        &[&format!("\u{feff}{a}\r"), &format!(" {b} "), ""],
    ];
    for servers in typed {
        let client = Client::connect(options(servers, None)).await.unwrap();
        assert_eq!(client.options().servers, [a, b]);
    }
    let blank = before_any_timeout(Client::connect(options(&[" ,"], None))).await;
    assert!(matches!(blank, Err(Error::Address { .. })));
}
