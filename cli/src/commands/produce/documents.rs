//! Finds the messages in lines of JSON: one per line, pretty-printed, or in an array.
//!
//! It only matches brackets. Where the text is no JSON, it ends the document at once, and the encoder names the mistake.

use bytes::Bytes;

use super::json::LINE_BYTES_MAX;

/// The text of one message.
#[derive(Debug, Default)]
pub(super) struct Document {
    /// Number of its first line.
    pub(super) line: u64,
    pub(super) key: Option<Bytes>,
    pub(super) text: Vec<u8>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("line {0} begins a message of more than {LINE_BYTES_MAX} bytes of JSON")]
    TooLong(u64),
    #[error("line {0} begins an array that has no end")]
    OpenArray(u64),
}

#[derive(Default)]
pub(super) struct Documents {
    /// Whether an array is one message, as for google.protobuf.ListValue.
    keeps_arrays: bool,
    /// The first line of the array that is open.
    array_line: Option<u64>,
    key: Option<Bytes>,
    open: Option<Document>,
    /// Open brackets of that document.
    depth: usize,
    /// Whether its last token demands a value.
    expects_value: bool,
}

impl Documents {
    pub(super) fn new(keeps_arrays: bool) -> Self {
        Self {
            keeps_arrays,
            ..Self::default()
        }
    }

    /// Whether the next line begins something new, and so may have a key.
    pub(super) fn is_idle(&self) -> bool {
        self.open.is_none() && self.array_line.is_none()
    }

    /// Returns the documents that this line completes.
    pub(super) fn line(
        &mut self,
        line: u64,
        key: Option<Bytes>,
        mut text: &[u8],
    ) -> Result<Vec<Document>, Error> {
        if self.is_idle() {
            match text.trim_ascii_start() {
                [] if key.is_none() => {}
                [b'{', ..] => {}
                [b'[', ..] if self.keeps_arrays => {}
                [b'[', rest @ ..] if matches!(rest.trim_ascii_start(), [] | [b'{' | b']', ..]) => {
                    (self.array_line, text) = (Some(line), rest);
                }
                _ => {
                    return Ok(vec![Document {
                        line,
                        key,
                        text: text.to_vec(),
                    }]);
                }
            }
            self.key = key;
        }
        let mut complete = Vec::new();
        let mut is_string_open = false;
        while let Some(&first) = text.first() {
            let length = if first == b'"' {
                string_length(text)
            } else {
                Some(1)
            };
            is_string_open = length.is_none();
            let token;
            (token, text) = text.split_at(length.unwrap_or(text.len()));
            complete.extend(self.token(line, token));
        }
        match &mut self.open {
            _ if self.depth == 0 || is_string_open => complete.extend(self.take()),
            Some(open) if open.text.len() > LINE_BYTES_MAX => {
                return Err(Error::TooLong(open.line));
            }
            Some(open) => open.text.push(b'\n'),
            None => {}
        }
        Ok(complete)
    }

    /// The input has ended. Returns a document that is cut short.
    pub(super) fn end(&mut self) -> Result<Option<Document>, Error> {
        match self.array_line {
            Some(line) => Err(Error::OpenArray(line)),
            None => Ok(self.take()),
        }
    }

    /// Takes a string or one other byte. Returns the document that ends before it.
    fn token(&mut self, line: u64, token: &[u8]) -> Option<Document> {
        let is_between_elements = self.array_line.is_some() && self.depth == 0;
        let is_blank = token.trim_ascii().is_empty();
        let ended = match token {
            _ if is_blank && self.open.is_none() => return None,
            b"," if is_between_elements => return self.take(),
            b"]" if is_between_elements => {
                self.array_line = None;
                return self.take();
            }
            // A line that is cut short must not swallow all that follow.
            b"{" if !self.expects_value => self.take(),
            _ => None,
        };
        match token {
            b"{" | b"[" => self.depth += 1,
            b"}" | b"]" => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        if !is_blank {
            self.expects_value = matches!(token, b":" | b"," | b"[");
        }
        let begin = || Document {
            line,
            key: self.key.clone(),
            text: Vec::new(),
        };
        self.open
            .get_or_insert_with(begin)
            .text
            .extend_from_slice(token);
        ended
    }

    fn take(&mut self) -> Option<Document> {
        self.depth = 0;
        let mut document = self.open.take()?;
        document.text.truncate(document.text.trim_ascii_end().len());
        Some(document)
    }
}

/// Bytes of the string at the start of `text` with its quotes, if it has an end.
fn string_length(text: &[u8]) -> Option<usize> {
    let mut end = 1;
    loop {
        match text.get(end)? {
            b'"' => return Some(end + 1),
            b'\\' => end += 2,
            _ => end += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};
    use serde_json::{Value, json};

    use super::*;

    fn split(mut documents: Documents, input: &str) -> Result<Vec<(u64, String)>, Error> {
        let mut all = Vec::new();
        for (number, line) in (1..).zip(input.lines()) {
            all.extend(documents.line(number, None, line.as_bytes())?);
        }
        all.extend(documents.end()?);
        let texts = all
            .into_iter()
            .map(|it| (it.line, String::from_utf8(it.text).expect("text")));
        Ok(texts.collect())
    }

    #[test]
    fn each_document_has_its_first_line_and_a_broken_one_ends_early() {
        for (input, expected) in [
            ("{}\n\n {\n}{}", "1:{}|3:{\n}|4:{}"),
            ("[\n{},\n{\n}\n]\n[]\n[{}]", "2:{}|3:{\n}|7:{}"),
            ("{\"a\":1\n{}", "1:{\"a\":1|2:{}"),
            ("{\"a\n}", "1:{\"a|2:}"),
            ("{} and\n[INFO] {\n{\"a\":", "1:{} and|2:[INFO] {|3:{\"a\":"),
        ] {
            let found = split(Documents::default(), input).unwrap().into_iter();
            let found = Vec::from_iter(found.map(|(line, text)| format!("{line}:{text}")));
            assert_eq!(found.join("|"), expected);
        }
        assert_eq!(
            split(Documents::new(true), "[{},\n{}]").unwrap(),
            [(1, "[{},\n{}]".to_owned())]
        );
    }

    #[test]
    fn input_without_an_end_is_refused_by_its_first_line() {
        let open = split(Documents::default(), "{}\n[{},\n{}");
        assert!(matches!(open, Err(Error::OpenArray(2))));
        let line = format!("\"{}\",\n", "x".repeat(LINE_BYTES_MAX / 8));
        let endless = split(
            Documents::default(),
            &format!("\n{{\"a\":[\n{}", line.repeat(8)),
        );
        assert!(matches!(endless, Err(Error::TooLong(2))));
    }

    proptest! {
        #[test]
        fn every_layout_gives_the_same_messages(texts in vec(r#"[{}\[\]",:\\ é\n]{0,6}"#, 0..4)) {
            let messages = Vec::from_iter(texts.iter().map(|it| json!({ "a": it, "b": [{ "c": {} }, {}, [it]] })));
            let each = |write: fn(&Value) -> String| Vec::from_iter(messages.iter().map(write));
            for input in [
                each(Value::to_string).join("\n"),
                each(|it| format!("{it:#}")).join("\n"),
                each(|it| format!("{it:#}")).concat(),
                json!(messages).to_string(),
                format!("{:#}", json!(messages)),
            ] {
                let found = split(Documents::default(), &input).unwrap();
                let found: Vec<Value> = found.iter().map(|it| serde_json::from_str(&it.1).unwrap()).collect();
                prop_assert_eq!(&found, &messages);
            }
        }
    }
}
