//! Tokens and grants outlast a crash, a salvage and a recovery.

use support::{cluster::Cluster, secure::SecureCluster};

use super::Shell;

#[tokio::test]
async fn rights_and_their_withdrawal_outlast_a_restart_a_salvage_and_a_recovery() {
    let mut secure = SecureCluster::start(1).await;
    let shell = Shell::new(secure.cluster[0].address(), &secure.secrets);
    shell.fill().await;
    let before = shell.access().await;
    for tool in [
        None,
        Some("storage salvage --data-dir"),
        Some("cluster recover --yes"),
    ] {
        secure.cluster[0].kill();
        if let Some(tool) = tool {
            replace_directory(&shell, &mut secure.cluster, tool).await;
        }
        secure.cluster[0].start();
        secure.ready().await;
        assert_eq!(shell.access().await, before, "{tool:?}");
        shell.assert_filled().await;
    }

    let node = &mut secure.cluster[0];
    node.kill();
    node.options.arguments.push("--auth=off".to_owned());
    node.start();
    secure.ready().await;
    shell
        .says(0, "backup create b", "lacks the tokens and grants")
        .await;
}

async fn replace_directory(shell: &Shell, cluster: &mut Cluster, tool: &str) {
    let new = tempfile::tempdir().unwrap();
    let (from, to) = (cluster[0].directory().display(), new.path().display());
    shell.ok(&format!("{tool} {from} --to {to}")).await;
    cluster[0].put_back(&new);
}

#[tokio::test]
async fn a_node_that_joins_a_salvaged_cluster_gets_the_rights_from_a_snapshot() {
    let mut secure = SecureCluster::start(1).await;
    let mut shell = Shell::new(secure.cluster[0].address(), &secure.secrets);
    shell.fill().await;
    secure.cluster[0].kill();
    // The log of the new directory has none of the commands.
    replace_directory(&shell, &mut secure.cluster, "storage salvage --data-dir").await;
    secure.cluster[0].start();
    let secrets = secure.secrets.path().to_str().unwrap();
    let at = secure.cluster.join_with("node2", &["--secrets", secrets]);
    secure.ready().await;
    secure.cluster[at].terminate().await;
    secure.cluster[at].start();
    secure.ready().await;
    shell.ok("auth token create fresh").await;
    shell.server = secure.cluster[at].address();
    shell.ok("auth token revoke fresh").await;
    shell.assert_filled().await;
}
