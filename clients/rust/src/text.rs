//! Text as people type and save it: with a byte order mark, CRLF or spaces.

/// The text of a file: UTF-16 if its byte order mark says so, as Windows PowerShell writes it, otherwise UTF-8.
pub(crate) fn decode(bytes: &[u8]) -> String {
    let unit: fn([u8; 2]) -> u16 = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return String::from_utf8_lossy(bytes).into_owned(),
    };
    let units: Vec<_> = bytes.as_chunks().0.iter().copied().map(unit).collect();
    String::from_utf16_lossy(&units)
}

/// Without the white space and the byte order mark around it.
pub(crate) fn trim(text: &str) -> &str {
    text.trim_matches(|letter: char| letter.is_whitespace() || letter == '\u{feff}')
}

/// The entries of lists that have commas or line breaks between them.
pub(crate) fn entries(lists: &[String]) -> Vec<String> {
    let all = lists.iter().flat_map(|list| list.split([',', '\n']));
    let all = all.map(trim).filter(|entry| !entry.is_empty());
    all.map(str::to_owned).collect()
}
