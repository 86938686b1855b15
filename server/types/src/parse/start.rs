//! Where to start reading: `earliest`, `latest`, an offset, `@` and a time, or an age.

use kelda_proto::v1::{Boundary, StartPosition, start_position::Position};

use super::{
    duration::duration,
    epoch,
    number::whole,
    text::{clean, word},
    time::{self, Time},
};

/// Two days allow for wrong clocks and time zones.
const CUT_AHEAD_MS_MAX: i64 = 2 * 86_400_000;
/// The smallest number of nine digits, from which on a number is taken for seconds.
const DUE_MS_MIN: i64 = 100_000_000;

/// Reads a position that means the same at any time.
pub fn start(typed: &str) -> Result<StartPosition, String> {
    let position = match word(typed).as_str() {
        "earliest" => Position::Boundary(Boundary::Earliest.into()),
        "latest" => Position::Boundary(Boundary::Latest.into()),
        _ if is_time(typed) => Position::TimestampMs(moment(typed)?),
        _ => Position::Offset(offset(typed)?),
    };
    Ok(StartPosition {
        position: Some(position),
    })
}

/// Reads where a reader starts: a position, or an age such as `10m`, `-10m` or `10m ago`.
pub fn start_or_age(typed: &str, now_ms: i64) -> Result<StartPosition, String> {
    match word(typed).as_str() {
        "start" => Ok(StartPosition::earliest()),
        "end" => Ok(StartPosition::latest()),
        _ => start(typed).or_else(|cause| {
            let age = clean(typed).trim_start_matches('-').trim_end_matches("ago");
            let age =
                duration(age).map_err(|_| format!("{cause}; an age such as 10m works too"))?;
            let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
            Ok(StartPosition::at_time_ms(now_ms.saturating_sub(age_ms)))
        }),
    }
}

/// Reads a time as milliseconds since 1970. It may have the `@` that a position needs.
pub fn moment(typed: &str) -> Result<i64, String> {
    read_time(typed).map(|time| time.ms)
}

/// Reads the position before which a command drops records. A wrong guess that lies far ahead would drop all of them.
pub fn cut(typed: &str, now_ms: i64) -> Result<StartPosition, String> {
    match guess(typed) {
        Some((ms, note)) if is_time(typed) && ms > now_ms + CUT_AHEAD_MS_MAX => Err(format!(
            "{note}, which is in the future: write latest for all records, or the time with its zone"
        )),
        _ => start(typed),
    }
}

/// Reads the time at which records are due. A small number is more likely a delay or a year than a moment of 1970.
pub fn due_time(typed: &str) -> Result<i64, String> {
    match guess(typed) {
        Some((ms, note)) if ms < DUE_MS_MIN => Err(format!(
            "{note}, which is long past: write the time with its zone, or use --delay"
        )),
        _ => moment(typed),
    }
}

/// The time of a number whose unit is guessed, and the note that says so. A date is no guess.
fn guess(typed: &str) -> Option<(i64, String)> {
    let time = epoch::read(without_at(typed))?.ok()?;
    Some((time.ms, note_on_moment(typed)?))
}

/// How [`start`] understands a time that leaves its unit or zone open.
pub fn note_on_start(typed: &str) -> Option<String> {
    is_time(typed).then(|| note_on_moment(typed))?
}

/// How [`moment`] understands such a time.
pub fn note_on_moment(typed: &str) -> Option<String> {
    let Time { ms, assumption } = read_time(typed).ok()?;
    let (text, time) = (clean(typed), time::written(ms));
    Some(format!("{text} is read as {}: {time}", assumption?))
}

/// A number needs the `@`, since it could be an offset. A date does not.
fn is_time(typed: &str) -> bool {
    let text = clean(typed);
    let has_date = text.starts_with(|c: char| c.is_ascii_digit()) && text.contains(['-', '/']);
    text.starts_with('@') || has_date
}

fn without_at(typed: &str) -> &str {
    let text = clean(typed);
    clean(text.strip_prefix('@').unwrap_or(text))
}

fn read_time(typed: &str) -> Result<Time, String> {
    let text = without_at(typed);
    epoch::read(text).unwrap_or_else(|| time::read(text))
}

fn offset(typed: &str) -> Result<i64, String> {
    let expected = "expected earliest, latest, an offset such as 1500, or a time such as \
                    @2026-01-31T12:00:00Z or @1769860800000";
    let number = match whole(typed) {
        Ok(number) => number,
        Err(cause) if clean(typed).ends_with(|c: char| c.is_ascii_digit()) => {
            return Err(format!("{expected}: {cause}"));
        }
        Err(_) => return Err(expected.to_owned()),
    };
    let offset = i64::try_from(number).ok().filter(|offset| *offset >= 0);
    offset.ok_or_else(|| expected.to_owned())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_date_or_an_offset_is_never_refused_as_a_guess() {
        for typed in ["@2199-01-01", "2199-01-01", "9912252130"] {
            assert_eq!(cut(typed, 0), Ok(start(typed).unwrap()), "{typed}");
        }
        assert_eq!(due_time("1970-01-01"), Ok(0));
    }

    #[test]
    fn an_age_counts_back_from_now_but_a_number_stays_an_offset() {
        for typed in ["10m", "-10m", "10 minutes ago", " 600s\r"] {
            let wanted = StartPosition::at_time_ms(400_000);
            assert_eq!(start_or_age(typed, 1_000_000), Ok(wanted), "{typed}");
        }
        assert_eq!(start_or_age("10M", 0), Ok(StartPosition::at(10_000_000)));
        assert!(start_or_age("-2", 0).is_err());
    }

    fn position(text: &str) -> Option<Position> {
        start(text).ok().and_then(|start| start.position)
    }

    #[test]
    fn every_form_is_understood() {
        assert_eq!(
            position("earliest"),
            Some(Position::Boundary(Boundary::Earliest.into()))
        );
        assert_eq!(
            position("latest"),
            Some(Position::Boundary(Boundary::Latest.into()))
        );
        assert_eq!(position("@1000"), Some(Position::TimestampMs(1_000)));
        assert_eq!(
            position("@1970-01-01T00:00:01Z"),
            Some(Position::TimestampMs(1_000))
        );
        assert_eq!(position("@-5"), Some(Position::TimestampMs(-5)));
    }

    #[test]
    fn ordinary_forms_mean_the_same_as_clean_ones() {
        for (typed, clean) in [
            ("LATEST\r", "latest"),
            ("1,500", "1500"),
            ("2026-01-31T12:00:00Z", "@1769860800000"),
            (" @1769860800 ", "@1769860800000"),
        ] {
            assert_eq!(start(typed), Ok(start(clean).expect("it is clean")));
        }
    }

    #[test]
    fn a_note_shows_the_time_where_its_unit_or_zone_was_assumed() {
        let note = "@1769860800 is read as seconds since 1970: 2026-01-31T12:00:00Z";
        assert_eq!(note_on_start("@1769860800").as_deref(), Some(note));
        assert!(note_on_moment("1769860800").is_some());
        assert!(note_on_start("@2026-01-31").is_some_and(|it| it.contains("UTC")));
        for text in ["1769860800", "@0", "@1769860800000", "@2026-01-31T12:00Z"] {
            assert_eq!(note_on_start(text), None, "{text}");
        }
    }

    #[test]
    fn nonsense_is_refused() {
        for text in [
            "",
            "-1",
            "first",
            "@",
            "@yesterday",
            "1.5",
            "9223372036854775808",
        ] {
            assert_eq!(position(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn offsets_are_read(offset in 0..i64::MAX) {
            prop_assert_eq!(position(&offset.to_string()), Some(Position::Offset(offset)));
        }

        #[test]
        fn no_text_makes_it_panic(text in ".{0,40}") {
            let _ = start(&text);
        }
    }
}
