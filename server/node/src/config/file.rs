//! The TOML file: its keys, and their values as they would stand behind a flag.

use std::{fs::File, io::Read as _, path::Path};

use toml::{Table, Value};

use super::text::{decode, is_blank};

/// Far more than all settings take.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// Tables into which people put all settings, out of habit from other programs.
const WRAPPERS: [&str; 4] = ["kelda", "server", "broker", "node"];

/// A key, with its value or the reason why it has none.
pub(super) type Row = (String, Result<String, String>);

/// Reads the file. Blocks.
pub(super) fn read(path: &Path) -> Result<Vec<Row>, String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|error| error.to_string())?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err("it is larger than 16 MiB: name a TOML file with settings".to_owned());
    }
    let mut rows = Vec::new();
    for (key, value) in parse(&decode(&bytes))? {
        match value {
            Value::Table(table) if WRAPPERS.contains(&key.to_lowercase().as_str()) => {
                rows.extend(table.into_iter().map(row));
            }
            value => rows.push(row((key, value))),
        }
    }
    Ok(rows)
}

fn parse(text: &str) -> Result<Table, String> {
    let error = match text.parse::<Table>() {
        Ok(table) => return Ok(table),
        Err(error) => error,
    };
    // Text from a web page or a word processor has no-break spaces and curly quotes.
    let plain = text.chars().map(|c| match c {
        '“' | '”' => '"',
        c if is_blank(c) && !c.is_ascii() => ' ',
        c => c,
    });
    let table = String::from_iter(plain).parse();
    table.map_err(|_| error.to_string())
}

fn row((key, value): (String, Value)) -> Row {
    let expected = "expected a string, a whole number, true, false, or a list of strings";
    let text = match value {
        Value::String(text) => Ok(text),
        Value::Integer(number) => Ok(number.to_string()),
        Value::Boolean(on) => Ok(on.to_string()),
        Value::Array(elements) => {
            let texts: Option<Vec<&str>> = elements.iter().map(Value::as_str).collect();
            texts.map(|it| it.join(",")).ok_or_else(|| expected.into())
        }
        // Its text is lost: 2.000 may have meant 2000, and 1.10 a rack.
        Value::Float(_) => Err(format!("{expected}, not a fraction: put it in quotes")),
        Value::Datetime(_) => Err(format!("{expected}, not a date: put it in quotes")),
        Value::Table(_) => Err(format!(
            "{expected}, not a table: remove the line [{key}], and give each setting its full name"
        )),
    };
    let text = text.and_then(|text| {
        if text.contains(char::REPLACEMENT_CHARACTER) {
            let cause = "the value has letters in another encoding, such as Latin-1";
            return Err(format!("{cause}: save the file as UTF-8"));
        }
        Ok(text)
    });
    (key, text)
}
