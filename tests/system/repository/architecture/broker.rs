//! The modules of the broker keep the order that `ARCHITECTURE.md` draws.

use std::{collections::HashMap, fs, sync::LazyLock};

use super::source::{Source, Violation};

const SOURCES: &str = "server/broker/src/";
/// The files that put the modules together, and so may name all of them.
const MAKERS: [&str; 4] = ["lib.rs", "wiring.rs", "testing.rs", "tests.rs"];

/// The folder of each module, and its line in the drawing.
static DRAWN: LazyLock<HashMap<String, (String, usize)>> = LazyLock::new(|| {
    let page = read("ARCHITECTURE.md");
    let lines = page.lines().skip_while(|it| *it != "features/");
    let (mut drawn, mut folder) = (HashMap::new(), "");
    for (row, line) in lines.take_while(|it| *it != "```").enumerate() {
        folder = line.strip_suffix('/').unwrap_or(folder);
        if let Some(names) = line.split("  ").nth(1) {
            let place = |name: &str| (name.to_owned(), (folder.to_owned(), row));
            drawn.extend(names.split(", ").map(place));
        }
    }
    drawn
});

/// The module of each name that the root of the crate imports or exports.
static OWNERS: LazyLock<HashMap<String, String>> = LazyLock::new(|| {
    let root = Source::new("lib.rs", &read(&format!("{SOURCES}lib.rs")));
    let words = words(&root);
    let uses = (1..words.len()).filter(|at| words[at - 1] == "use");
    uses.flat_map(|at| expand(&mut &words[at..], Vec::new()))
        .filter_map(|path| Some((path.last()?.to_string(), path[0].to_owned())))
        .collect()
});

/// Finds a module that is not where it is drawn, uses one that is not below it, or adds methods for lower ones to call.
pub(crate) fn order(source: &Source) -> Vec<Violation> {
    let file = source.path.strip_prefix(SOURCES);
    let Some(file) = file.filter(|it| !MAKERS.contains(it)) else {
        return Vec::new();
    };
    let name = file.trim_end_matches(".rs").trim_end_matches("/mod");
    let (folder, name) = name.split_once('/').unwrap_or(("", name));
    let module: Vec<_> = name.split('/').collect();
    let Some((_, row)) = DRAWN.get(module[0]).filter(|it| it.0 == folder) else {
        return vec![source.violation(1, "ARCHITECTURE.md draws no such module in this folder")];
    };
    let (words, is_feature) = (words(source), folder == "features");
    let (mut found, mut foreign) = (Vec::new(), Vec::new());
    for (at, token) in source.tokens().iter().enumerate().skip(1) {
        if !matches!(words[at..], ["crate" | "super" | "self", "::" | "as", ..])
            || words[at - 1] == "::"
        {
            continue;
        }
        let mut here = module.clone();
        here.extend(token.modules.iter().map(String::as_str));
        for path in expand(&mut &words[at..], here.clone()) {
            let head = *path.first().unwrap_or(&"crate");
            let used = OWNERS.get(head).map_or(head, |it| it);
            let is_allowed = match used {
                _ if used == module[0] => continue,
                "Config" | "Resources" | "Threads" => is_feature,
                "Broker" | "testing" => here.contains(&"tests"),
                _ => DRAWN.get(used).is_some_and(|it| it.1 > *row),
            };
            if !is_allowed {
                let message = format!("ARCHITECTURE.md does not draw {used} below {}", module[0]);
                found.push(source.violation(token.line, message));
            }
            foreign.extend(path.last().filter(|_| is_feature));
        }
    }
    found.extend(leaked_methods(source, &foreign, module.len() == 1));
    found
}

/// The call of a method needs no import. So a feature must keep to itself those that it adds to the types of other modules.
fn leaked_methods(source: &Source, foreign: &[&str], is_top: bool) -> Vec<Violation> {
    let (words, mut depth, mut found) = (words(source), 0, Vec::new());
    let mut is_foreign = false;
    for (at, token) in source.tokens().iter().enumerate() {
        match words[at..] {
            ["impl", ..] if depth == 0 => {
                let mut angles = 0;
                for word in words[at..].iter().take_while(|it| **it != "{") {
                    angles += i32::from(*word == "<") - i32::from(*word == ">");
                    is_foreign |= angles == 0 && foreign.contains(word);
                }
            }
            ["{", ..] => depth += 1,
            ["}", ..] => (depth, is_foreign) = (depth - 1, is_foreign && depth > 1),
            ["pub", "(", "in", "crate", "::", ..] => {}
            ["pub", "(", "super", ..] if !is_top => {}
            ["pub", ..] if is_foreign => {
                let message = "lower modules could call this method: make it a function";
                found.push(source.violation(token.line, message));
            }
            _ => {}
        }
    }
    found
}

/// Consumes a path or a tree of them that stands in the module `path`, and returns each from the root of the crate.
fn expand<'a>(words: &mut &[&'a str], mut path: Vec<&'a str>) -> Vec<Vec<&'a str>> {
    match words.split_off_first().copied() {
        Some("{") => {
            let mut paths = Vec::new();
            while let Some(next) = words.first().filter(|it| **it != "}") {
                match *next {
                    "," => *words = &words[1..],
                    "as" => *words = &words[2..],
                    _ => paths.extend(expand(words, path.clone())),
                }
            }
            words.split_off_first();
            return paths;
        }
        Some("crate") => path.clear(),
        Some("super") => _ = path.pop(),
        Some("self") | None => {}
        Some(name) => path.push(name),
    }
    if words.first() != Some(&"::") {
        return vec![path];
    }
    *words = &words[1..];
    expand(words, path)
}

fn words(source: &Source) -> Vec<&str> {
    source.tokens().iter().map(|it| it.text.as_str()).collect()
}

fn read(path: &str) -> String {
    fs::read_to_string(support::root().join(path)).expect("it is in the repository")
}
