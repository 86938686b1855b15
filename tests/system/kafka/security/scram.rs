//! SCRAM's user names, nonces and stored keys.

use super::{sasl::*, *};

async fn attempt(node: &SecureNode, user: &str, secret: &str) -> Result<i64, Refusal> {
    log_in(&mut connect(node).await, SCRAM_512, user, secret).await
}

async fn challenged(node: &SecureNode) -> (Kafka, String) {
    let mut kafka = connect(node).await;
    handshake(&mut kafka, SCRAM_256).await.unwrap();
    let (challenge, _) = step(&mut kafka, &scram_first("app")).await.unwrap();
    (kafka, challenge)
}

#[tokio::test]
async fn a_replaced_token_keeps_its_user_name() {
    let node = node().await;
    let (old, new) = (
        node.token("a=ä", vec![]).await,
        node.token("a=ä", vec![]).await,
    );
    attempt(&node, "a=ä", &old).await.unwrap();
    attempt(&node, "token:a=ä", &new).await.unwrap();
    revoke(&node, &old).await;
    attempt(&node, "a=ä", &old)
        .await
        .unwrap_err()
        .assert_failed("revoked");
    attempt(&node, "a=ä", &new).await.unwrap();
}

#[tokio::test]
async fn an_unknown_user_looks_like_a_known_one() {
    let node = node().await;
    let other = node.token("other", vec![]).await;
    let look = async || {
        let (_, challenge) = challenged(&node).await;
        let salt = challenge.split_once(',').unwrap().1.to_owned();
        (salt, attempt(&node, "app", &other).await.unwrap_err())
    };
    let unknown = look().await;
    node.token("app", vec![]).await;
    assert_eq!(look().await, unknown);
}

#[tokio::test]
async fn a_proof_holds_only_for_its_own_nonce_which_old_librdkafka_doubles() {
    let node = node().await;
    let secret = node.token("app", vec![]).await;
    let (mut kafka, challenge) = challenged(&node).await;
    let (last, signature) = scram_final(SCRAM_256, "app", &secret, &challenge, NONCE);
    assert_eq!(step(&mut kafka, &last).await.unwrap().0, signature);
    let (mut kafka, _) = challenged(&node).await;
    step(&mut kafka, &last)
        .await
        .unwrap_err()
        .assert_failed("nonce");
}

#[tokio::test]
async fn an_export_carries_the_keys_to_another_cluster_and_a_token_without_them_needs_plain() {
    let (source, target) = (node().await, node().await);
    let (new, old) = (
        source.token("new", vec![]).await,
        source.token("old", vec![]).await,
    );
    let from = source.secrets.admin().client(source.address()).await;
    let to = target.secrets.admin().client(target.address()).await;
    for mut page in from.auth().export_access().await.unwrap() {
        for it in &mut page.tokens {
            if it.token.as_ref().unwrap().principal == "token:old" {
                it.scram_keys.clear();
            }
        }
        to.auth().import_access(page).await.unwrap();
    }
    attempt(&target, "new", &new).await.unwrap();
    attempt(&target, "old", &old)
        .await
        .unwrap_err()
        .assert_failed("use PLAIN");
    bearer(&target, &old).await;
}
