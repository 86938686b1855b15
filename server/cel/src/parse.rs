//! Runs the parser of the `cel` crate within limits, and finds the places of its nodes.

use std::sync::Arc;

use cel::common::ast::{IdedExpr, SourceInfo};
use cel::parser::pratt_parser::{Lexer, TokenKind};
use cel::parser::{ParseError, PrattParser};

use crate::error::{CompileError, Place};
use crate::{Fuel, hints};

/// The longest expression, in bytes.
pub const EXPRESSION_BYTES_MAX: usize = 16 * 1024;
/// The deepest nesting of brackets of any kind.
pub(crate) const BRACKETS_MAX: usize = 32;
/// The most operators, selections and brackets that are applied to each other.
const DEPTH_MAX: usize = 100;

pub(crate) const TOO_LARGE: &str =
    "the expressions and patterns are too large together; use fewer or simpler ones";

/// The text of an expression, and where its nodes are.
pub(crate) struct Source<'a> {
    text: &'a str,
    /// For each byte, and for the end.
    places: Vec<Place>,
    nodes: Option<Arc<SourceInfo>>,
}

/// Bounds the depth of the tree within one pair of brackets. A term ends at `,`, `&&`, `||`, `?` or `:`.
#[derive(Default)]
struct Level {
    conditionals: usize,
    deepest_term: usize,
    term_operators: usize,
    term_brackets: usize,
}

pub(crate) fn parse<'a>(
    text: &'a str,
    budget: &mut Fuel,
) -> Result<(IdedExpr, Source<'a>), CompileError> {
    if text.len() > EXPRESSION_BYTES_MAX {
        return Err(Place::START.error(format!(
            "the expression has {} bytes, and the limit is {EXPRESSION_BYTES_MAX}",
            text.len()
        )));
    }
    let mut source = Source::new(text.trim_start_matches('\u{feff}'));
    let cost = source.measure()?;
    budget
        .burn(cost as u64)
        .map_err(|_| Place::START.error(TOO_LARGE))?;

    let parse = |text: &str| {
        let parser = PrattParser::new()
            .enable_variadic_operator_asts(true)
            .enable_ident_escape_syntax(true);
        // Recovery skips tokens, so it could nest more deeply than the brackets that were measured.
        let parsed = parser.error_recovery_limit(0).parse(text);
        parsed.map_err(|all| {
            all.errors
                .into_iter()
                .find(|error| error.source_info.is_some())
        })
    };
    let tree = parse(source.text).map_err(|error| source.syntax_error(error))?;
    // The parser reveals positions only with an error. It meets a stray bracket after it has numbered all nodes as before.
    let provoked = parse(&format!("{}\n)", source.text)).err().flatten();
    source.nodes = provoked.and_then(|error| error.source_info);
    Ok((tree, source))
}

impl<'a> Source<'a> {
    fn new(text: &'a str) -> Self {
        let mut places = Vec::with_capacity(text.len() + 1);
        let mut place = Place::START;
        for character in text.chars() {
            places.extend(std::iter::repeat_n(place, character.len_utf8()));
            place.column += 1;
            if character == '\n' {
                place = Place {
                    line: place.line + 1,
                    column: 1,
                };
            }
        }
        places.push(place);
        Self {
            text,
            places,
            nodes: None,
        }
    }

    /// The place of a node's operator or name.
    pub(crate) fn place(&self, id: u64) -> Place {
        let range = self.nodes.as_ref().and_then(|nodes| nodes.offset_for(id));
        let (start, end) = range.map_or((0, 0), |(start, end)| (start as usize, end as usize));
        let in_name = |character: char| character.is_ascii_alphanumeric() || character == '_';
        self.at(match self.text.get(start..end) {
            Some(".") => end,
            Some("(") => self.text[..start]
                .trim_end()
                .trim_end_matches(in_name)
                .len(),
            _ => start,
        })
    }

    fn at(&self, offset: usize) -> Place {
        self.places[offset.min(self.text.len())]
    }

    /// Refuses deep trees before they exist, and returns the cost of compiling the text.
    ///
    /// The parser's own limit sees neither `a + a + …` nor `a ? a : a ? …`, yet it clones and drops such trees recursively.
    fn measure(&self) -> Result<usize, CompileError> {
        use TokenKind::*;

        let mut lexer = Lexer::new(self.text);
        let (mut level, mut outer) = (Level::default(), Vec::new());
        let (mut tokens, mut deepest) = (0, 0);
        loop {
            let token = lexer.lex();
            let refuse = |message: &str| Err(self.at(token.start).error(message));
            match token.kind {
                TokEnd if tokens == 0 => return refuse("the expression is empty"),
                // The parser copies the operands of a call, so once for each level.
                TokEnd => return Ok(self.text.len() + tokens * (96 + 8 * deepest)),
                TokWhitespace | TokComment => continue,
                TokError => return refuse(lexer.get_error().map_or("", |error| &error.message)),
                TokEqual => return refuse("unexpected '='; compare with '=='"),
                TokLeftParen | TokLeftBracket | TokLeftBrace => {
                    level.term_operators += 1;
                    outer.push(std::mem::take(&mut level));
                }
                TokRightParen | TokRightBracket | TokRightBrace => {
                    let Some(parent) = outer.pop() else {
                        return refuse("this bracket closes nothing");
                    };
                    let inner = std::mem::replace(&mut level, parent);
                    level.term_brackets = level.term_brackets.max(inner.depth());
                }
                TokComma | TokLogicalAnd | TokLogicalOr | TokColon | TokQuestion => {
                    level = Level {
                        conditionals: level.conditionals + usize::from(token.kind == TokQuestion),
                        deepest_term: level.depth() - level.conditionals,
                        ..Level::default()
                    };
                }
                TokNull | TokFalse | TokTrue | TokInt | TokUint | TokFloat | TokString
                | TokBytes | TokIdent | TokReservedWord => {}
                _ => level.term_operators += 1,
            }
            tokens += 1;
            let above = outer
                .iter()
                .map(|level| level.conditionals + level.term_operators);
            deepest = deepest.max(above.sum::<usize>() + level.depth());
            if outer.len() > BRACKETS_MAX || deepest > DEPTH_MAX {
                return refuse(&format!(
                    "the expression is nested too deeply: the limits are {BRACKETS_MAX} brackets and {DEPTH_MAX} operators"
                ));
            }
        }
    }

    fn syntax_error(&self, error: Option<ParseError>) -> CompileError {
        let Some(error) = error else {
            return Place::START.error("syntax error");
        };
        // The parser counts columns in bytes.
        let [line, column] =
            [error.pos.0, error.pos.1].map(|from_one| from_one.max(1) as usize - 1);
        let lines = self.text.split_inclusive('\n').take(line);
        let start = lines.map(str::len).sum::<usize>() + column;
        let rest = self.text.get(start..).unwrap_or_default().trim_start();
        let token = rest.get(..Lexer::new(rest).lex().end).unwrap_or_default();
        // The parser takes `not` for a variable, and stops after it.
        let before = self.text.get(..start).unwrap_or_default().trim_end();
        let previous = before
            .rsplit([' ', '('])
            .next()
            .filter(|word| word.eq_ignore_ascii_case("not"));
        let hint = hints::word(previous.unwrap_or(token)).unwrap_or_default();
        self.at(start).error(match token {
            "" => "the expression ends too early".to_owned(),
            _ if error.msg.contains("has()") => "write has(a.field), 'name' in a, or a != null".to_owned(),
            _ if error.msg.contains("invalid int") => "the number does not fit an int; a uint ends with 'u'".to_owned(),
            _ if error.msg.contains("unescape") => {
                r"the string has an invalid escape; write a backslash as \\, or use a raw string: r'\d'".to_owned()
            }
            _ if error.msg.starts_with("Syntax error") || error.msg == "unexpected token" || !hint.is_empty() => format!("unexpected '{token}'{hint}"),
            _ => error.msg,
        })
    }
}

impl Level {
    fn depth(&self) -> usize {
        self.conditionals
            + self
                .deepest_term
                .max(self.term_operators + self.term_brackets)
    }
}
