use kelda_cel::{Compiler, Fuel, OutOfFuel, PatternError};

fn is_match(pattern: &str, text: &str, fuel: u64) -> Result<bool, OutOfFuel> {
    let pattern = Compiler::new(&[]).pattern(pattern).expect(pattern);
    pattern.is_match(text.as_bytes(), &mut Fuel::new(fuel))
}

#[test]
fn patterns_mean_the_same_as_in_re2() {
    for (pattern, hit, miss) in [
        (r"^\d+$", "12", "١٢"),
        (r"\w", "_", "é"),
        (r"\s", "\x0c", "\x0b\u{a0}"),
        (r"[^\D]", "1", "a"),
        (r"a\b", "aé", "ab"),
        (r"\B", "ab", "aéa"),
        (r"^.$", "é", "a\n"),
        (r"(?im)^É$", "a\né\n", "aé"),
        (r"\A\Qa.\E+\z", "a..", "ab"),
        (r"\<a\>", "<a>", "a"),
        (r"^{a}b{,2}$", "{a}b{,2}", "{a}b"),
        (r"^a{2,3}?b{1,}$", "aab", "aaaab"),
        (r"^[][a&&b~~-]+$", "[]&~-", "c"),
        (r"^[\w-.]+$", "a-.", ","),
        (r"[[:upper:]x-z]", "Q", "u"),
        (r"\pL\p{^Greek}", "αa", "aα"),
        (r"\101\x42\x{43}\t", "ABC\t", "ABCt"),
        (r"(?P<name>a|b)c", "xbc", "ab"),
        (r"^[\p{L} ]{1,64}$", "Zoë Ng", "R2"),
    ] {
        let answers = [hit, miss].map(|text| is_match(pattern, text, 1000));
        assert_eq!(answers, [Ok(true), Ok(false)], "{pattern}");
    }
}

#[test]
fn other_dialects_are_refused() {
    let deep = "(".repeat(100) + &")".repeat(100);
    let patterns = r"(a)\1 (?=a) (?x)a a++ *a a{1001} [a [z-a] [[:no:]] \p{No_such} \u0041 \ (";
    for pattern in patterns.split(' ').chain([&*deep]) {
        let outcome = Compiler::new(&[]).pattern(pattern);
        assert!(matches!(outcome, Err(PatternError::Syntax(_))), "{pattern}");
    }
}

#[test]
fn large_patterns_are_refused() {
    let refusal = |pattern: &str| Compiler::new(&[]).pattern(pattern).err();
    assert_eq!(refusal(&"a".repeat(4096)), None);
    assert_eq!(refusal(&"a".repeat(4097)), Some(PatternError::TooLong));
    assert_eq!(
        refusal("((a{1000}){1000}){1000}"),
        Some(PatternError::TooLarge)
    );
    for class in [r"\p{Any}", r"[a\W]", r"[a[:^word:]]", r"[\x00-\x{10ffff}]"] {
        assert_eq!(
            refusal(&format!("(?i){}", class.repeat(40))),
            Some(PatternError::TooLarge)
        );
    }
}

#[test]
fn equal_patterns_are_paid_for_once() {
    let mut compiler = Compiler::new(&[]);
    let [first, again, other] = ["a+", "a+", "b+"].map(|text| {
        assert_eq!(compiler.pattern(text).unwrap().as_str(), text);
        compiler.memory_bytes()
    });
    assert!(first == again && again < other);
}

#[test]
fn a_match_pays_for_its_work() {
    let text = "a".repeat(8000);
    assert_eq!(is_match("^(a+)+b", &text, 1100), Ok(false));
    assert_eq!(is_match("^(a+)+b", &text, 900), Err(OutOfFuel));
    assert_eq!(is_match("a[ab]{100}c", &text, 100_000), Err(OutOfFuel));
}
