//! Compares the public API of the Rust library with a release, by the README's table of compatibility.
//!
//! The arguments are two folders with the JSON of rustdoc: the release's, and today's.

use std::collections::{BTreeSet, HashMap};
use std::error::Error;
use std::{env, fs};

use rustdoc_types::{Attribute, Crate, Id, Item, ItemEnum, StructKind, VariantKind};

/// The broker's own messages and its bounds of requests, and traits that no program on stable Rust can name.
const IGNORED: [&str; 6] = [
    "kelda_proto::internal",
    "impl kelda_proto::codec::Guard for",
    // Only 0.4 has these adapters, for hidden traits of its broker.
    "Service for T",
    "core::marker::Freeze",
    "core::marker::StructuralPartialEq",
    "core::marker::UnsafeUnpin",
];

fn main() -> Result<(), Box<dyn Error>> {
    let [_, released, today] = &Vec::from_iter(env::args())[..] else {
        return Err("name the folder of the release, and today's".into());
    };
    let mut broken = 0;
    // The JSON of the client has only the names of what it re-exports.
    for name in ["kelda_proto", "kelda_client"] {
        let released = promises(&format!("{released}/{name}.json"))?;
        let today = promises(&format!("{today}/{name}.json"))?;
        for promise in released.difference(&today) {
            eprintln!("removed or changed: {promise}");
            broken += 1;
        }
        println!("{name}: compared {} released items", released.len());
    }
    if broken > 0 {
        return Err("these changes break released programs: add a method or a type instead".into());
    }
    Ok(())
}

/// One line for each public item, and one for each list of members that may not grow.
fn promises(file: &str) -> Result<BTreeSet<String>, Box<dyn Error>> {
    let Crate { index, paths, .. } = serde_json::from_slice(&fs::read(file)?)?;
    let api = public_api::Builder::from_rustdoc_json(file)
        .omit_blanket_impls(true)
        .sorted(false)
        .build()?;
    let is_generated = |id| {
        paths
            .get(&id)
            .is_some_and(|it| it.path.iter().any(|it| it == "generated"))
    };
    let mut lines = BTreeSet::new();
    let mut ignored = BTreeSet::new();
    // Without sorting, an item comes before its members.
    for public in api.items() {
        let (line, item) = (public.to_string(), &index[&public.id()]);
        let is_negative = matches!(&item.inner, ItemEnum::Impl(it) if it.is_negative);
        // No message can stay `Copy` once it gains a string or a list.
        let may_go = line.starts_with("impl core::marker::Copy for")
            && public.parent_id().is_some_and(is_generated);
        let is_inside = public.parent_id().is_some_and(|it| ignored.contains(&it));
        if is_negative || may_go || is_inside || IGNORED.iter().any(|it| line.contains(it)) {
            ignored.insert(item.id);
            continue;
        }
        let may_grow = is_generated(item.id) || item.attrs.contains(&Attribute::NonExhaustive);
        if !may_grow && let Some(members) = members(item, &index) {
            let names =
                BTreeSet::from_iter(members.iter().filter_map(|it| index[it].name.as_ref()));
            lines.insert(format!("{line} has exactly {names:?}"));
        }
        lines.insert(line);
    }
    Ok(lines)
}

/// The members that a literal, a `match` or an `impl` has to name, if a user can write one.
fn members(item: &Item, index: &HashMap<Id, Item>) -> Option<Vec<Id>> {
    let is_required = |id: &Id| !matches!(&index[id].inner, ItemEnum::Function(it) if it.has_body);
    match &item.inner {
        ItemEnum::Struct(it) => match &it.kind {
            StructKind::Plain {
                fields,
                has_stripped_fields: false,
            } => Some(fields.clone()),
            StructKind::Unit => Some(Vec::new()),
            _ => None,
        },
        ItemEnum::Variant(it) => match &it.kind {
            VariantKind::Struct { fields, .. } => Some(fields.clone()),
            VariantKind::Plain => Some(Vec::new()),
            VariantKind::Tuple(_) => None,
        },
        ItemEnum::Enum(it) => Some(it.variants.clone()),
        ItemEnum::Trait(it) => Some(it.items.iter().copied().filter(is_required).collect()),
        _ => None,
    }
}
