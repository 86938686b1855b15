//! The commands of docs/run/tiering.md.

use std::{
    env, fs,
    os::unix::fs::symlink,
    process::{Child, Command},
};

use support::{
    cluster::{Build, Ports},
    root,
    transcript::check_transcript_at,
};

use crate::tiering::fixtures::kelda;

struct Broker(Child);

impl Drop for Broker {
    fn drop(&mut self) {
        // Both fail only if it has ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test]
async fn the_walk_through_works_word_for_word() {
    let page = fs::read_to_string(root().join("docs/run/tiering.md")).unwrap();
    let mut blocks = page.split("```").filter_map(|it| it.strip_prefix("sh\n"));
    let start = blocks
        .next()
        .unwrap()
        .replace("kelda dev", "exec kelda dev");
    let script = String::from_iter(blocks);
    assert!(script.matches("\n#> ").count() > 8, "{script}");

    let (directory, ports) = (tempfile::tempdir().unwrap(), Ports::client());
    symlink(Build::This.path(), directory.path().join("kelda")).unwrap();
    let home = directory.path().display();
    let mut shell = Command::new("sh");
    shell
        .args(["-ec", &start])
        .current_dir(&directory)
        .env_clear()
        .env("PATH", format!("{home}:{}", env::var("PATH").unwrap()))
        .env("KELDA_PORT", ports.client.to_string())
        .env("KELDA_FREE_FLOOR_BYTES", "1MiB");
    let _broker = shell.spawn().map(Broker).unwrap();
    let server = ([127, 0, 0, 1], ports.client).into();
    let health = kelda(server, &["cluster", "health", "--wait", "--timeout=30s"]).await;
    assert!(health.status.success(), "{health:?}");
    check_transcript_at(server, &format!("cd '{home}'\n{script}")).await;
}
