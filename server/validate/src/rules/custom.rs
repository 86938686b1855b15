//! Compiles the rules in CEL: those of one declaration, and the predefined ones with which users extend the standard rules.

use std::{
    collections::{HashMap, hash_map::Entry},
    sync::Arc,
};

use kelda_cel::{Compiler, Predefined, This};
use kelda_schema::wire::WireType;
use prost::Message as _;
use prost_reflect::{DescriptorPool, ExtensionDescriptor};

use super::{
    Custom,
    declared::{Compiled, Declared, Unenforced},
};
use crate::error::clip;

/// Users extend the standard rules from this number on.
const EXTENSION_MIN: u32 = 1000;
/// The number of `buf.validate.predefined` in the options of an extension.
const PREDEFINED: u32 = 1160;

/// The predefined rules in use, by the full name of their extension. Thousands of fields may use one with large options.
#[derive(Default)]
pub(super) struct Definitions(HashMap<String, Vec<Text>>);

/// A `buf.validate.Rule`.
struct Text {
    id: String,
    message: String,
    expression: String,
}

/// `short` and `full` are the numbers of `cel_expression` and `cel`.
pub(super) fn own(
    cel: &mut Compiler,
    rules: &mut Declared<'_>,
    [short, full]: [u32; 2],
    this: This<'_>,
) -> Compiled<Vec<Custom>> {
    let expressions = rules.texts(short)?.into_iter();
    let mut texts = Vec::from_iter(expressions.map(|it| Text::new([it, "", it])));
    texts.extend(Text::list(rules, full)?);
    let mut compiled = Vec::new();
    for text in &texts {
        compiled.extend(text.compile(cel, rules, this, None)?);
    }
    Ok(compiled)
}

impl Definitions {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes the extensions from the rules of one family. Their CEL sees the standard rules too, so those must still be unread.
    pub(super) fn apply(
        &mut self,
        cel: &mut Compiler,
        rules: &mut Declared<'_>,
        pool: &DescriptorPool,
        this: This<'_>,
    ) -> Compiled<Vec<Custom>> {
        let numbers = Vec::from_iter(rules.numbers(EXTENSION_MIN..));
        let mut compiled = Vec::new();
        if numbers.is_empty() {
            return Ok(compiled);
        }
        let encoded = Arc::<[u8]>::from(rules.encode(..));
        for number in numbers {
            rules.remove(number);
            let Some(extension) = find(pool, rules.name, number) else {
                rules.skip(format!(
                    "no imported file declares the predefined rule {number}"
                ))?;
                continue;
            };
            let texts = match self.0.entry(extension.full_name().to_owned()) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(definition(&extension, rules.unenforced)?),
            };
            let predefined = Predefined {
                extension: &extension,
                rules: &encoded,
            };
            for text in texts.iter() {
                compiled.extend(text.compile(cel, rules, this, Some(predefined))?);
            }
        }
        Ok(compiled)
    }
}

impl Text {
    fn new([id, message, expression]: [&str; 3]) -> Self {
        Self {
            id: clip(if id.is_empty() { "cel" } else { id }),
            message: match message {
                "" => clip(&format!("must satisfy {expression:?}")),
                _ => clip(message),
            },
            expression: expression.to_owned(),
        }
    }

    fn list(rules: &mut Declared<'_>, number: u32) -> Compiled<Vec<Self>> {
        let mut texts = Vec::new();
        for raw in rules.list(number, WireType::Bytes)? {
            let mut rule = rules.parse("cel", &[raw])?;
            let parts = [rule.text(1)?, rule.text(2)?, rule.text(3)?];
            texts.push(Self::new(parts.map(Option::unwrap_or_default)));
            rule.finish()?;
        }
        Ok(texts)
    }

    fn compile(
        &self,
        cel: &mut Compiler,
        rules: &Declared<'_>,
        this: This<'_>,
        predefined: Option<Predefined<'_>>,
    ) -> Compiled<Option<Custom>> {
        let compiled = match predefined {
            Some(predefined) => cel.predefined(&self.expression, this, predefined),
            None => cel.rule(&self.expression, this),
        };
        match compiled {
            Ok(rule) => Ok(Some(Custom {
                id: self.id.clone(),
                message: self.message.clone(),
                rule,
            })),
            Err(error) => rules.skip_refused(cel, &self.id, error).map(|()| None),
        }
    }
}

fn find(pool: &DescriptorPool, family: &str, number: u32) -> Option<ExtensionDescriptor> {
    let all = pool.get_message_by_name("buf.validate.FieldRules")?;
    let kind = all.get_field_by_name(family)?.kind();
    kind.as_message()?.get_extension(number)
}

/// An extension without CEL is an annotation, and checks nothing.
fn definition(extension: &ExtensionDescriptor, unenforced: &Unenforced) -> Compiled<Vec<Text>> {
    let options = extension.options().encode_to_vec();
    let mut options = Declared::of(unenforced, extension.full_name(), "field", &options)?;
    let mut rules = options.child(PREDEFINED, "predefined")?;
    let texts = Text::list(&mut rules, 1)?;
    rules.finish()?;
    Ok(texts)
}
