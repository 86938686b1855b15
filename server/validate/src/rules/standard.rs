//! Compiles the standard rules of one type. The numbers are those of the fields in `validate.proto`.

use std::ops::RangeInclusive;

use kelda_cel::Compiler;
use kelda_schema::wire::WireType;
use prost_reflect::Kind;

use super::{
    Source,
    check::{Check, MASK_PATH_BYTES_MAX, Test, paths},
    declared::{Compiled, Declared},
    scalar::{INFINITY, NAN, Raw, Scalar},
};
use crate::{
    formats::{self, Format},
    table::Types,
};

/// The members of `FieldRules.type`.
#[rustfmt::skip]
pub(super) const FAMILIES: [(u32, &str); 22] = [
    (1, "float"), (2, "double"), (3, "int32"), (4, "int64"), (5, "uint32"), (6, "uint64"), (7, "sint32"), (8, "sint64"),
    (9, "fixed32"), (10, "fixed64"), (11, "sfixed32"), (12, "sfixed64"), (13, "bool"), (14, "string"), (15, "bytes"), (16, "enum"),
    (18, "repeated"), (19, "map"), (20, "any"), (21, "duration"), (22, "timestamp"), (28, "field_mask"),
];
const LOWEST: i128 = NAN + 1;

/// The rules of one family, and the checks made of them so far.
pub(super) struct Standard<'a> {
    pub(super) declared: Declared<'a>,
    source: Source,
    scalar: Scalar,
    wire_type: WireType,
    checks: Vec<Check>,
}

/// One end of a range.
struct Bound {
    id: &'static str,
    text: String,
    value: i128,
    /// The nearest value that satisfies it.
    inclusive: i128,
}

type Length = fn(RangeInclusive<i128>) -> Test;

/// The family of rules that fits a type.
pub(super) fn family(kind: &Kind) -> &'static str {
    match kind {
        Kind::Float => "float",
        Kind::Double => "double",
        Kind::Int32 => "int32",
        Kind::Int64 => "int64",
        Kind::Uint32 => "uint32",
        Kind::Uint64 => "uint64",
        Kind::Sint32 => "sint32",
        Kind::Sint64 => "sint64",
        Kind::Fixed32 => "fixed32",
        Kind::Fixed64 => "fixed64",
        Kind::Sfixed32 => "sfixed32",
        Kind::Sfixed64 => "sfixed64",
        Kind::Bool => "bool",
        Kind::String => "string",
        Kind::Bytes => "bytes",
        Kind::Enum(_) => "enum",
        Kind::Message(message) => match message.full_name() {
            "google.protobuf.Any" => "any",
            "google.protobuf.Duration" => "duration",
            "google.protobuf.Timestamp" => "timestamp",
            "google.protobuf.FieldMask" => "field_mask",
            _ => "message",
        },
    }
}

impl<'a> Standard<'a> {
    /// Takes one family from the rules of a field, and leaves the others unenforced.
    pub(super) fn take(
        rules: &mut Declared<'a>,
        family: &'static str,
        kind: &Kind,
        source: Source,
    ) -> Compiled<Self> {
        let mut declared = rules.parse(family, &[])?;
        for (number, name) in FAMILIES {
            if name == family {
                declared = rules.child(number, name)?;
            } else if rules.has(number) {
                rules.remove(number);
                rules.skip_as(name, format!("it does not apply to {family} fields"))?;
            }
        }
        Ok(Self {
            declared,
            source,
            scalar: Scalar::of(kind),
            wire_type: WireType::of(kind, false),
            checks: Vec::new(),
        })
    }

    /// The checks of the size of a list or a map.
    pub(super) fn size(mut self, unit: &str) -> Compiled<Vec<Check>> {
        self.lengths(1, unit, unit, Test::Inside)?;
        self.declared.finish()?;
        Ok(self.checks)
    }

    /// The checks of a single value.
    pub(super) fn value(
        mut self,
        kind: &Kind,
        types: &Types,
        cel: &mut Compiler,
    ) -> Compiled<Vec<Check>> {
        match self.declared.name {
            "message" => {}
            "string" => self.string(cel)?,
            "bytes" => self.bytes(cel)?,
            "any" => self.lists(2)?,
            "timestamp" => self.timestamp()?,
            "field_mask" => self.field_mask()?,
            "bool" => {
                self.constant(1)?;
                self.examples(2)?;
            }
            "enum" => {
                self.constant(1)?;
                if let (true, Kind::Enum(of)) = (self.declared.flag(2)?, kind) {
                    let test = Test::Defined(types.values(of));
                    self.add("defined_only", "be a defined value of the enum", test);
                }
                self.lists(3)?;
                self.examples(5)?;
            }
            "float" | "double" => {
                self.number(1, 9)?;
                if self.declared.flag(8)? {
                    self.add(
                        "finite",
                        "be finite",
                        Test::Inside(1 - INFINITY..=INFINITY - 1),
                    );
                }
            }
            "duration" => self.number(2, 9)?,
            "int64" => self.number(1, 9)?,
            _ => self.number(1, 8)?,
        }
        self.declared.finish()?;
        Ok(self.checks)
    }

    /// `const`, `lt`, `lte`, `gt`, `gte`, `in` and `not_in` follow each other.
    fn number(&mut self, first: u32, examples: u32) -> Compiled {
        self.constant(first)?;
        self.range(first + 1)?;
        self.lists(first + 5)?;
        self.examples(examples)
    }

    fn timestamp(&mut self) -> Compiled {
        self.constant(2)?;
        self.range(3)?;
        if self.declared.flag(7)? {
            self.add("lt_now", "be in the past", Test::FromNow(LOWEST..=0));
        }
        if self.declared.flag(8)? {
            self.add("gt_now", "be in the future", Test::FromNow(0..=i128::MAX));
        }
        if let Some(raw) = self.operand(9)? {
            let span = Scalar::Duration.number(raw);
            let demand = format!("be within {} of now", Scalar::Duration.show(raw));
            self.add("within", &demand, Test::FromNow(-span..=span));
        }
        self.examples(10)
    }

    fn string(&mut self, cel: &mut Compiler) -> Compiled {
        self.constant(1)?;
        self.length(19, "len", "characters", Test::Characters)?;
        self.lengths(2, "len", "characters", Test::Characters)?;
        self.length(20, "len_bytes", "bytes", Test::Bytes)?;
        self.lengths(4, "bytes", "bytes", Test::Bytes)?;
        self.content(6, cel)?;
        self.part(23, "not_contains", "not contain", |it| {
            Test::Contains(it, false)
        })?;
        let is_pgv = self.source == Source::Pgv;
        if is_pgv {
            self.formats(formats::pgv::OF_STRINGS)?;
        }
        self.formats(formats::OF_STRINGS)?;
        let is_strict = self.declared.integer(25)? != Some(0);
        let (name, value): (Format, Format) = match (is_strict, is_pgv) {
            (true, false) => (formats::is_header_name, formats::is_header_value),
            (true, true) => (formats::pgv::is_header_name, formats::is_header_value),
            (false, false) => (
                |it| !it.is_empty() && formats::is_one_line(it),
                formats::is_one_line,
            ),
            (false, true) => (formats::is_one_line, formats::is_one_line),
        };
        match self.declared.integer(24)?.unwrap_or(0) {
            0 => {}
            1 => self.format("well_known_regex.header_name", "an HTTP header name", name),
            2 => self.format(
                "well_known_regex.header_value",
                "an HTTP header value",
                value,
            ),
            other => self
                .declared
                .skip(format!("well_known_regex {other} is unknown"))?,
        }
        self.examples(34)
    }

    fn bytes(&mut self, cel: &mut Compiler) -> Compiled {
        self.constant(1)?;
        self.length(13, "len", "bytes", Test::Bytes)?;
        self.lengths(2, "len", "bytes", Test::Bytes)?;
        if self.declared.has(4) && self.source != Source::Pgv {
            let test = Test::Format(|it| str::from_utf8(it).is_ok());
            self.add("pattern", "be valid UTF-8 to match a pattern", test);
        }
        self.content(4, cel)?;
        self.formats(formats::OF_BYTES)?;
        self.examples(14)
    }

    /// `pattern`, `prefix`, `suffix`, `contains`, `in` and `not_in` follow each other.
    fn content(&mut self, first: u32, cel: &mut Compiler) -> Compiled {
        if let Some(text) = self.declared.text(first)? {
            match cel.pattern(text) {
                Ok(pattern) => {
                    let demand = format!("match the pattern {text:?}");
                    self.add("pattern", &demand, Test::Pattern(pattern));
                }
                Err(error) => self
                    .declared
                    .skip_refused(cel, &self.id("pattern"), error)?,
            }
        }
        self.part(first + 1, "prefix", "start with", Test::Prefix)?;
        self.part(first + 2, "suffix", "end with", Test::Suffix)?;
        self.part(first + 3, "contains", "contain", |it| {
            Test::Contains(it, true)
        })?;
        self.lists(first + 4)
    }

    fn field_mask(&mut self) -> Compiled {
        if let Some(mask) = self.operand(1)? {
            let list: Vec<_> = mask.all(1).collect();
            let test = Test::Mask(paths(mask.bytes).map(<[u8]>::to_vec).collect());
            self.add("const", &format!("equal {}", self.show(&list)), test);
        }
        for (number, id, quantity) in [(2, "in", "only"), (3, "not_in", "no")] {
            let list = self.declared.list(number, WireType::Bytes)?;
            if list.iter().any(|it| it.bytes.len() > MASK_PATH_BYTES_MAX) {
                let message = format!("a path has more than {MASK_PATH_BYTES_MAX} bytes");
                self.declared.skip(message)?;
            } else if !list.is_empty() {
                let demand = format!("have {quantity} paths in {}", self.show(&list));
                let texts = sorted(&list, |it| it.bytes.to_vec());
                self.add(id, &demand, Test::MaskPaths(texts, id == "in"));
            }
        }
        self.examples(4)
    }

    fn constant(&mut self, number: u32) -> Compiled {
        if let Some(raw) = self.operand(number)? {
            let demand = format!("equal {}", self.scalar.show(raw));
            self.add("const", &demand, self.membership(&[raw], true));
        }
        Ok(())
    }

    fn lists(&mut self, first: u32) -> Compiled {
        for (number, id, verb) in [(first, "in", "be"), (first + 1, "not_in", "not be")] {
            let list = self.declared.list(number, self.wire_type)?;
            if self.are_comparable(&list)? && !list.is_empty() {
                let demand = format!("{verb} one of {}", self.show(&list));
                self.add(id, &demand, self.membership(&list, id == "in"));
            }
        }
        Ok(())
    }

    fn membership(&self, list: &[Raw<'_>], wanted: bool) -> Test {
        match self.scalar {
            Scalar::Bytes => Test::Texts(sorted(list, |it| it.bytes.to_vec()), wanted),
            scalar => Test::Numbers(sorted(list, |it| scalar.number(it)), wanted),
        }
    }

    fn range(&mut self, first: u32) -> Compiled {
        let skipped = self.declared.skipped();
        let upper = self.bound(first, [("lt", "less than", -1), ("lte", "at most", 0)])?;
        let lower = self.bound(
            first + 2,
            [("gt", "greater than", 1), ("gte", "at least", 0)],
        )?;
        // One end of an exclusive range would refuse the values beyond the other.
        if self.declared.skipped() > skipped {
            return Ok(());
        }
        let (id, text, test) = match (lower, upper) {
            (None, None) => return Ok(()),
            (Some(it), None) => (
                it.id.to_owned(),
                it.text,
                Test::Inside(it.inclusive..=i128::MAX),
            ),
            (None, Some(it)) => (
                it.id.to_owned(),
                it.text,
                Test::Inside(LOWEST..=it.inclusive),
            ),
            (Some(lower), Some(upper)) if lower.value <= upper.value => (
                format!("{}_{}", lower.id, upper.id),
                format!("{} and {}", lower.text, upper.text),
                Test::Inside(lower.inclusive..=upper.inclusive),
            ),
            (Some(lower), Some(upper)) => (
                format!("{}_{}_exclusive", lower.id, upper.id),
                format!("{} or {}", lower.text, upper.text),
                Test::Outside(upper.inclusive + 1..=lower.inclusive - 1),
            ),
        };
        self.add(&id, &format!("be {text}"), test);
        Ok(())
    }

    /// Reads the strict and the inclusive form of a bound, which are a oneof. A second one stays unread.
    fn bound(
        &mut self,
        first: u32,
        forms: [(&'static str, &str, i128); 2],
    ) -> Compiled<Option<Bound>> {
        for (number, (id, words, step)) in (first..).zip(forms) {
            if let Some(raw) = self.operand(number)? {
                let value = self.scalar.number(raw);
                let text = format!("{words} {}", self.scalar.show(raw));
                return Ok(Some(Bound {
                    id,
                    text,
                    value,
                    inclusive: value + step,
                }));
            }
        }
        Ok(None)
    }

    fn lengths(&mut self, first: u32, name: &str, unit: &str, test: Length) -> Compiled {
        self.length(first, &format!("min_{name}"), unit, test)?;
        self.length(first + 1, &format!("max_{name}"), unit, test)
    }

    fn length(&mut self, number: u32, id: &str, unit: &str, test: Length) -> Compiled {
        if let Some(count) = self.declared.integer(number)?.map(i128::from) {
            let (words, range) = match id.split_once('_') {
                Some(("min", _)) => ("at least", count..=i128::MAX),
                Some(("max", _)) => ("at most", 0..=count),
                _ => ("exactly", count..=count),
            };
            let unit = unit
                .strip_suffix('s')
                .filter(|_| count == 1)
                .unwrap_or(unit);
            self.add(id, &format!("have {words} {count} {unit}"), test(range));
        }
        Ok(())
    }

    fn part(&mut self, number: u32, id: &str, verb: &str, test: fn(Vec<u8>) -> Test) -> Compiled {
        if let Some(raw) = self.operand(number)? {
            let demand = format!("{verb} {}", self.scalar.show(raw));
            self.add(id, &demand, test(raw.bytes.to_vec()));
        }
        Ok(())
    }

    fn formats(&mut self, formats: &[formats::Named]) -> Compiled {
        for (number, id, noun, format) in formats {
            if self.declared.flag(*number)? {
                self.format(id, noun, *format);
            }
        }
        Ok(())
    }

    fn format(&mut self, id: &str, noun: &str, is_valid: Format) {
        if !is_valid(b"") {
            let demand = format!("be {noun}, and is empty");
            self.add(&format!("{id}_empty"), &demand, Test::Bytes(1..=i128::MAX));
        }
        self.add(id, &format!("be {noun}"), Test::Format(is_valid));
    }

    /// Examples are documentation.
    fn examples(&mut self, number: u32) -> Compiled {
        self.declared.list(number, self.wire_type).map(drop)
    }

    fn operand(&mut self, number: u32) -> Compiled<Option<Raw<'a>>> {
        let raw = self.declared.one(number, self.wire_type)?;
        let is_comparable = self.are_comparable(raw.as_slice())?;
        Ok(raw.filter(|_| is_comparable))
    }

    /// Otherwise their rule is unenforced.
    fn are_comparable(&self, list: &[Raw<'_>]) -> Compiled<bool> {
        let are_comparable = list.iter().all(|it| self.scalar.is_comparable(*it));
        if !are_comparable {
            self.declared
                .skip("it compares with NaN or with a time out of range")?;
        }
        Ok(are_comparable)
    }

    fn show(&self, list: &[Raw<'_>]) -> String {
        // More would not fit into a message.
        let shown: Vec<_> = list
            .iter()
            .take(100)
            .map(|it| self.scalar.show(*it))
            .collect();
        format!("[{}]", shown.join(", "))
    }

    fn id(&self, rule: &str) -> String {
        format!("{}.{rule}", self.declared.name)
    }

    fn add(&mut self, rule: &str, demand: &str, test: Test) {
        self.checks
            .push(Check::new(self.id(rule), &format!("must {demand}"), test));
    }
}

fn sorted<T: Ord>(list: &[Raw<'_>], key: impl Fn(Raw<'_>) -> T) -> Vec<T> {
    let mut keys: Vec<_> = list.iter().copied().map(key).collect();
    keys.sort_unstable();
    keys
}
