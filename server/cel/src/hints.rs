//! Endings of error messages, for people who write a filter as in SQL, JavaScript or Python.

use crate::check::Type;

/// For a word that CEL does not have at its place.
pub(crate) fn word(word: &str) -> Option<&'static str> {
    Some(match word.to_ascii_lowercase().as_str() {
        "and" => "; write '&&'",
        "or" => "; write '||'",
        "not" => "; write !(condition)",
        "is" => "; write '== null' or '!= null'",
        "like" | "ilike" | "includes" => "; write text.contains('part') or text.matches('pattern')",
        "len" | "length" | "count" | "isempty" => "; write size(x)",
        "lower" | "tolower" | "tolowercase" => "; write text.lowerAscii()",
        "upper" | "toupper" | "touppercase" => "; write text.upperAscii()",
        "any" | "some" => "; write list.exists(x, condition)",
        "every" => "; write list.all(x, condition)",
        _ => return None,
    })
}

/// For an operator that is not defined for these types.
pub(crate) fn operator(symbol: &str, types: &[&Type]) -> &'static str {
    let has = |ty: Type| types.contains(&&ty);
    let has_literal = has(Type::String) || has(Type::Int);
    match (symbol, types) {
        ("in", [_, Type::String | Type::Raw]) => "; write text.contains('part'), or a list: ['a']",
        ("-", [Type::Raw, Type::Meta | Type::Raw]) => "; write headers['a-b']",
        ("<" | "<=" | ">" | ">=", [Type::Bool, _]) => "; write a < b && b < c",
        _ if has(Type::Null) => "; test whether a field is set with has()",
        _ if has_literal && (has(Type::Timestamp) || has(Type::Duration)) => {
            "; write timestamp('2026-01-31T12:00:00Z') or duration('1h')"
        }
        _ if has(Type::Raw) && has(Type::Int) => "; convert the text with int()",
        _ if has(Type::Bytes) && has(Type::String) => "; write bytes as b'text'",
        _ => "",
    }
}
