//! Data directories that somebody else has made, and still owns.

use std::{
    fs::{self, File, Permissions},
    future::ready,
    os::unix::fs::{PermissionsExt as _, chown},
    process::{Child, Command},
};

use rustix::process::{Pid, Signal, geteuid, kill_process};
use support::{
    cluster::{Options, Ports},
    skip,
    wait::eventually,
};

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[tokio::test]
#[ignore = "needs root: make test-all"]
async fn a_directory_of_another_user_gets_a_warning_unless_fsgroup_has_prepared_it() {
    if !geteuid().is_root() {
        return skip("only root can give a directory away");
    }
    let binary = Options::new("node1", &Ports::client()).build.path();
    for (mode, warns) in [(0o2775, false), (0o777, true)] {
        let parent = tempfile::tempdir().unwrap();
        let (volume, log) = (parent.path().join("volume"), parent.path().join("log"));
        fs::create_dir(&volume).unwrap();
        chown(&volume, Some(1), None).unwrap();
        fs::set_permissions(&volume, Permissions::from_mode(mode)).unwrap();
        let output = File::create(&log).unwrap();
        // Without this capability, root cannot change the mode of another user's directory either.
        let mut command = Command::new("setpriv");
        command
            .env_clear()
            .args(["--bounding-set=-fowner", "--inh-caps=-fowner"])
            .arg(&binary)
            .args(["serve", "--node-id=node1", "--port=0", "--cluster-port=0"])
            .args([
                "--address=127.0.0.1",
                "--free-floor-bytes=1MiB",
                "--data-dir",
            ])
            .arg(&volume)
            .stdout(output.try_clone().unwrap())
            .stderr(output);
        let mut node = Running(command.spawn().unwrap());
        let log = || fs::read_to_string(&log).unwrap();
        eventually("it is ready", || ready(log().find("ready 127."))).await;
        // The log is complete only at the end.
        kill_process(Pid::from_child(&node.0), Signal::TERM).unwrap();
        eventually("it ends", || ready(node.0.try_wait().unwrap())).await;
        assert_eq!(log().contains("cannot restrict"), warns, "{}", log());
    }
}
