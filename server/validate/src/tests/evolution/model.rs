//! A small schema that changes at random. Its few names and numbers often meet.

pub(super) struct Random(pub(super) u64);

#[derive(Clone)]
pub(super) struct Model {
    pub(super) is_proto2: bool,
    pub(super) has_rules: bool,
    pub(super) allows_unknown: bool,
    /// The root `M`, its `Item`, and a `Payload` that only its `Any` can hold.
    pub(super) messages: Vec<Type>,
    /// The enum `E`.
    pub(super) values: Type,
}

#[derive(Clone, Default)]
pub(super) struct Type {
    pub(super) members: Vec<Member>,
    pub(super) reserved: Vec<Member>,
}

/// A field or an enum value.
#[derive(Clone, Default)]
pub(super) struct Member {
    pub(super) name: &'static str,
    pub(super) number: u32,
    pub(super) kind: &'static str,
    pub(super) label: &'static str,
    pub(super) json_name: Option<&'static str>,
    rules: Vec<String>,
}

pub(super) const MESSAGES: [&str; 3] = ["M", "Item", "Payload"];
pub(super) const NAMES: [&str; 8] = ["a_b", "c_d", "e", "f", "g", "h", "i", "j"];
pub(super) const VALUES: [&str; 6] = ["A", "B", "C", "D", "F", "G"];
pub(super) const NUMBER_MAX: u32 = 8;
const KINDS: [&str; 10] = [
    "int32", "int32", "uint32", "int64", "sint32", "string", "string", "bytes", "bool", "E",
];
const LABELS: [&str; 8] = [
    "", "", "", "optional", "optional", "repeated", "map", "oneof",
];

impl Random {
    /// SplitMix64.
    pub(super) fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % end as u64) as usize
    }

    pub(super) fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub(super) fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }
}

impl Model {
    pub(super) fn new(random: &mut Random) -> Self {
        let mut model = Self {
            is_proto2: random.one_in(4),
            has_rules: random.one_in(3),
            allows_unknown: random.one_in(4),
            messages: vec![Type::default(); 3],
            values: Type::default(),
        };
        for (count, declared) in [4, 2, 3].into_iter().zip(&mut model.messages) {
            for _ in 0..count {
                declared.add(&NAMES, model.has_rules, random);
            }
        }
        model.values.members.push(Member {
            name: "ZERO",
            ..Member::default()
        });
        for _ in 0..3 {
            model.values.add(&VALUES, false, random);
        }
        for declared in model.messages.iter_mut().chain([&mut model.values]) {
            if random.one_in(2) {
                declared.reserved.extend(declared.members.pop());
            }
        }
        model
    }

    pub(super) fn change(&mut self, random: &mut Random) {
        let index = random.pick(&[0, 0, 1, 2]).min(self.messages.len() - 1);
        match random.below(20) {
            0 => self.is_proto2 = !self.is_proto2,
            1 => self.allows_unknown = !self.allows_unknown,
            2 => self.messages.truncate(2),
            3..7 => self.values.change_member(&VALUES, false, random),
            7..17 if self.has_rules => self.messages[index.min(1)].change_rule(random),
            7..14 => self.messages[index].change_field(random),
            _ => self.messages[index].change_member(&NAMES, self.has_rules, random),
        }
    }

    pub(super) fn text(&self) -> String {
        let syntax = if self.is_proto2 { 2 } else { 3 };
        let singular = if self.is_proto2 { "optional" } else { "" };
        let mut text = format!("syntax = 'proto{syntax}'; import 'google/protobuf/any.proto';\n");
        if self.has_rules {
            text += "import 'buf/validate/validate.proto';\n";
        }
        for (name, declared) in MESSAGES.iter().zip(&self.messages) {
            text += &format!("message {name} {{ {}", declared.reservations());
            if *name == "M" {
                text += &format!("{singular} Item item = 20; {singular} E state = 21; ");
                text += &format!("{singular} google.protobuf.Any any = 22; ");
            }
            let lines = |is_in_oneof: bool| {
                let members = declared.members.iter();
                let members = members.filter(|it| (it.label == "oneof") == is_in_oneof);
                String::from_iter(members.map(|it| it.field(singular)))
            };
            text += &lines(false);
            if !lines(true).is_empty() {
                text += &format!("oneof choice {{ {} }}", lines(true));
            }
            text += "}\n";
        }
        let values = &self.values.members;
        let is_alias = |it: &Member| values.iter().filter(|v| v.number == it.number).count() > 1;
        text += "enum E { ";
        if values.iter().any(is_alias) {
            text += "option allow_alias = true; ";
        }
        text.extend(
            values
                .iter()
                .map(|it| format!("{} = {}; ", it.name, it.number)),
        );
        text + &self.values.reservations() + "}"
    }
}

impl Type {
    fn add(&mut self, names: &[&'static str], has_rules: bool, random: &mut Random) {
        let taken = || self.members.iter().chain(&self.reserved);
        let names = names.iter().copied();
        let names = Vec::from_iter(names.filter(|name| taken().all(|it| it.name != *name)));
        let numbers = (1..=NUMBER_MAX).filter(|number| taken().all(|it| it.number != *number));
        let mut member = Member {
            name: random.pick(&names),
            number: random.pick(&Vec::from_iter(numbers)),
            kind: random.pick(&KINDS),
            label: random.pick(&LABELS),
            ..Member::default()
        };
        if has_rules && random.one_in(2) {
            member.add_rule(random);
        }
        self.members.push(member);
    }

    /// The changes that fields and enum values have in common.
    fn change_member(&mut self, names: &[&'static str], has_rules: bool, random: &mut Random) {
        if self.members.len() < 2 {
            return self.add(names, has_rules, random);
        }
        let last = self.members.len() - 1;
        let other = random.below(last);
        match random.below(12) {
            0 => self.reserved.extend(self.members.pop()),
            1 => self.members.truncate(last),
            2 => self.members[last].name = random.pick(names),
            3 => self.members.swap(other, last),
            4 => self.reserved.clear(),
            5 => {
                let number = self.members[last].number;
                self.members[last].number =
                    std::mem::replace(&mut self.members[other].number, number);
            }
            choice => {
                self.add(names, has_rules, random);
                if choice == 6 && names == VALUES {
                    self.members[last + 1].number = self.members[last].number;
                    self.members.swap(last + random.below(2), last + 1);
                } else if choice == 6 {
                    self.members[last + 1].json_name = Some(random.pick(&["a_b", "c_d", "aB"]));
                }
            }
        }
    }

    fn change_field(&mut self, random: &mut Random) {
        let Some(field) = self.any_member(random) else {
            return;
        };
        field.rules.clear();
        match (random.below(6), field.kind) {
            (0, _) => field.json_name = Some("other"),
            (1 | 2, "int32") => field.kind = "uint32",
            (1 | 2, "int64") => field.kind = "uint64",
            (1, _) => field.kind = random.pick(&KINDS),
            (3, _) => field.label = random.pick(&["", "optional", "required"]),
            _ => field.label = random.pick(&LABELS),
        }
    }

    fn change_rule(&mut self, random: &mut Random) {
        let Some(field) = self.any_member(random) else {
            return;
        };
        match (random.below(3), field.rules.last_mut()) {
            (0, Some(_)) => drop(field.rules.remove(0)),
            (1, Some(rule)) if rule.ends_with(|it: char| it.is_ascii_digit()) => {
                rule.pop();
                *rule += &random.below(5).to_string();
            }
            _ => field.add_rule(random),
        }
    }

    fn any_member(&mut self, random: &mut Random) -> Option<&mut Member> {
        let index = random.below(self.members.len().max(1));
        self.members.get_mut(index)
    }

    fn reservations(&self) -> String {
        let line = |it: &Member| format!("reserved {}; reserved '{}'; ", it.number, it.name);
        self.reserved.iter().map(line).collect()
    }
}

impl Member {
    fn add_rule(&mut self, random: &mut Random) {
        let (kind, bound) = (self.kind, random.below(4));
        self.rules.push(match (self.label, kind, random.below(6)) {
            (_, _, 0) => "required = true".to_owned(),
            (_, _, 1) => "ignore = IGNORE_IF_ZERO_VALUE".to_owned(),
            ("map", ..) => format!("map.{}_pairs = {bound}", random.pick(&["min", "max"])),
            ("repeated", ..) => {
                format!("repeated.{}_items = {bound}", random.pick(&["min", "max"]))
            }
            (_, "string" | "bytes", _) => {
                format!("{kind}.{}_len = {bound}", random.pick(&["min", "max"]))
            }
            (_, "bool", _) => format!("bool.const = {}", random.one_in(2)),
            (_, "E", _) => "enum.defined_only = true".to_owned(),
            _ => {
                let name = random.pick(&["gt", "gte", "lt", "lte", "in", "not_in"]);
                format!("{kind}.{name} = {bound}")
            }
        });
    }

    fn field(&self, singular: &str) -> String {
        let start = match self.label {
            "" => format!("{singular} {}", self.kind),
            "oneof" => self.kind.to_owned(),
            "map" => format!("map<string, {}>", self.kind),
            label => format!("{label} {}", self.kind),
        };
        let rules = self.rules.iter();
        let mut options = Vec::from_iter(rules.map(|it| format!("(buf.validate.field).{it}")));
        options.extend(self.json_name.map(|it| format!("json_name = '{it}'")));
        let options = match options.is_empty() {
            true => String::new(),
            false => format!("[{}]", options.join(", ")),
        };
        format!("{start} {} = {} {options}; ", self.name, self.number)
    }
}
