use super::{ALL, again, compile, shown};
use crate::{
    json::{DecodeOptions, VALUE_BYTES_MAX, decode_counted, encode, encode_counted, template},
    wire::{Value, put},
};

const TOO_DEEP: &str = "nested more than 100 deep";

fn nested([open, inner, close]: [&str; 3], depth: usize) -> String {
    [&open.repeat(depth), inner, &close.repeat(depth)].concat()
}

#[test]
fn depth_is_limited_in_both_directions_also_through_any() {
    for parts in [
        [r#"{"child":"#, "{}", "}"],
        [r#"{"@type":"x/test.All","any":"#, "{}", "}"],
    ] {
        let json = |depth| nested(parts, depth).replacen(r#""@type":"x/test.All","#, "", 1);
        assert_eq!(again(&ALL, &json(100)), json(100));
        for depth in [101, 20_000] {
            assert!(again(&ALL, &json(depth)).ends_with(TOO_DEEP));
        }
        let mut deeper = Vec::new();
        put(
            &mut deeper,
            3,
            Value::Bytes(&encode(&ALL, json(100).as_bytes()).unwrap()),
        );
        assert!(shown(&ALL, &deeper).ends_with(TOO_DEEP));
    }
    let lists = nested(["[", "", "]"], 100_000);
    assert!(again(&ALL, &format!(r#"{{"value":{lists}}}"#)).ends_with(TOO_DEEP));
    assert_eq!(again(&ALL, &format!(r#"{{"oldName":{lists}}}"#)), "{}");
}

#[test]
fn messages_texts_and_errors_have_a_largest_size() {
    let json = |bytes| format!(r#"{{"text":"{}"}}"#, "x".repeat(bytes));
    let largest = encode(&ALL, json(VALUE_BYTES_MAX - 4).as_bytes()).unwrap();
    assert!(again(&ALL, &json(VALUE_BYTES_MAX - 3)).contains("larger than"));
    let within = |bytes_max| {
        let options = DecodeOptions {
            bytes_max,
            ..DecodeOptions::default()
        };
        decode_counted(&ALL, &largest, options).0
    };
    assert!(within(VALUE_BYTES_MAX + 7).is_ok());
    assert!(within(VALUE_BYTES_MAX + 6).is_err());
    assert!(shown(&ALL, &largest.repeat(2)).contains("larger than"));
    let error = again(&ALL, &format!(r#"{{"{}":1}}"#, "a\\n".repeat(9000)));
    assert!(error.len() < 500 && !error.contains('\n'), "{error}");
}

#[test]
fn searches_that_would_take_quadratic_time_are_refused() {
    let inner = format!(r#""text":"{}""#, "x".repeat(10_000));
    let json = |depth| {
        format!(
            "{{{}}}",
            nested([r#""any":{"#, &inner, r#","@type":"x/test.All"}"#], depth)
        )
    };
    assert!(again(&ALL, &json(30)).starts_with('{'));
    assert!(again(&ALL, &json(90)).contains("too many nested Any"));

    let reserved =
        String::from_iter((1..500).map(|it| format!("reserved {}; reserved 'a{it}';", 2 * it)));
    let schema = compile(&format!("message M {{ {reserved} }}"), "M");
    assert_eq!(shown(&schema, &[0x10, 0].repeat(10)), "{}");
    assert!(shown(&schema, &[0x10, 0].repeat(1000)).contains("too many"));
    let (text, steps) = decode_counted(&schema, &[0x10, 0].repeat(10), DecodeOptions::default());
    assert_eq!((text.unwrap().as_str(), steps), ("{}", 4990));

    // Reserved names need no search.
    let (json, mut steps_left) = (format!("{{{}}}", [r#""a499":0"#; 1000].join(",")), 1);
    let encoded = encode_counted(&schema, json.as_bytes(), false, &mut steps_left);
    assert_eq!((encoded, steps_left), (Ok(Vec::new()), 1));
}

#[test]
fn values_share_a_limit_on_their_steps() {
    let text = "x".repeat(1000);
    let json = format!(r#"{{"any":{{"text":"{text}","@type":"x/test.All"}}}}"#);
    let mut steps_left = 2500;
    let mut is_encoded = || encode_counted(&ALL, json.as_bytes(), false, &mut steps_left).is_ok();
    assert_eq!([(); 3].map(|()| is_encoded()), [true, true, false]);
    assert_eq!(steps_left, 0);
}

#[test]
fn the_template_of_types_that_multiply_is_small() {
    let fields =
        |level| String::from_iter((1..20).map(|it| format!("optional M{level} f{it} = {it};")));
    let messages =
        String::from_iter((0..20).map(|it| format!("message M{it} {{ {} }}", fields(it + 1))));
    let schema = compile(&format!("{messages} message M20 {{}}"), "M0");
    let text = template(&schema);
    assert!((1000..20_000).contains(&text.len()), "{}", text.len());
    assert!(encode(&schema, text.as_bytes()).is_ok());
}

#[test]
fn many_values_of_an_enum_with_aliases_leave_steps_for_other_fields() {
    let values = String::from_iter((0..63).map(|it| format!("V{it} = {it};")));
    let source = format!(
        "enum E {{ option allow_alias = true; {values} ALIAS = 0; }}
        message M {{ repeated E e = 1; repeated M m = 2; reserved 3; }}"
    );
    let mut value = b"\x12\x02\x18\0".repeat(100);
    put(&mut value, 1, Value::Bytes(&[1; 2000]));
    let text = shown(&compile(&source, "M"), &value);
    assert!(text.ends_with("{},{}]}"), "{text}");
}
