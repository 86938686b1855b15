//! Translates RE2 into the dialect of `regex-syntax`.
//!
//! The same text often means something else there: `\d`, `\s`, `\w` and `\b` cover Unicode, `\<` is an assertion, and
//! `[`, `&&`, `--` and `~~` are operators in a class. RE2 also has `\Q…\E`, and takes a stray `{` as a literal.

const REPEAT_MAX: u32 = 1000;
/// The cost of any pattern, and of copying a table of Unicode.
const BASE_COST: usize = 16 << 10;
/// The cost of ignoring case in a class that may span Unicode: the library visits each of its characters.
const FOLD_COST: usize = 1 << 20;

type Outcome<T> = Result<T, &'static str>;

#[derive(Default)]
struct Translator<'a> {
    rest: &'a str,
    out: String,
    ignores_case: bool,
    cost: usize,
}

/// Returns the translation, and the cost of parsing it.
pub(super) fn translate(pattern: &str) -> Outcome<(String, usize)> {
    let mut translator = Translator {
        rest: pattern,
        ..Translator::default()
    };
    while !translator.rest.is_empty() {
        translator.atom()?;
        if translator.repetition()? && translator.repetition()? {
            return Err("a repetition follows a repetition");
        }
    }
    Ok((
        translator.out,
        BASE_COST + 64 * pattern.len() + translator.cost,
    ))
}

impl<'a> Translator<'a> {
    fn atom(&mut self) -> Outcome<()> {
        if self.repetition()? {
            return Err("a repetition has nothing to repeat");
        }
        for (from, to) in [
            (r"\b", r"(?-u:\b)"),
            (r"\B", r"(?-u:\B)"),
            (r"\A", r"\A"),
            (r"\z", r"\z"),
        ] {
            if self.eat(from) {
                self.out.push_str(to);
                return Ok(());
            }
        }
        if self.eat(r"\Q") {
            let quoted = self
                .until(r"\E")
                .unwrap_or_else(|| std::mem::take(&mut self.rest));
            regex_syntax::escape_into(quoted, &mut self.out);
        } else if self.eat("(?") {
            self.group()?;
        } else if self.eat("[") {
            self.class()?;
        } else if self.rest.starts_with(['(', ')', '|', '.', '^', '$']) {
            self.copy(1);
        } else if !self.named_class(false)? {
            self.literal()?;
        }
        Ok(())
    }

    fn repetition(&mut self) -> Outcome<bool> {
        let counts = self
            .rest
            .strip_prefix('{')
            .and_then(|rest| rest.split_once('}'));
        let length = if let Some((counts, _)) = counts {
            let bounds = match counts.split_once(',') {
                Some((least, "")) => [least, least],
                Some((least, most)) => [least, most],
                None => [counts, counts],
            };
            let is_count = |text: &&str| match text.as_bytes() {
                [] | [b'0', _, ..] => false,
                digits => digits.iter().all(u8::is_ascii_digit),
            };
            if !bounds.iter().all(is_count) {
                return Ok(false);
            }
            if bounds
                .iter()
                .any(|count| count.parse().unwrap_or(u32::MAX) > REPEAT_MAX)
            {
                return Err("a count is above 1000");
            }
            counts.len() + 2
        } else if self.rest.starts_with(['*', '+', '?']) {
            1
        } else {
            return Ok(false);
        };
        self.copy(length);
        // Greed does not decide whether there is a match.
        self.eat("?");
        Ok(true)
    }

    /// After `(?`.
    fn group(&mut self) -> Outcome<()> {
        if ["=", "!", "<=", "<!"]
            .iter()
            .any(|start| self.rest.starts_with(start))
        {
            return Err("look-ahead and look-behind are not supported");
        }
        if self.eat("P<") || self.eat("<") {
            let is_word =
                |name: &&str| !name.is_empty() && name.bytes().all(regex_syntax::is_word_byte);
            self.until(">")
                .filter(is_word)
                .ok_or("invalid name of a group")?;
            self.out.push_str("(?:");
            return Ok(());
        }
        let after = self.rest.trim_start_matches(['i', 'm', 's', 'U', '-']);
        if !after.starts_with([':', ')']) {
            return Err("the flags are i, m, s and U");
        }
        let length = self.rest.len() - after.len();
        self.ignores_case |= self.rest[..length].contains('i');
        self.out.push_str("(?");
        self.copy(length + 1);
        Ok(())
    }

    /// After `[`.
    fn class(&mut self) -> Outcome<()> {
        self.out.push('[');
        self.copy(usize::from(self.rest.starts_with('^')));
        loop {
            if let Some((name, _)) = self
                .rest
                .strip_prefix("[:")
                .and_then(|rest| rest.split_once(":]"))
            {
                let positive = name.strip_prefix('^');
                regex_syntax::ast::ClassAsciiKind::from_name(positive.unwrap_or(name))
                    .ok_or("unknown class")?;
                self.fold(positive.map_or(0, |_| FOLD_COST));
                self.copy(name.len() + 4);
            } else if !self.named_class(true)? {
                let first = self.literal()?;
                if !self.rest.starts_with("-]") && self.eat("-") {
                    self.out.push('-');
                    let last = self.literal()?;
                    self.fold((last as usize).saturating_sub(first as usize));
                }
            }
            if self.eat("]") {
                self.out.push(']');
                return Ok(());
            }
        }
    }

    /// Takes `\d`, `\pL` or the like, if one follows.
    fn named_class(&mut self, in_class: bool) -> Outcome<bool> {
        let &[b'\\', letter, ..] = self.rest.as_bytes() else {
            return Ok(false);
        };
        let members = match letter.to_ascii_lowercase() {
            b'd' => Some("0-9"),
            b's' => Some(r"\t\n\f\r "),
            b'w' => Some("0-9A-Za-z_"),
            b'p' => None,
            _ => return Ok(false),
        };
        self.rest = &self.rest[2..];
        let mut negated = letter.is_ascii_uppercase();
        if let Some(members) = members {
            self.fold(if negated && in_class { FOLD_COST } else { 0 });
            self.out
                .extend([if negated { "[^" } else { "[" }, members, "]"]);
            return Ok(true);
        }
        let name = if self.eat("{") {
            negated ^= self.eat("^");
            self.until("}")
        } else {
            self.take(1)
        };
        let name = name
            .filter(|name| name.bytes().all(regex_syntax::is_word_byte))
            .ok_or("unknown class")?;
        self.cost += BASE_COST;
        self.fold(FOLD_COST);
        self.out
            .extend([if negated { r"\P{" } else { r"\p{" }, name, "}"]);
        Ok(true)
    }

    fn literal(&mut self) -> Outcome<char> {
        let mut character = self.rest.chars().next().ok_or("a class is not closed")?;
        self.take(character.len_utf8());
        if character == '\\' {
            character = self.escape().ok_or("invalid escape, or a backreference")?;
        }
        self.out
            .push_str(&format!(r"\x{{{:x}}}", u32::from(character)));
        Ok(character)
    }

    /// After a backslash.
    fn escape(&mut self) -> Option<char> {
        let octal = self
            .rest
            .bytes()
            .take(3)
            .take_while(|digit| matches!(digit, b'0'..=b'7'))
            .count();
        let (digits, radix) = if octal > 1 || self.rest.starts_with('0') {
            (self.take(octal)?, 8)
        } else if self.eat("x{") {
            (self.until("}")?, 16)
        } else if self.eat("x") {
            (self.take(2)?, 16)
        } else {
            return match self.take(1)?.chars().next()? {
                'a' => Some('\x07'),
                'f' => Some('\x0c'),
                'n' => Some('\n'),
                'r' => Some('\r'),
                't' => Some('\t'),
                'v' => Some('\x0b'),
                other => (!other.is_ascii_alphanumeric()).then_some(other),
            };
        };
        char::from_u32(u32::from_str_radix(digits, radix).ok()?)
    }

    fn fold(&mut self, cost: usize) {
        if self.ignores_case {
            self.cost += cost;
        }
    }

    fn eat(&mut self, start: &str) -> bool {
        self.rest.starts_with(start) && self.take(start.len()).is_some()
    }

    fn until(&mut self, end: &str) -> Option<&'a str> {
        let (taken, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(taken)
    }

    fn take(&mut self, bytes: usize) -> Option<&'a str> {
        let (taken, rest) = self.rest.split_at_checked(bytes)?;
        self.rest = rest;
        Some(taken)
    }

    fn copy(&mut self, bytes: usize) {
        let taken = self.take(bytes);
        self.out.extend(taken);
    }
}
