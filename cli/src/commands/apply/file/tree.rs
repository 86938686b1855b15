//! YAML as a tree of text with line numbers.
//!
//! The library's own deserializer guesses types, and would turn the name `1e3` into a number. So this takes its parser's
//! events, and the type of each value follows from its key.

use std::{
    collections::{HashMap, HashSet},
    rc::Rc,
};

use kelda_server::config::text::word;
use serde_saphyr::granit_parser::{ErrorKind, Event, Parser, ScalarKind, ScanError, Tag};

use super::Mistake;

const DEPTH_MAX: usize = 32;
/// Most bytes of a document in which every alias is expanded.
const WEIGHT_MAX: usize = 128 << 20;
/// What a value weighs beside its text.
const NODE_WEIGHT: usize = 64;
const MERGE_KEY: &str = "<<";
const QUOTE: &str = "put the value in quotes";

/// A value. Aliases share it.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) line: usize,
    pub(super) content: Content,
    weight: usize,
    height: usize,
}

#[derive(Debug)]
pub(super) enum Content {
    Empty,
    Text(String),
    List(Vec<Rc<Node>>),
    /// Merged entries come last.
    Map(Vec<Entry>),
}

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) key: Rc<str>,
    pub(super) line: usize,
    pub(super) value: Rc<Node>,
    pub(super) is_merged: bool,
}

/// A list or map whose end has not come yet.
struct Open {
    line: usize,
    anchor: usize,
    /// Of a map: keys and values in turn.
    children: Vec<Rc<Node>>,
    weight_before: usize,
}

#[derive(Default)]
struct Builder {
    open: Vec<Open>,
    anchors: HashMap<usize, Rc<Node>>,
    root: Option<Rc<Node>>,
    weight: usize,
}

/// The only document of `text` that has content.
pub(super) fn parse(text: &str) -> Result<Rc<Node>, Mistake> {
    let mut builder = Builder::default();
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| explain(&error, text))?;
        builder.take(event, span.start.line())?;
    }
    let cause = "the file is empty: begin it with topics: or groups:";
    builder.root.ok_or_else(|| Mistake::at(1, cause))
}

impl Builder {
    fn take(&mut self, event: Event<'_>, line: usize) -> Result<(), Mistake> {
        match event {
            Event::Scalar {
                value,
                style,
                anchor_id,
                tag,
                ..
            } => {
                check_tag(tag.as_deref(), line)?;
                let weight = NODE_WEIGHT + value.len();
                self.grow(weight, 0, line)?;
                // The parser reports a missing value as a tilde too.
                let content = match style.kind() == ScalarKind::Plain && value == "~" {
                    true => Content::Empty,
                    false => Content::Text(value.into_owned()),
                };
                let node = Node {
                    line,
                    content,
                    weight,
                    height: 0,
                };
                self.add(Rc::new(node), anchor_id)
            }
            Event::SequenceStart { anchor_id, tag, .. }
            | Event::MappingStart { anchor_id, tag, .. } => {
                check_tag(tag.as_deref(), line)?;
                self.open.push(Open {
                    line,
                    anchor: anchor_id,
                    children: Vec::new(),
                    weight_before: self.weight,
                });
                self.grow(NODE_WEIGHT, 0, line)
            }
            Event::SequenceEnd { .. } => self.close(|children| Ok(Content::List(children))),
            Event::MappingEnd { .. } => self.close(|children| entries(&children).map(Content::Map)),
            Event::Alias { anchor_id, .. } => {
                let node = self.anchors.get(&anchor_id).cloned();
                let cause = "an alias cannot be inside of its own anchor";
                let node = node.ok_or_else(|| Mistake::at(line, cause))?;
                self.grow(node.weight, node.height, line)?;
                self.add(node, 0)
            }
            _ => Ok(()),
        }
    }

    fn grow(&mut self, weight: usize, height: usize, line: usize) -> Result<(), Mistake> {
        self.weight += weight;
        if self.open.len() + height > DEPTH_MAX {
            let cause = format!("the file is nested more than {DEPTH_MAX} levels deep");
            return Err(Mistake::at(line, cause));
        }
        if self.weight > WEIGHT_MAX {
            let cause = "the file has too many values, with its aliases expanded: split it";
            return Err(Mistake::at(line, cause));
        }
        Ok(())
    }

    fn close(
        &mut self,
        content: impl FnOnce(Vec<Rc<Node>>) -> Result<Content, Mistake>,
    ) -> Result<(), Mistake> {
        let Some(open) = self.open.pop() else {
            return Ok(());
        };
        let node = Node {
            line: open.line,
            weight: self.weight - open.weight_before,
            height: 1 + open.children.iter().map(|it| it.height).max().unwrap_or(0),
            content: content(open.children)?,
        };
        self.add(Rc::new(node), open.anchor)
    }

    fn add(&mut self, node: Rc<Node>, anchor: usize) -> Result<(), Mistake> {
        if anchor != 0 {
            self.anchors.insert(anchor, Rc::clone(&node));
        }
        match (self.open.last_mut(), &node.content) {
            (Some(open), _) => open.children.push(node),
            (None, Content::Empty) => {}
            (None, _) if self.root.is_none() => self.root = Some(node),
            (None, _) => {
                let cause = "a second document begins after ---: join the two, or apply them as separate files";
                return Err(Mistake::at(node.line, cause));
            }
        }
        Ok(())
    }
}

fn entries(children: &[Rc<Node>]) -> Result<Vec<Entry>, Mistake> {
    let (mut entries, mut lines, mut merged) = (Vec::new(), HashMap::new(), Vec::new());
    for [key, value] in children.as_chunks::<2>().0 {
        let Content::Text(text) = &key.content else {
            let cause = "a key must be a name: fill in any template first, and put a value that begins with { in quotes";
            return Err(Mistake::at(key.line, cause));
        };
        if text == MERGE_KEY {
            match &value.content {
                Content::List(maps) => merged.extend(maps.iter().map(|it| (key.line, it))),
                _ => merged.push((key.line, value)),
            }
        } else if let Some(first) = lines.insert(text.as_str(), key.line) {
            return Err(Mistake::repeated(key.line, first));
        } else {
            entries.push(Entry {
                key: text.as_str().into(),
                line: key.line,
                value: Rc::clone(value),
                is_merged: false,
            });
        }
    }
    let mut known: HashSet<&str> = lines.into_keys().collect();
    for (line, map) in merged {
        let Content::Map(offered) = &map.content else {
            let cause = "<< takes the alias of a map, or a list of those";
            return Err(Mistake::at(line, cause));
        };
        for entry in offered {
            if known.insert(&entry.key) {
                entries.push(Entry {
                    is_merged: true,
                    ..entry.clone()
                });
            }
        }
    }
    Ok(entries)
}

/// A filter that begins with `!` would silently lose its negation.
fn check_tag(tag: Option<&Tag>, line: usize) -> Result<(), Mistake> {
    match tag.map(Tag::core_suffix) {
        None | Some(Some(_)) => Ok(()),
        Some(None) => Err(Mistake::at(
            line,
            format!("YAML takes a leading ! for a tag: {QUOTE}"),
        )),
    }
}

/// The parser names the rule of the grammar. The line itself often tells the cause better.
fn explain(error: &ScanError, text: &str) -> Mistake {
    let number = error.marker().line();
    let line = text.lines().nth(number.saturating_sub(1));
    let line = line.unwrap_or_default();
    let indentation = &line[..line.len() - line.trim_start().len()];
    let value = line.split_once(": ").map_or("", |it| it.1.trim_start());
    let is_conflict = ["<<<<<<<", "=======", ">>>>>>>"].map(|it| line.starts_with(it));
    let cause = match error.kind() {
        _ if indentation.contains('\t') => "a tab indents this line: use spaces".to_owned(),
        _ if is_conflict.contains(&true) => "this is the marker of a merge conflict".to_owned(),
        _ if line.starts_with("```") => "this is a fence of Markdown: remove it".to_owned(),
        ErrorKind::UnknownAnchor => {
            format!("no anchor before this alias has its name: if it is no alias, {QUOTE}")
        }
        ErrorKind::MissingAnchorOrAliasName => {
            format!("YAML takes a leading * or & for an alias or an anchor: {QUOTE}")
        }
        _ if value.starts_with(['!', '"', '\'', '@', '`', '%']) || value.contains(": ") => {
            format!(
                "{}: put the whole value in one pair of quotes",
                error.info()
            )
        }
        ErrorKind::MappingValueNotAllowed
        | ErrorKind::ExpectedBlockMappingKey
        | ErrorKind::SimpleKeyExpected
        | ErrorKind::InvalidSimpleKey => format!(
            "{}: check the indentation here and above, and that a colon and a space follow each key",
            error.info()
        ),
        _ => error.info(),
    };
    Mistake::at(number, cause)
}

impl Node {
    /// The line of the last key of `path` that the file has.
    pub(super) fn line_of(&self, path: &[String]) -> Option<usize> {
        let (Content::Map(entries), [key, rest @ ..]) = (&self.content, path) else {
            return None;
        };
        let exact = entries.iter().find(|it| *it.key == **key);
        let entry = exact.or_else(|| entries.iter().find(|it| word(&it.key) == word(key)))?;
        entry.value.line_of(rest).or(Some(entry.line))
    }
}
