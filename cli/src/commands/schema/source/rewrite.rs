//! Rewrites what protox's parser does not know into proto2 that declares the same.
//!
//! The grammar of an edition is that of proto2 without labels, and its features are ordinary options. So the rewritten file compiles
//! to the descriptor of the edition, apart from its syntax. Words that only steer compilers and code generators are left out.

use std::ops::Range;

use kelda_schema::editions::{Syntax, is_language_features};
use protox::file::File;

use super::text::string;

/// Features that say nothing about values, and that protox does not have.
const STYLE_FEATURES: [&str; 2] = ["enforce_naming_style", "default_symbol_visibility"];

/// Stands before the name of a type that begins with the word `map`, which the parser would take for a map.
pub(super) const MAP_ESCAPE: &str = "_this_is_no_";

/// Stands before a reserved name that the parser would refuse. Its characters follow as decimal numbers, each after a `_`.
pub(super) const NAME_ESCAPE: &str = "this_is_no_name";

/// After a mistake, its offset and its cause.
type Outcome<T = ()> = Result<T, (usize, String)>;

/// A text for the parser. Its other characters keep their lines, and but for the insertions their columns.
pub(super) struct Rewritten {
    pub(super) content: String,
    /// In rising order.
    pub(super) inserted: Vec<Range<usize>>,
    pub(super) edition: Option<Syntax>,
    /// The files of `import option`, which the parser takes for plain imports.
    pub(super) option_imports: Vec<String>,
}

/// A word, a number, a string or one other character.
#[derive(Clone, Copy)]
struct Token<'a> {
    text: &'a str,
    start: usize,
}

/// The content of the braces around a statement.
#[derive(Clone, Copy, PartialEq)]
enum Block {
    File,
    /// Of a message or an `extend`.
    Fields,
    Oneof,
    Enum,
    Other,
}

struct Rewriter {
    bytes: Vec<u8>,
    insertions: Vec<(usize, String)>,
    edition: Option<Syntax>,
    option_imports: Vec<String>,
}

/// `content` has no comments, and each of its strings ends. Mistakes that the parser finds are left to it.
pub(super) fn rewrite(content: &str) -> Outcome<Rewritten> {
    let mut rewriter = Rewriter {
        bytes: content.into(),
        insertions: Vec::new(),
        edition: None,
        option_imports: Vec::new(),
    };
    let (mut blocks, mut statement) = (Vec::new(), Vec::<Token<'_>>::new());
    // After `=` or `[`, braces belong to the value of an option.
    let (mut depth, mut has_value, mut is_first) = (0_usize, false, true);
    for token in tokens(content) {
        let is_value = has_value && (depth > 0 || !is_group(&statement));
        match (token.text, depth) {
            (";", 0) => {
                statement.push(token);
                let block = blocks.last().copied().unwrap_or(Block::File);
                rewriter.statement(block, &statement, is_first)?;
                rewriter.words(block, &statement);
            }
            ("{", 0) if !is_value => blocks.push(rewriter.head(&statement)?),
            ("}", 0) => _ = blocks.pop(),
            _ => {
                depth = depth.saturating_add_signed(token.nesting());
                has_value |= matches!(token.text, "=" | "[");
                statement.push(token);
                continue;
            }
        }
        statement.clear();
        (has_value, is_first) = (false, false);
    }
    Ok(rewriter.finish())
}

impl Rewriter {
    /// The tokens before a `{`.
    fn head(&mut self, mut tokens: &[Token<'_>]) -> Outcome<Block> {
        if let [visibility, keyword, _] = tokens
            && self.edition >= Some(Syntax::Edition2024)
            && matches!(
                (visibility.text, keyword.text),
                ("export" | "local", "message" | "enum")
            )
        {
            self.blank(&[*visibility]);
            tokens = &tokens[1..];
        }
        if is_group(tokens) {
            let cause = "an edition has no groups: declare a message, and give its field features.message_encoding = DELIMITED";
            return match self.edition {
                Some(_) => tokens[0].refuse(cause),
                None => Ok(Block::Fields),
            };
        }
        Ok(match word(tokens, 0) {
            "message" | "extend" => Block::Fields,
            "oneof" => Block::Oneof,
            "enum" => Block::Enum,
            _ => Block::Other,
        })
    }

    /// The tokens end with `;`.
    fn statement(&mut self, block: Block, tokens: &[Token<'_>], is_first: bool) -> Outcome {
        match (block, word(tokens, 0), word(tokens, 1)) {
            (Block::File, "edition", "=") if is_first => return self.edition(tokens),
            (Block::Fields, "extensions", _) => self.ranges(tokens),
            (Block::Fields | Block::Enum, "reserved", _) if self.edition.is_none() => {
                self.escape_impossible_names(tokens);
            }
            _ if self.edition.is_none() => {}
            (Block::File, "syntax", _) => {
                return tokens[0]
                    .refuse("a file with an edition has no syntax: remove one of them");
            }
            (Block::File, "import", _) => self.import(tokens),
            (_, "option", _) => {
                if self.option(&tokens[1..tokens.len() - 1])? {
                    self.blank(tokens);
                }
                return Ok(());
            }
            (Block::Fields | Block::Enum, "reserved", second) if second != "=" => {
                return self.reserved(&tokens[1..]);
            }
            (Block::Fields, "optional", _) => {
                return tokens[0].refuse("an edition has no label optional: a field has presence unless its features.field_presence is IMPLICIT");
            }
            (Block::Fields, "required", _) => {
                return tokens[0].refuse("an edition has no label required: use features.field_presence = LEGACY_REQUIRED");
            }
            (Block::Fields, "repeated" | ";", _) | (Block::Fields, "map", "<") => {}
            (Block::Fields, ..) => self.insert(tokens[0].start, "optional "),
            _ => {}
        }
        match self.edition {
            Some(_) => self.options(tokens),
            None => Ok(()),
        }
    }

    /// Words that the parser misreads in every syntax.
    fn words(&mut self, block: Block, tokens: &[Token<'_>]) {
        let start = label_length(tokens);
        if matches!(block, Block::Fields | Block::Oneof)
            && word(tokens, start) == "map"
            && word(tokens, start + 1) != "<"
        {
            self.insert(tokens[start].start, MAP_ESCAPE);
        }
        for window in tokens.windows(4) {
            // The parser rounds the number -9e999 to infinity.
            if let [name, equals, minus, value] = window
                && (equals.text, minus.text, value.text) == ("=", "-", "inf")
                && name.text != "default"
            {
                self.bytes[value.start..value.end()].copy_from_slice(b"9e9");
                self.insert(value.end(), "99");
            }
            if let [_, equals, minus, value] = window
                && (equals.text, minus.text, value.text) == ("=", "-", "nan")
            {
                self.blank(&[*minus]);
            }
        }
    }

    /// protoc only warns of a reserved name that no field can have, as in `reserved "a, b";`.
    fn escape_impossible_names(&mut self, tokens: &[Token<'_>]) {
        let (names, []) = tokens[1..].as_chunks::<2>() else {
            return;
        };
        if !names
            .iter()
            .all(|[name, end]| name.is_string() && !end.is_string())
        {
            return;
        }
        for [token, _] in names {
            let name = &token.text[1..token.text.len() - 1];
            let is_possible = name.starts_with(|it: char| it.is_ascii_alphabetic())
                && name.chars().all(is_in_word)
                && !name.starts_with(NAME_ESCAPE);
            if !is_possible && let Some(name) = unquoted(token.text) {
                self.escape(*token, &name);
            }
        }
    }

    fn escape(&mut self, token: Token<'_>, name: &str) {
        let numbers = String::from_iter(name.chars().map(|it| format!("_{}", it as u32)));
        self.blank(&[token]);
        self.insert(token.start, &format!("\"{NAME_ESCAPE}{numbers}\""));
    }

    fn edition(&mut self, tokens: &[Token<'_>]) -> Outcome {
        let name = word(tokens, 2).trim_matches(['"', '\'']);
        self.edition = Syntax::named(name).filter(|it| it.is_edition());
        if self.edition.is_none() {
            let cause = format!("edition {name:.20} is not supported: use \"2023\" or \"2024\"");
            return tokens[0].refuse(&cause);
        }
        if tokens.len() != 4 || !tokens[2].is_string() {
            return tokens[0].refuse(&format!("expected edition = \"{name}\";"));
        }
        self.blank(tokens);
        Ok(())
    }

    fn import(&mut self, tokens: &[Token<'_>]) {
        let name = tokens.iter().find(|it| it.is_string());
        let name = name.map(|it| it.text.trim_matches(['"', '\'']));
        if name.is_some_and(is_language_features) {
            self.blank(tokens);
        } else if word(tokens, 1) == "option" && self.edition >= Some(Syntax::Edition2024) {
            self.blank(&tokens[1..2]);
            self.option_imports.extend(name.map(str::to_owned));
        }
    }

    fn reserved(&mut self, tokens: &[Token<'_>]) -> Outcome {
        if tokens[0].is_string() {
            return tokens[0].refuse("an edition writes reserved names without quotes");
        }
        if !tokens[0].is_name() {
            return Ok(());
        }
        // The parser would join two strings without a comma between them.
        for (index, token) in tokens.iter().enumerate() {
            match (index % 2, token.text) {
                (0, name) if token.is_name() => self.escape(*token, name),
                (0, _) => return token.refuse("expected a name without quotes"),
                (_, "," | ";") => {}
                _ => return token.refuse("expected ',' or ';'"),
            }
        }
        Ok(())
    }

    /// Before the options of extension ranges, the parser takes no single number.
    fn ranges(&mut self, tokens: &[Token<'_>]) {
        let open = tokens.iter().position(|it| it.text == "[");
        if let [.., before, last] = &tokens[..open.unwrap_or(0)]
            && before.text != "to"
        {
            self.insert(last.end(), &format!(" to {}", last.text));
        }
    }

    /// The list in brackets at the end of a statement.
    fn options(&mut self, tokens: &[Token<'_>]) -> Outcome {
        let open = tokens.iter().position(|it| it.text == "[");
        let [list @ .., close, _] = &tokens[open.unwrap_or(tokens.len())..] else {
            return Ok(());
        };
        // Each item begins with the `[` or the comma before it.
        let (mut depth, mut is_open) = (0, false);
        for item in list.chunk_by(|_, next| {
            depth += next.nesting();
            depth > 0 || next.text != ","
        }) {
            if self.option(&item[1..])? {
                self.blank(item);
            } else if !std::mem::replace(&mut is_open, true) {
                self.bytes[item[0].start] = b'[';
            }
        }
        if !is_open && close.text == "]" {
            self.blank(&[*close]);
        }
        Ok(())
    }

    /// Whether an option is to be left out as a whole.
    fn option(&mut self, tokens: &[Token<'_>]) -> Outcome<bool> {
        match (word(tokens, 0), word(tokens, 1), word(tokens, 2)) {
            ("packed", "=", _) => tokens[0]
                .refuse("an edition has no option packed: use features.repeated_field_encoding"),
            ("features", ".", name) => Ok(name == "(" || STYLE_FEATURES.contains(&name)),
            ("features", "=", "{") => {
                self.features(&tokens[3..]);
                Ok(false)
            }
            _ => Ok(false),
        }
    }

    /// Several features in the text format. Only those of a language have brackets.
    fn features(&mut self, mut tokens: &[Token<'_>]) {
        while let [first, rest @ ..] = tokens {
            let mut depth = 0;
            let mut ends_block = |it: &Token<'_>| {
                depth += it.nesting();
                depth == 0 && matches!(it.text, "}" | ">")
            };
            let last = match first.text {
                "[" => tokens.iter().position(&mut ends_block),
                name => STYLE_FEATURES.contains(&name).then_some(2),
            };
            tokens = match last.filter(|it| *it < tokens.len()) {
                Some(last) => {
                    let end = last + 1 + usize::from(matches!(word(tokens, last + 1), "," | ";"));
                    self.blank(&tokens[..end]);
                    &tokens[end..]
                }
                None if first.text == "[" => &[],
                None => rest,
            };
        }
    }

    fn blank(&mut self, tokens: &[Token<'_>]) {
        for token in tokens {
            self.bytes[token.start..token.end()].fill(b' ');
        }
    }

    fn insert(&mut self, offset: usize, text: &str) {
        self.insertions.push((offset, text.to_owned()));
    }

    fn finish(mut self) -> Rewritten {
        self.insertions.sort_by_key(|(offset, _)| *offset);
        let (mut content, mut inserted, mut copied) = (String::new(), Vec::new(), 0);
        for (offset, text) in &self.insertions {
            content += &String::from_utf8_lossy(&self.bytes[copied..*offset]);
            inserted.push(content.len()..content.len() + text.len());
            content += text;
            copied = *offset;
        }
        content += &String::from_utf8_lossy(&self.bytes[copied..]);
        Rewritten {
            content,
            inserted,
            edition: self.edition,
            option_imports: self.option_imports,
        }
    }
}

impl Token<'_> {
    fn end(self) -> usize {
        self.start + self.text.len()
    }

    fn is_string(self) -> bool {
        self.text.starts_with(['"', '\''])
    }

    fn is_name(self) -> bool {
        self.text
            .starts_with(|it: char| it.is_ascii_alphabetic() || it == '_')
    }

    /// 1 if it opens a bracket, and -1 if it closes one. The text format has `<` for `{`.
    fn nesting(self) -> isize {
        match self.text {
            "{" | "[" | "<" => 1,
            "}" | "]" | ">" => -1,
            _ => 0,
        }
    }

    fn refuse<T>(self, cause: &str) -> Outcome<T> {
        Err((self.start, cause.to_owned()))
    }
}

/// The value of a string, as the parser reads its escapes.
fn unquoted(string: &str) -> Option<String> {
    let file = File::from_source("", &format!("option a = {string};")).ok()?;
    let options = file.file_descriptor_proto().options.as_ref()?;
    String::from_utf8(options.uninterpreted_option.first()?.string_value.clone()?).ok()
}

fn word<'a>(tokens: &[Token<'a>], index: usize) -> &'a str {
    tokens.get(index).map_or("", |it| it.text)
}

/// Whether a statement begins as `optional group Name =`, with or without a label.
fn is_group(tokens: &[Token<'_>]) -> bool {
    let start = label_length(tokens);
    word(tokens, start) == "group" && word(tokens, start + 2) == "="
}

fn label_length(tokens: &[Token<'_>]) -> usize {
    usize::from(matches!(
        word(tokens, 0),
        "optional" | "required" | "repeated"
    ))
}

fn is_in_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

fn tokens(content: &str) -> impl Iterator<Item = Token<'_>> {
    let mut rest = content;
    std::iter::from_fn(move || {
        rest = rest.trim_start();
        let (first, start) = (rest.chars().next()?, content.len() - rest.len());
        let length = match first {
            '"' | '\'' => string(rest.as_bytes()).map_or(1, str::len),
            _ if is_in_word(first) => rest.find(|it| !is_in_word(it)).unwrap_or(rest.len()),
            _ => first.len_utf8(),
        };
        let (text, after) = rest.split_at(length);
        rest = after;
        Some(Token { text, start })
    })
}
