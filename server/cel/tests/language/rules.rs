use kelda_cel::{Compiler, Extension, Fuel, Input, Parameter, RECORD_FUEL_MAX, This, Verdict};

use crate::fixtures::{ORDER, order};

const EXTENSIONS: &[Extension] = &[
    Extension {
        name: "isCode",
        parameters: &[],
        test: |text, rest| text == "a" && rest.is_empty(),
    },
    Extension {
        name: "isCode",
        parameters: &[Parameter::Int, Parameter::Bool],
        test: |_, rest| rest == [4, 1],
    },
];

fn verdict(text: &str, this: This<'_>, input: Input<'_>) -> Verdict {
    let rule = Compiler::new(EXTENSIONS).rule(text, this).expect(text);
    rule.check(input, 5_000_000_000, &mut Fuel::new(10_000))
        .expect(text)
}

#[test]
fn this_is_a_message_a_field_or_an_item() {
    let deltas = &ORDER.message().get_field_by_name("deltas").unwrap();
    let message = Input::Bytes(&order(r#"{"deltas": [1, 2]}"#));
    for (text, this, input) in [
        (
            "this.deltas[1] == 2",
            This::Message(ORDER.message()),
            message,
        ),
        ("this == [1, 2]", This::Field(deltas), message),
        ("this == -2", This::Item(deltas), Input::Bits(3)),
    ] {
        assert_eq!(verdict(text, this, input), Verdict::Pass, "{text}");
    }
}

#[test]
fn a_rule_keeps_the_standard_meaning_where_a_filter_does_not() {
    let message = Input::Bytes(&order(r#"{"ratio": 0.1, "extra": {"a": null}}"#));
    let text =
        "this.ratio > 0.1 && has(this.extra.a) && string(this.status) == '0' && dyn(5) != now";
    assert_eq!(
        verdict(text, This::Message(ORDER.message()), message),
        Verdict::Pass
    );
}

#[test]
fn a_rule_gives_a_bool_or_a_message() {
    let this = This::Message(ORDER.message());
    for (text, expected) in [
        ("now == timestamp(5) && this.first != null", Verdict::Pass),
        (
            "'a'.isCode() && !'b'.isCode() && 'b'.isCode(4, true)",
            Verdict::Pass,
        ),
        ("''", Verdict::Pass),
        ("this.total > 0", Verdict::Fail),
        (
            &format!("'{}'", "€".repeat(500)),
            Verdict::Message("€".repeat(341)),
        ),
    ] {
        assert_eq!(verdict(text, this, Input::Bytes(&[])), expected, "{text}");
    }
    for text in [
        "1",
        "rules.x",
        "'a'.isCode(1)",
        "isCode('a')",
        "this.orderId",
    ] {
        assert!(
            Compiler::new(EXTENSIONS).rule(text, this).is_err(),
            "{text}"
        );
    }
}

#[test]
fn a_rule_burns_the_callers_fuel_up_to_its_own_limit() {
    let text = format!("['ab']{}[0]", ".map(s, s + s)".repeat(25));
    let rule = Compiler::new(&[])
        .rule(&text, This::Message(ORDER.message()))
        .unwrap();
    for (given, left) in [(100, 0), (100 * RECORD_FUEL_MAX, 99 * RECORD_FUEL_MAX)] {
        let mut fuel = Fuel::new(given);
        assert!(
            rule.check(Input::Bytes(&[]), 0, &mut fuel)
                .unwrap_err()
                .is_out_of_fuel()
        );
        assert_eq!(fuel.left(), left);
    }
}

#[test]
fn the_rules_of_a_schema_share_one_budget() {
    let mut compiler = Compiler::new(&[]);
    let text = format!("{}true", "!".repeat(98));
    let refusal =
        (0..1000).find_map(|_| compiler.rule(&text, This::Message(ORDER.message())).err());
    assert!(refusal.unwrap().message.contains("too large together"));
    assert_eq!(compiler.memory_bytes(), 32 << 20);
}
