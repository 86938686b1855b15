//! Random values of a model, as JSON.

use super::model::{Member, Model, NAMES, NUMBER_MAX, Random};

/// A value, and perhaps a further field that its schema does not declare.
pub(super) struct Sample {
    /// The members of the object, each with a comma after it.
    members: String,
    /// Its name and number.
    pub(super) stranger: Option<(&'static str, u32)>,
}

impl Sample {
    pub(super) fn new(model: &Model, random: &mut Random) -> Self {
        let mut members = members(model, 0, random);
        if random.one_in(2) {
            members += &format!("\"item\":{},", object(&self::members(model, 1, random)));
        }
        if random.one_in(2) {
            members += &format!("\"state\":{},", scalar(model, "E", random));
        }
        if random.one_in(2) {
            let payload = self::members(model, 2, random);
            members += &format!(
                "\"any\":{},",
                object(&format!("\"@type\":\"t/Payload\",{payload}"))
            );
        }
        let root = &model.messages[0];
        let unknown = (
            random.pick(&NAMES),
            1 + random.below(NUMBER_MAX as usize) as u32,
        );
        let mut taken = root.members.iter().chain(&root.reserved);
        let stranger = match random.below(4) {
            0 => root.reserved.first().map(|it| (it.name, it.number)),
            1 if taken.all(|it| it.name != unknown.0 && it.number != unknown.1) => Some(unknown),
            _ => None,
        };
        Self { members, stranger }
    }

    pub(super) fn json(&self, with_stranger: bool) -> String {
        let stranger = self.stranger.filter(|_| with_stranger);
        let stranger = stranger.map(|(name, _)| format!("\"{name}\":1,"));
        object(&(self.members.clone() + &stranger.unwrap_or_default()))
    }
}

fn object(members: &str) -> String {
    format!("{{{}}}", members.trim_end_matches(','))
}

fn members(model: &Model, index: usize, random: &mut Random) -> String {
    let mut text = String::new();
    for field in &model.messages[index].members {
        if !random.one_in(3) {
            let camel_case = field.name.replace("_b", "B").replace("_d", "D");
            let name = random.pick(&[field.name, &camel_case]);
            text += &format!("\"{name}\":{},", value(model, field, random));
        }
    }
    text
}

fn value(model: &Model, field: &Member, random: &mut Random) -> String {
    let count = random.below(4);
    let mut item = || scalar(model, field.kind, random);
    match field.label {
        "repeated" => format!("[{}]", Vec::from_iter((0..count).map(|_| item())).join(",")),
        "map" => object(&String::from_iter(
            (0..count).map(|key| format!("\"{key}\":{},", item())),
        )),
        _ => item(),
    }
}

fn scalar(model: &Model, kind: &str, random: &mut Random) -> String {
    let values = model.values.members.iter().chain(&model.values.reserved);
    let text = match kind {
        "string" => random.pick(&["\"\"", "\"a\"", "\"ab\"", "\"abc\"", "\"abcd\""]),
        "bytes" => random.pick(&["\"\"", "\"/w==\"", "\"YWI=\"", "\"YWJj\""]),
        "bool" => random.pick(&["true", "false"]),
        // No version declares this number.
        "E" if random.one_in(8) => "99",
        "E" => return format!("\"{}\"", random.pick(&Vec::from_iter(values)).name),
        "uint32" => random.pick(&["0", "1", "2", "3", "4", "4294967295"]),
        "int64" => random.pick(&["-1", "0", "1", "2", "3", "4", "5000000000"]),
        _ => random.pick(&["-1", "0", "1", "2", "3", "4"]),
    };
    text.to_owned()
}
