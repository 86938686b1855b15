//! One node with secrets. Its TLS is optional, so that plain HTTP can read its pages.

use super::Session;
use crate::{
    Lines,
    binary::{Binary, Ports},
};

pub(super) fn run(binary: &Binary) -> Lines {
    let mut session = Session::new(binary, "secure", String::new());
    secrets(&mut session);
    let ports = Ports::lease();
    let serve = format!(
        "serve --secrets DIR/secrets --tls optional --ephemeral --workers 1 --port 0 --cluster-port {}",
        ports.cluster[0]
    );
    let mut node = session.spawn_with(&serve, b"", &[]);
    session.address = node.ready();
    let request = "GET /cluster/status";
    session.exchange_as(&format!("{request}, without credentials"), request, "", "");
    contexts(&mut session);
    access(&mut session);
    callers(&mut session);
    let known = [".principal string", ".token_id string"];
    session.until("audit --refused -o json", &known);
    session.until("audit --refused --summary -o json", &[".principal string"]);
    session.until("audit --administrative -o json", &[".detail string"]);
    session.steps(
        "backup create DIR/backups -o json
        backup restore DIR/backups --only-access -o json
        auth revoke app --produce t -o json
        auth revoke app --produce t
        auth token revoke app -o json
        auth token revoke missing
        auth token list app -o json
        auth grant anonymous --monitor",
    );
    session.metrics(&[
        "kelda_auth_refusals_total",
        "kelda_cluster_key_info",
        "kelda_peer_plain_connections",
        "kelda_auth_grants_age_seconds",
    ]);
    session.offline(
        "context none
        context delete admin
        context show admin",
    );
    session.lines
}

fn secrets(session: &mut Session<'_>) {
    session.offline(
        "init DIR/secrets --host localhost
        init DIR/secrets --host localhost --no-context
        secrets renew DIR/secrets --host kelda.example.com
        secrets reset-admin DIR/secrets
        secrets rotate-key DIR/secrets
        secrets client-cert DIR/secrets lost --out-dir DIR
        secrets revoke-cert DIR/secrets DIR/lost.crt
        secrets client-cert DIR/secrets reader --group team --out-dir DIR",
    );
}

fn contexts(session: &mut Session<'_>) {
    session.steps(
        "context set admin --ca-file DIR/secrets/ca.crt --token-file DIR/secrets/operator/admin.token
        context set reader --ca-file DIR/secrets/ca.crt --cert-file DIR/reader.crt --key-file DIR/reader.key --tls-server-name localhost",
    );
    session.offline(
        "context use admin
        context list -o json
        context show -o json
        context show reader -o json",
    );
}

fn access(session: &mut Session<'_>) {
    session.steps(
        "topic create t
        auth token create app --produce t --member-of team --expires-in 1d --token-out DIR/app.token -o json
        auth token create other --consume t* --group g -o json
        auth token list -o json
        auth grant cert:reader --consume t -o json
        auth grants -o json
        auth check app --produce t -o json
        auth check app --consume t -o json
        auth whoami -o json
        quota set principal/token:app requests 1000 -o json",
    );
}

fn callers(session: &mut Session<'_>) {
    session.steps(
        "auth whoami --token-file DIR/app.token -o json
        consume t --token-file DIR/app.token
        consume t --context reader",
    );
    let token = std::fs::read_to_string(session.expand("DIR/app.token")).unwrap_or_default();
    // The administrator of the context could delete the topic.
    session.with_variable("KELDA_TOKEN", token.trim(), "topic delete t --yes");
    let [token_file, key_file] = ["DIR/app.token", "DIR/reader.key"].map(|it| session.expand(it));
    session.with_variable("KELDA_TOKEN_FILE", &token_file, "topic delete t --yes");
    let step = "consume t --cert-file DIR/reader.crt";
    session.with_variable("KELDA_KEY_FILE", &key_file, step);
    let bearer = format!("authorization: Bearer {}\r\n", token.trim());
    for request in ["POST /topics/t", "GET /topics/t"] {
        session.exchange_as(&format!("{request}, with a token"), request, &bearer, "");
    }
}
