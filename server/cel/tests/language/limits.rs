use kelda_cel::{EXPRESSION_BYTES_MAX, Filter, RECORD_FUEL_MAX};
use proptest::prelude::*;

use crate::fixtures::{ORDER, check, order, record, run};

#[test]
fn plainly_excessive_expressions_are_refused() {
    let nested =
        |range: &str, depth| format!("{range}.all(x,").repeat(depth) + "true" + &")".repeat(depth);
    let digits = "[0,1,2,3,4,5,6,7,8,9]";
    let padded = |bytes: usize| format!("({}true)", " ".repeat(bytes - 6));
    let table = [
        nested(digits, 3),
        nested(digits, 6) + " => refused: steps",
        nested("value", 4),
        nested("value", 10) + " => refused: steps",
        padded(EXPRESSION_BYTES_MAX),
        padded(EXPRESSION_BYTES_MAX + 1) + " => refused: 16385 bytes",
        "offset == 1 || ".repeat(1000) + "true",
        format!("offset in [{}42]", "-1, ".repeat(3000)),
        format!(
            "[1]{} == [] => refused: nested",
            ".map(x, [[[[[x]]]]])".repeat(20)
        ),
        r"key.matches(r'\pL{1000}') => refused: too large".to_owned(),
    ];
    check(None, &record("[1]"), &table.join("\n"));
}

#[test]
fn the_deepest_expressions_fit_into_half_of_a_threads_stack() {
    let shapes = [
        ("(", "true", ")"),
        ("dyn(", "true", ")"),
        ("", "value", ".a"),
        ("", "value", "[0]"),
        ("", "1 < 1", "+1"),
        ("", "'' == ''", ".trim()"),
        ("", "[] == [1]", ".map(x, true, x)"),
        ("false ? true : ", "true", ""),
        ("false || true && [1].all(x, ", "true", ")"),
        ("false || true && true == dyn(", "true", ")"),
        ("false || true && 1 < 1 + 1 * -dyn(", "1", ")"),
    ];
    let test = move || {
        for (before, middle, after) in shapes {
            let compile = |depth| {
                Filter::compile(
                    &(before.repeat(depth) + middle + &after.repeat(depth)),
                    None,
                )
            };
            let most = (EXPRESSION_BYTES_MAX - 10) / (before.len() + after.len());
            assert!(
                compile(most).unwrap_err().message.contains("too deeply"),
                "{before}{after}"
            );
            let deepest = (12..=101).rev().find_map(|depth| compile(depth).ok());
            assert!(run(&deepest.unwrap(), &record("{}")).1 > 0);
        }
    };
    std::thread::Builder::new()
        .stack_size(1 << 20)
        .spawn(test)
        .unwrap()
        .join()
        .unwrap();
}

#[test]
fn the_end_of_fuel_is_never_overruled() {
    let value = record(format!("[{}0]", "0,".repeat(3000)));
    for text in [
        "value.all(a, value.all(b, a == b))".to_owned(),
        format!("['ab']{} == []", ".map(s, s + s)".repeat(40)),
        format!("[[1]]{} == []", ".map(l, l + l)".repeat(40)),
        format!("[1]{}.all(l, l == l)", ".map(l, [l, l])".repeat(40)),
        "string(value).replace('', string(value)) == ''".to_owned(),
        "string(value).split('').join(string(value)) == ''".to_owned(),
    ] {
        let (outcome, fuel) = run(
            &Filter::compile(&format!("{text} || true"), None).unwrap(),
            &value,
        );
        assert!(outcome.unwrap_err().is_out_of_fuel(), "{text}");
        assert_eq!(fuel, RECORD_FUEL_MAX);
    }
}

#[test]
fn fuel_counts_the_bytes_that_are_read() {
    let long = "a".repeat(16_000);
    let mut typed = record(order(&format!(
        r#"{{"orderId": "{long}", "deltas": {:?}}}"#,
        [0; 1000]
    )));
    typed.key = Some(long.clone().into());
    let cost = |text, schema, record: &_| run(&Filter::compile(text, schema).unwrap(), record).1;
    assert!(cost("value.total > 100", Some(&*ORDER), &typed) < 20);
    for text in [
        "value.order_id == ''",
        "size(value.deltas) == 0",
        "key == key",
        "key.contains('b')",
        "key.startsWith(key)",
        "key.endsWith(key)",
        "key.matches('b')",
        "key.trim() == ''",
        "string(key) == ''",
    ] {
        assert!(cost(text, Some(&ORDER), &typed) > 1000, "{text}");
    }
    let group = [&b"\x0b"[..], &b"\x08\x00".repeat(4000), b"\x0c"].concat();
    for value in [&group[..], &group[..8001], &group[1..8001]] {
        assert!(cost("value.total > 0", Some(&ORDER), &record(value)) > 1000);
    }
    assert!(
        cost(
            "has(value.b)",
            None,
            &record(format!(r#"{{"a": "{long}"}}"#))
        ) > 3000
    );
}

#[test]
fn numbers_that_are_slow_to_round_cost_more() {
    let filter = Filter::compile("double(value) > 0", None).unwrap();
    let slow = "3.00000000000000046908e-308";
    for value in [slow.to_owned(), format!("{slow:?}")] {
        assert!(run(&filter, &record(value)).1 > 250);
    }
    assert!(run(&filter, &record("3.00000000000000046908")).1 < 50);
}

#[test]
fn a_field_is_not_read_again_for_each_item_or_mention() {
    let items = [r#"{"count": 1}"#].repeat(3000).join(",");
    let json = format!(r#"{{"total": 5, "items": [{items}]}}"#);
    let table = "value.items.all(i, i.count < value.total && i.count + 2999 == size(value.items))";
    check(Some(&ORDER), &record(order(&json)), table);
    check(None, &record(&json), table);
    let cost = |text: &str| run(&Filter::compile(text, None).unwrap(), &record(&json)).1;
    let guarded = "has(value.total) && (value.total == 4 || value['total'] == 5)";
    assert!(cost(guarded) < cost("value.total == 5") + 50);
}

#[test]
fn deep_json_and_many_strings_need_no_stack() {
    let deep = "[".repeat(20_000) + &"]".repeat(20_000);
    let table = "size(value) == 1\nvalue == value => fails: nested\n'%s'.format([value]) == '' => fails: nested";
    check(None, &record(deep), table);
    check(
        None,
        &record(format!("{:?}", vec!["\n"; 100_000])),
        "size(value) == 100000",
    );
}

const TOKENS: &str = r"value key headers x 0 -1 1u 1.5 'é' b'\xff' null true ( ) [ ] { } , . : ? + - / % ! == < && || in
    has( dyn( size( .total .items .extra .all(x, .map(x, .filter( .matches( .substring( `a` é";

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn any_tokens_are_compiled_or_refused_at_a_place(
        tokens in prop::collection::vec(prop::sample::select(TOKENS.split_whitespace().collect::<Vec<_>>()), 0..9),
        value: Vec<u8>,
        typed: bool,
    ) {
        let text = tokens.join(" ");
        match Filter::compile(&text, typed.then_some(&*ORDER)) {
            Ok(filter) => prop_assert!(run(&filter, &record(value)).1 > 0),
            Err(error) => prop_assert!(error.line == 1 && error.column as usize <= text.chars().count() + 1),
        }
    }
}
