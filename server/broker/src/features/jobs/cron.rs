//! Reads the cron expressions of crontab, Quartz, Spring, robfig and AWS. `croner` knows only a part of their spellings, and its
//! errors name no field. An error here is the rule that the text breaks.

use croner::{
    Cron,
    parser::{CronParser, FixedTimeRule},
};

const FIELD_COUNT: &str =
    "must have 5 fields, such as `30 2 * * MON-FRI`, or 6 with the second in front, and no command";

struct Field {
    name: &'static str,
    first: usize,
    count: usize,
    /// The names of its values, from the first.
    words: &'static str,
    examples: &'static str,
}

#[rustfmt::skip]
const FIELDS: [Field; 6] = [
    Field { name: "second", first: 0, count: 60, words: "", examples: "0 to 59, or a form such as 0,30 or */10" },
    Field { name: "minute", first: 0, count: 60, words: "", examples: "0 to 59, or a form such as 0,30 or */10" },
    Field { name: "hour", first: 0, count: 24, words: "", examples: "0 to 23, or a form such as 9-17 or */2" },
    Field { name: "day of the month", first: 1, count: 31, words: "", examples: "1 to 31, or a form such as 1-7, */2, 15W, L or LW" },
    Field {
        name: "month", first: 1, count: 12, examples: "1 to 12, or a form such as JAN-MAR or */3",
        words: "JANUARY FEBRUARY MARCH APRIL MAY JUNE JULY AUGUST SEPTEMBER OCTOBER NOVEMBER DECEMBER",
    },
    Field {
        name: "day of the week", first: 0, count: 7, examples: "0 to 7, or a form such as MON-FRI, FRI#2 or FRI#L, with no year or command after it",
        words: "SUNDAY MONDAY TUESDAY WEDNESDAY THURSDAY FRIDAY SATURDAY",
    },
];

/// The duration in `@every 5m` or `rate(5 minutes)`.
pub(super) fn interval(text: &str) -> Option<&str> {
    after(text, "@every").or_else(|| after(text, "rate(")?.strip_suffix(')'))
}

/// Reads any other expression. A search in it ends with `last_year`.
pub(super) fn parse(text: &str, last_year: i16) -> Result<Cron, String> {
    // As in Vixie cron, `30 2,14 * * *` names two times of day, and neither is lost or doubled.
    let parser = CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard);
    // Kubernetes and Quartz take `5/15` for `5-59/15`.
    let parser = parser.sloppy_ranges(true).build();
    let text = Vec::from_iter(text.split_whitespace()).join(" ");
    let text = text.to_uppercase().replace(", ", ",").replace(" - ", "-");
    if text.starts_with('@') {
        let rule = "must be @hourly, @daily, @weekly, @monthly, @yearly or @every with a duration, if it begins with @";
        return parser.parse(&text).map_err(|_| rule.to_owned());
    }
    let mut pattern = Vec::new();
    for (index, (typed, field)) in six_fields(&text)?.into_iter().zip(&FIELDS).enumerate() {
        let items = typed.split(',').map(|it| field.rewrite(it));
        let plain = items.collect::<Result<Vec<_>, _>>()?.join(",");
        let mut alone = ["*"; 6];
        alone[index] = &plain;
        if parser.parse(&alone.join(" ")).is_err() {
            let Field { name, examples, .. } = field;
            return Err(format!(
                "cannot have {typed:?} as its {name}: write {examples}"
            ));
        }
        pattern.push(plain);
    }
    let cron = parser.parse(&format!("{} 1970-{last_year}", pattern.join(" ")));
    cron.map_err(|cause| format!("must be a cron expression: {cause}"))
}

fn after<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let (head, rest) = text.split_at_checked(prefix.len())?;
    head.eq_ignore_ascii_case(prefix).then_some(rest)
}

/// The fields from the second to the day of the week. It refuses a text that two dialects read differently.
fn six_fields(text: &str) -> Result<Vec<&str>, &'static str> {
    if text.contains("TZ=") {
        return Err("must not name a time zone: give that with --time-zone, or as time_zone");
    }
    let of_aws = after(text, "cron(").and_then(|it| it.strip_suffix(')'));
    let mut fields = Vec::from_iter(of_aws.unwrap_or(text).split_whitespace());
    let is_crontab = fields.len() == 5;
    if is_crontab || (of_aws.is_some() && fields.len() == 6) {
        fields.insert(0, "0");
    }
    let is_number = |it: &str| it.starts_with(|c: char| c.is_ascii_digit());
    let may_be_quartz = match fields[..] {
        [_, _, "?", _, _, _] | [_, _, _, _, "?", _] if !is_crontab => {
            return Err(
                "has 6 fields, so it begins with the second: if it is from AWS and ends with the year, put it in cron(...)",
            );
        }
        [_, _, _, day, _, _] => of_aws.is_some() || (day == "?" && !is_crontab),
        [_, _, _, _, _, _, "*" | "*/1"] => true,
        [_, _, _, _, _, _, year] if is_number(year) || year.starts_with('*') => {
            return Err("cannot be limited to some years: write * as its last field");
        }
        _ => return Err(FIELD_COUNT),
    };
    if may_be_quartz && fields[5].split([',', '-']).any(is_number) {
        return Err(
            "must name its days of the week, such as MON-FRI: 1 is Sunday in Quartz and AWS, but Monday in crontab and Spring",
        );
    }
    fields.truncate(FIELDS.len());
    Ok(fields)
}

impl Field {
    /// An item of a list, without names or a range that wraps around. An unknown form stays, for `croner` to judge.
    fn rewrite(&self, item: &str) -> Result<String, String> {
        let (range, suffix) = item.split_at(item.find(['/', '#']).unwrap_or(item.len()));
        let step = suffix.split('#').next().and_then(|it| it.strip_prefix('/'));
        let step: usize = step.and_then(|it| it.parse().ok()).unwrap_or(1);
        // `*/90` looks like 90 minutes, but would tick every hour.
        if !(1..=self.count).contains(&step) {
            let Self { name, count, .. } = self;
            return Err(format!(
                "must have a step from 1 to {count} in its {name}: for a longer one, use an interval"
            ));
        }
        let ends = Vec::from_iter(range.split('-').map(|it| self.value(it)));
        Ok(match ends[..] {
            [Some(only)] => format!("{only}{suffix}"),
            [Some(from), Some(to)] if from <= to => format!("{from}-{to}{suffix}"),
            [Some(from), Some(to)] => {
                let values = (from..=to + self.count).step_by(step);
                let values = values.map(|it| (it - self.first) % self.count + self.first);
                // Each keeps the step, which decides about its ticks when daylight saving time changes.
                Vec::from_iter(values.map(|it| format!("{it}-{it}{suffix}"))).join(",")
            }
            _ => item.to_owned(),
        })
    }

    /// Reads a number, or at least three letters of a name.
    fn value(&self, text: &str) -> Option<usize> {
        // `+1` is no signed number: it tells `croner` that both days must match.
        if text.starts_with('+') {
            return None;
        }
        let is_meant = |word: &str| text.len() >= 3 && word.starts_with(text);
        let named = self.words.split(' ').position(is_meant);
        let value = named
            .map(|it| it + self.first)
            .or_else(|| text.parse().ok())?;
        // Sunday is both 0 and 7.
        let last = (self.first + self.count - 1).max(7);
        (self.first..=last).contains(&value).then_some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spellings_of_other_schedulers_mean_the_same_as_a_clean_form() {
        for (typed, clean) in [
            ("0 9 * * FRI-MON", "0 9 * * 0,1,5,6"),
            ("0 9 * * fri-tue/2", "0 9 * * 0,2,5"),
            ("0 9 * * 7-2", "0 9 * * 0-2"),
            ("0 9 * * Mon - Sun", "0 9 * * 0-6"),
            ("58-1 22-2 * * *", "0,1,58,59 0-2,22,23 * * *"),
            ("0 21-4/2 * * *", "0 1-3/2,21-23/2 * * *"),
            ("0 0 30-2 Nov-February *", "0 0 1,2,30,31 1,2,11,12 *"),
            ("0 9 * January,April,Sept Monday", "0 9 * 1,4,9 1"),
            ("0\t9  * * Tues, Thurs", "0 9 * * 2,4"),
            ("0 9 * * Friday#2,MONL", "0 9 * * 5#2,1#L"),
            ("0 9 ? * 1", "0 9 * * 1"),
            ("0 0 9 * * 1-5", "0 9 * * 1-5"),
            ("0 0/30 * LW * ? *", "0-59/30 * LW * *"),
            ("0 0 9 ? * FRI#3 *", "0 9 * * 5#3"),
            ("cron(0 18 ? * MON-FRI *)", "0 18 * * 1-5"),
            ("@Midnight", "0 0 * * *"),
        ] {
            let meaning = |cron: Cron| {
                let (kind, it) = (cron.determine_job_type(), cron.pattern);
                let fields = [
                    it.seconds,
                    it.minutes,
                    it.hours,
                    it.days,
                    it.months,
                    it.days_of_week,
                ];
                let bits = [1, 2, 4, 8, 16, 32, 64, 128];
                (
                    kind,
                    fields.map(|it| bits.map(|bit| it.get_set_values(bit))),
                )
            };
            let parser = CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard);
            let expected = meaning(parser.build().parse(clean).unwrap());
            assert_eq!(parse(typed, 2037).map(meaning), Ok(expected), "{typed}");
        }
    }

    #[test]
    fn a_plus_means_the_same_before_a_number_and_a_name() {
        let pattern = |text| parse(text, 2037).unwrap().pattern.to_string();
        assert_eq!(pattern("0 9 1-7 * +1"), pattern("0 9 1-7 * +MON"));
    }

    #[test]
    fn a_refusal_names_its_cause() {
        for (typed, cause) in [
            ("", "5 fields"),
            ("*/30 * * * * root /bin/report", "no command"),
            ("*/30 * * * * /bin/report", "no year or command"),
            ("0 */30 * * * ? 2030", "some years"),
            ("0 */90 * * * ? *", "1 to 60 in its minute"),
            ("0 22-2/0 * * *", "1 to 24 in its hour"),
            ("0 24-2 * * *", "hour: write 0 to 23"),
            ("0 0 5-0 * *", "day of the month: write"),
            ("0 0 0 L-3 * ?", "day of the month: write"),
            ("H * * * *", "minute: write"),
            ("0 9 * * Montag", "day of the week: write"),
            ("0 0 9 ? * 2-6", "1 is Sunday"),
            ("cron(0 9 ? * 6L *)", "1 is Sunday"),
            ("cron(0 9 ? * 2)", "1 is Sunday"),
            ("0/30 12 * * ? *", "AWS"),
            ("CRON_TZ=Asia/Tokyo 0 9 * * *", "--time-zone"),
            ("@reboot", "@daily"),
        ] {
            let rule = parse(typed, 2037).unwrap_err();
            assert!(rule.contains(cause), "{typed}: {rule}");
        }
    }
}
