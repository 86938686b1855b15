use std::path::PathBuf;

use kelda_proto::v1::GroupMode;
use proptest::prelude::*;

use super::{parse, spec::json_schema, values::exact_size};
use crate::{
    commands::apply::model::Wanted,
    failure::{Exit, Failure},
    parse::size::size,
};

const SAMPLE: &str = "\
prefix: shop.
topics:
  shop.orders:
    partitions: 3
    retention-bytes: 1GiB
  shop.mails:
groups:
  shop.review:
    topics: [shop.orders]
    mode: queue-by-key
    filter: value.total > 100
";

fn read(saved: impl AsRef<[u8]>) -> Result<Wanted, Failure> {
    parse("k.yaml".to_owned(), saved.as_ref(), PathBuf::new()).map(|it| it.1)
}

#[test]
fn a_file_reads_the_same_however_it_is_saved_or_spelled() {
    let wanted = read(SAMPLE).unwrap();
    assert_eq!(
        wanted.topics["shop.orders"].config.retention_bytes,
        Some(1 << 30)
    );
    assert_eq!(wanted.groups["shop.review"].mode, GroupMode::QueueByKey);
    let utf16 =
        |text: &str, unit: fn(u16) -> [u8; 2]| Vec::from_iter(text.encode_utf16().flat_map(unit));
    let merged = SAMPLE.replace("    partitions: 3\n", "    <<: [*a, *b]\n");
    for saved in [
        format!("\u{feff}{}", SAMPLE.replace('\n', "\r\n")).into_bytes(),
        utf16(&format!("\u{feff}{SAMPLE}"), u16::to_le_bytes),
        utf16(SAMPLE, u16::to_be_bytes),
        [b"# caf\xe9\n---\n", SAMPLE.as_bytes(), b"---\n# end"].concat(),
        SAMPLE.replace("\n  ", "\n\u{a0}\u{a0}").into_bytes(),
        SAMPLE.replace(": ", ":\u{a0}").into_bytes(),
        SAMPLE
            .replace('-', "_")
            .replace("1GiB", "'1024 MiB' # 1 GiB")
            .into_bytes(),
        SAMPLE
            .replace("[shop.orders]", "shop.orders")
            .replace("shop.\n", "shop.*\n")
            .into_bytes(),
        SAMPLE
            .replace("mails:", "mails: null")
            .replace("filter: ", "filter: |\n      ")
            .into_bytes(),
        format!(
            "x-a: &a {{partitions: 3, retention_bytes: 1}}\nx-b: &b {{partitions: 9}}\n{merged}"
        )
        .into_bytes(),
    ] {
        let shown = String::from_utf8_lossy(&saved).into_owned();
        assert_eq!(
            format!("{:?}", read(saved)),
            format!("Ok({wanted:?})"),
            "{shown}"
        );
    }
}

#[test]
fn names_that_look_like_other_types_stay_as_typed() {
    for name in [
        "no", "1e3", "007", "null", "1.10", "0x1F", "true", "1_000", ".inf",
    ] {
        let wanted = read(format!(
            "topics:\n  {name}:\ngroups:\n  {name}: {{topics: [{name}]}}"
        ))
        .unwrap();
        assert!(wanted.topics.contains_key(name), "{name}");
        assert_eq!(wanted.groups[name].topics.names, [name]);
    }
}

/// Each replaces a text of the sample, and names the line and the cause of the error.
const MISTAKES: &[(&str, &str, usize, &str)] = &[
    ("partitions:", "partitons:", 4, "did you mean partitions?"),
    (
        "partitions:",
        "partition_count:",
        4,
        "did you mean partitions?",
    ),
    ("mode:", "max-attempts:", 10, "did you mean attempts-max?"),
    ("groups:", "consumer-groups:", 7, "did you mean groups?"),
    ("groups:", "schemas:", 7, "each topic has its own"),
    ("partitions:", "replicas:", 4, "mean replication-factor?"),
    ("partitions: 3", "schema: {file: a}", 4, "mean proto?"),
    ("partitions:", "colour:", 4, "the keys here are partitions,"),
    ("    partitions", "\tpartitions", 4, "a tab indents"),
    (
        "partitions: 3",
        "partitions:",
        4,
        "partitions: has no value",
    ),
    ("partitions: 3", "schema: x.proto", 4, "are message, proto,"),
    ("mails:", "mails:\n  partitions: 3", 7, "its indentation"),
    ("partitions: 3", "partitions: 0", 4, "from 1 to 10000"),
    ("partitions: 3", "retention: 7", 4, "7 has no unit"),
    ("partitions: 3", "retention_bytes: 1", 5, "also in line 4"),
    (
        "partitions: 3",
        "schema: {message: a.B}",
        4,
        "exactly one of proto",
    ),
    (
        "partitions: 3",
        "schema:\n      proto: none.proto",
        5,
        "cannot read none.proto",
    ),
    ("shop.mails:", "shop.orders:", 6, "also in line 3"),
    ("shop.mails:", "shop/mails:", 6, "may only contain"),
    ("shop.mails:", "__audit:", 6, "belongs to the broker"),
    ("groups:", "---\ngroups:", 8, "second document"),
    ("[shop.orders]", "[shop.*]", 9, "use topic-prefix"),
    ("[shop.orders]", "*", 9, "in quotes"),
    ("queue-by-key", "queu", 10, "did you mean queue?"),
    ("mode: queue-by-key", "lease: 1m", 10, "add mode: queue"),
    ("value.total > 100", "! has(value.total)", 11, "in quotes"),
    (
        "value.total > 100",
        "\"a\" == key",
        11,
        "one pair of quotes",
    ),
    ("value.total > 100", "''", 11, "write none"),
    ("prefix: shop.", "prefix: ''", 1, "is blank"),
    (
        "prefix: shop.",
        "grants:\n  a:\n    cluster: all",
        3,
        "operations on the cluster",
    ),
    (
        "prefix: shop.",
        "quotas:\n  topic:\n    bytes_in: fast",
        3,
        "expected a size",
    ),
    (SAMPLE, "topics:\n- name: a", 1, "each name as a key"),
    (SAMPLE, "# nothing", 1, "is empty"),
];

#[test]
fn an_error_names_its_line_and_its_cause() {
    for (old, new, line, cause) in MISTAKES {
        let failure = read(SAMPLE.replace(old, new)).unwrap_err();
        let text = failure.to_string();
        assert!(
            text.starts_with(&format!("k.yaml:{line}: ")) && text.contains(cause),
            "{new}: {text}"
        );
        assert_eq!(failure.exit(), Exit::Usage);
    }
}

#[test]
fn no_error_repeats_a_pasted_token() {
    let token = format!("kelda_{}", "5a".repeat(32));
    for text in [
        "token: T",
        "T: 1",
        "grants:\n  T:",
        "grants:\n  T: x",
        "quotas:\n  principal/T:",
    ] {
        let failure = read(text.replace('T', &token)).unwrap_err();
        assert!(!failure.to_string().contains(&token[..48]), "{failure}");
    }
}

#[test]
fn depth_and_aliases_are_limited() {
    let chain = |width: usize, length: usize| {
        let link = |it| {
            format!(
                "x-{it}: &a{it} [{}]\n",
                vec![format!("*a{}", it - 1); width].join(",")
            )
        };
        format!("x-0: &a0 lol\n{}", String::from_iter((1..length).map(link)))
    };
    for (text, cause) in [
        (
            format!("x-a: {}{}", "[".repeat(100), "]".repeat(100)),
            "32 levels",
        ),
        (chain(1, 100), "32 levels"),
        (chain(9, 20), "too many values"),
        ("x-a: &a [*a]".to_owned(), "its own anchor"),
    ] {
        assert!(
            read(text).unwrap_err().to_string().contains(cause),
            "{cause}"
        );
    }
}

#[test]
fn the_json_schema_has_the_keys_in_both_spellings_and_no_others() {
    let schema = json_schema().to_value();
    let topic = &schema["properties"]["topics"]["additionalProperties"];
    assert_eq!(topic["additionalProperties"], false);
    assert_eq!(topic["type"][1], "null");
    assert!(topic["properties"]["retention-bytes"]["description"].is_string());
    assert_eq!(
        topic["patternProperties"]["^retention_bytes$"],
        topic["properties"]["retention-bytes"]
    );
    assert!(schema["patternProperties"]["^x-"].is_object());
    let group = &schema["properties"]["groups"]["additionalProperties"];
    assert_eq!(group["type"], "object");
    assert_eq!(group["anyOf"][0]["required"][0], "topics");
}

proptest! {
    #[test]
    fn a_size_is_written_without_loss(count in 1..100_000_i64, unit in prop::sample::select(vec![1, 1000, 1024, 1 << 30])) {
        prop_assert_eq!(size(&exact_size(count * unit)), Ok((count * unit) as u64));
    }

    #[test]
    fn any_damage_gives_a_file_or_an_error_with_a_line(at in 0..SAMPLE.len(), added in "[-:&*!<>{}\\[\\]'\"#%?|,~ \t\n\u{a0}é]{1,4}") {
        if let Err(failure) = read(format!("{}{added}{}", &SAMPLE[..at], &SAMPLE[at..])) {
            prop_assert!(failure.to_string().starts_with("k.yaml:"));
        }
    }
}
