//! One node with a disk and a rack.

use rustix::process::Signal;

use super::Session;
use crate::{
    Lines,
    binary::{Binary, Ports, Setup, soon},
};

const SERVE: &str = "serve --port 0 --cluster-port 0 --free-floor-bytes 1MiB";

pub(super) fn run(binary: &Binary) -> Lines {
    let setup = Setup {
        variables: &[
            ("KELDA_PROFILING", "true"),
            ("KELDA_QUOTAS", "topic/slow:records-in=1000"),
        ],
        ..Setup::default()
    };
    let mut node = binary.spawn(&format!("{SERVE} --rack north --log-format json"), &setup);
    let mut session = Session::new(binary, "alone", node.ready());
    records(&mut session);
    failures(&mut session);
    queue(&mut session);
    group(&mut session);
    quotas(&mut session);
    backups(&mut session);
    schemas(&mut session);
    tools(&mut session);
    pages(&mut session);
    super::http::routes(&mut session);
    keys(&mut session);
    let stopped = node.signal(Signal::TERM);
    session.note("serve, after SIGTERM", &stopped);
    log(&mut session, &stopped.stderr);
    dev(&mut session);
    broken_disk(&mut session);
    session.lines
}

fn keys(session: &mut Session<'_>) {
    session.steps(
        "topic create keys --compact --key-index -o json
        kv put keys a 1 --ttl 1h -H name=value -o json
        kv put keys a 2 --if-absent
        kv get keys a -o json
        kv get keys missing
        kv list keys -o json
        kv history keys a -o json
        kv watch keys a --max 1 -o json
        kv delete keys a -o json
        topic compact keys -o json",
    );
}

fn records(session: &mut Session<'_>) {
    session.steps("topic create t --partitions 2 -o json");
    let lines = b"key:value\n\xff:\xfe\nno key\n";
    session.feed("produce t -K : -H name=value -o json", lines);
    session.feed("produce t --delay 1ms --ttl 1h", b"scheduled\n");
    session.steps("topic create old");
    // A replica's lag is null until its leader has reported it.
    for topic in ["t", "old"] {
        let step = format!("topic describe {topic} -o json");
        session.until(&step, &[".behind_ms integer"]);
    }
    session.steps(
        "consume t -o json
        topic describe t -o json
        topic list -o json
        topic alter old --partitions 2 --retention 1d -o json
        topic trim old --before latest -o json
        topic delete old -o json
        cluster status -o json
        cluster nodes -o json
        cluster health -o json",
    );
}

fn backups(session: &mut Session<'_>) {
    let location = tempfile::tempdir().expect("a directory");
    for step in [
        "backup verify LOCATION",
        "backup create LOCATION --topic t -o json",
        "backup list LOCATION -o json",
        "backup verify LOCATION -o json",
        "backup restore LOCATION --topic t --as restored -o json",
        "topic list --prefix restored -o json",
        "topic release restored -o json",
        "backup prune LOCATION --keep 1 -o json",
    ] {
        let line = step.replace("LOCATION", &location.path().to_string_lossy());
        let ended = session.spawn(&line, b"").wait();
        session.note(step, &ended);
    }
}

fn schemas(session: &mut Session<'_>) {
    let first = b"message M { optional int32 a = 1; }";
    let second = b"message M { optional int32 a = 1; optional int32 b = 2; }";
    session.feed("topic create typed --proto - --message M -o json", first);
    session.feed("schema update typed --proto - -o json", second);
    session.feed("schema check typed --proto - -o json", first);
    session.feed("produce typed", br#"{"a":1}"#);
    session.until("topic describe typed -o json", &[".behind_ms integer"]);
    session.steps(
        "consume typed --filter value.a>0 -o json
        schema list -o json
        schema list typed -o json
        schema show typed -o json
        schema diff typed -o json
        consume typed -g filtered --filter value.a>0 -o json
        group alter filtered --filter value.a>1 -o json
        consume typed --filter value.missing>0
        schema show typed --template",
    );
    session.until("group describe filtered -o json", &[".lag_ms integer"]);
    session.feed("schema diff typed --proto - -o json", first);
    session.feed("produce typed -o json", br#"{"a":"text"}"#);
    session.feed("produce typed --raw -o json", b"\xff");
    session.steps("schema update typed --validation count -o json");
    session.feed("produce typed --raw", b"\xff");
    let step = "topic describe typed --output json";
    session.until(step, &[".behind_ms integer", ".last_violation.rule"]);
    session.steps(
        "consume typed -o json
        topic list --prefix typed -o json
        schema delete typed -o json
        schema show typed",
    );
}

fn failures(session: &mut Session<'_>) {
    session.steps(
        "topic create t
        topic create t --if-not-exists
        topic create none --partitions 0
        topic describe missing
        consume missing
        consume t --partition 9
        consume t --from 99
        produce missing
        produce t --file missing
        cluster drain missing
        group describe missing
        topic create small --record-bytes-max 1KiB",
    );
    session.feed("produce small -o json", &[b'x'; 2000]);

    let step = "consume t --follow";
    let mut follower = session.spawn(step, b"");
    follower.line_with("value");
    session.note(
        &format!("{step}, after SIGINT"),
        &follower.signal(Signal::INT),
    );

    let ports = Ports::lease();
    for step in ["topic list", "health"] {
        let silent = format!("--server 127.0.0.1:{} --timeout 200ms {step}", ports.taken);
        let ended = session.binary.run(&silent);
        session.note(&format!("{step}, without an answer"), &ended);
    }
    let taken = format!("serve --ephemeral --cluster-port 0 --port {}", ports.taken);
    session.note("serve, on a taken port", &session.binary.run(&taken));
    let wrong = session.binary.run(&format!("{taken} --calls-max 0"));
    session.note("serve --calls-max 0", &wrong);
}

fn queue(session: &mut Session<'_>) {
    session.steps("topic create jobs");
    session.feed("produce jobs -K : -H name=value", b"a:1\n\xff:\xfe\n");
    let variables = session.feed("consume jobs -g env --exec env", b"");
    let names = variables
        .lines()
        .filter_map(|it| Some(it.split_once('=')?.0));
    let names = names.filter(|it| it.starts_with("RECORD_"));
    session
        .lines
        .extend(names.map(|it| format!("exported {it}")));
    session.steps(
        "consume jobs -g q --mode queue --attempts-max 1 --exec false
        dlq list q -o json
        dlq peek q 0 -o json
        group record q jobs 0 -o json
        dlq redrive q -o json
        dlq retry q -o json
        dlq purge q -o json
        consume -g q -o json
        group alter q --lease 1m -o json",
    );
    session.feed("produce jobs --delay 1h", b"later\n");
    session.until("group cancel q jobs 0 4 -o json", &["exit 0"]);
    session.steps("group pause q -o json");
    session.until(
        "group describe q -o json",
        &[".throttles[].reason", ".lag_ms integer"],
    );
    let step = "group watch q -o json";
    let line = session.spawn(step, b"").line_with("epoch");
    session.note_json(step, &line.unwrap_or_default());
    session.steps(
        "group resume q -o json
        topic trim jobs --before latest --dry-run -o json
        group reset env --to earliest --dry-run -o json
        group reset-partition 0 --yes -o json",
    );
}

fn group(session: &mut Session<'_>) {
    session.steps(
        "consume t -g g --topic-prefix t
        group reset g --to earliest -o json
        group list -o json
        group delete env -o json",
    );
    let _member = session.spawn("consume -g g --follow", b"");
    let known = [".members[].member_id", ".lag_ms integer"];
    session.until("group describe g -o json", &known);
}

fn quotas(session: &mut Session<'_>) {
    session.steps(
        "topic create slow
        quota set topic/slow records-in 100 -o json
        quota list -o json",
    );
    let (step, lines) = ("produce slow --batch-bytes 64 -o json", "x\n".repeat(150));
    session.feed_until(step, lines.as_bytes(), &[".throttled_seconds"]);
    session.steps("quota delete topic/slow records-in -o json");
}

fn tools(session: &mut Session<'_>) {
    session.steps(
        "bench latency --topic b --create --count 5 --warm-up 1 -o json
        bench latency --topic small --record-bytes 2KiB --count 1 --warm-up 0 -o json
        bench consume --topic b --to-end -o json
        health
        health --live
        profile heap -o heap
        profile cpu --seconds 1 -o cpu
        version
        completions bash
        man-pages DIR/man
        bench queue --topic b --count 20 -o json",
    );
    let bench = "bench delivery --topic b --seconds 0.2 --warm-up 0s -o json";
    session.until(bench, &[".latency_ms.p50"]);
    let bench =
        "bench produce --topic b --mode unary --producers 1 --seconds 0.2 --warm-up 0s -o json";
    session.until(bench, &[".latency_ms.p50"]);
    session.until("top --once -o json", &[".cpu_cores number"]);
    // No disk has so much room, so there is a finding with a fix, whatever the machine is like.
    session.steps("doctor --port 0 --cluster-port 0 --free-floor-bytes 100000GiB -o json");
}

fn pages(session: &mut Session<'_>) {
    for request in [
        "GET /health",
        "GET /health/live",
        "GET /health/ready",
        "GET /cluster/status",
        "GET /admin/assignment-plan",
        "GET /metrics",
        "GET /debug/pprof/heap",
        "GET /debug/pprof/profile?seconds=1",
        "GET /debug/pprof/profile?seconds=1&format=svg",
        "DELETE /health",
        "GET /",
    ] {
        session.route(request);
    }
    session.missing_page();
    session.fetch();
    session.metrics(&[
        "kelda_fetch_duration_seconds",
        "kelda_group_lag_records",
        "kelda_group_lag_seconds",
        "kelda_coordinator_used_bytes",
        "kelda_group_retention_used_ratio",
        "kelda_group_waiting_dead_letters",
        "kelda_scrub_age_seconds",
    ]);
}

/// Notes the fields that every line of the log has. The others belong to single messages.
fn log(session: &mut Session<'_>, log: &str) {
    let step = "serve --log-format json";
    session.note_json(step, log.lines().next().unwrap_or_default());
    let common = [".timestamp ", ".level ", ".target ", ".message "];
    let is_common = |line: &str| common.iter().any(|it| line.contains(it));
    let lines = &mut session.lines;
    lines.retain(|line| !line.contains(step) || is_common(line));
}

fn dev(session: &mut Session<'_>) {
    let step = "dev --ephemeral --port 0";
    let mut node = session.binary.spawn(step, &Setup::default());
    node.line_with("ready");
    session.note(&format!("{step}, after SIGINT"), &node.signal(Signal::INT));
}

fn broken_disk(session: &mut Session<'_>) {
    // A write beyond 8 or 16 MiB fails, as the shell counts in blocks of 512 or 1024 bytes.
    let setup = Setup {
        shell: Some("trap '' XFSZ; ulimit -f 16384"),
        ..Setup::default()
    };
    let mut node = session.binary.spawn(SERVE, &setup);
    session.address = node.ready();
    session.steps("topic create full");
    let lines = format!("{}\n", "x".repeat(500_000)).repeat(64);
    let _producer = session.spawn("produce full", lines.as_bytes());
    if soon(|| node.has_ended()) {
        session.note("serve, after a failed write", &node.wait());
    }
}
