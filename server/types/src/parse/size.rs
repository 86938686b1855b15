//! Byte sizes with units: `512`, `64KiB`, `1.5GB`, `512M`.

use super::{
    number::{self, Decimal, Fraction},
    text::{clean, word},
};

/// First letters of the units, in rising order.
const PREFIXES: [char; 6] = ['k', 'm', 'g', 't', 'p', 'e'];

/// Reads a number of bytes. A fraction of a unit is rounded to the nearest byte.
pub fn size(typed: &str) -> Result<u64, String> {
    let (number, unit) =
        number::split(clean(typed)).ok_or("expected a size such as 512, 64KiB or 1.5GB")?;
    let unit_bytes = unit_bytes(&unit.to_ascii_lowercase()).ok_or_else(|| {
        format!("unknown unit '{unit}': use B, KB, MB, GB, TB, KiB, MiB, GiB or TiB")
    })?;
    let fraction = match unit_bytes {
        1 => Fraction::Impossible,
        _ => Fraction::Possible,
    };
    let amount = Decimal::read(number, fraction)?;
    let bytes = amount.times(unit_bytes).ok_or("the size is too large")?;
    if (unit_bytes == 1 || bytes == 0) && !amount.is_whole_times(unit_bytes) {
        return Err("it is a fraction of a byte: add a larger unit, such as MiB".to_owned());
    }
    Ok(bytes.cast_unsigned())
}

/// Units follow the SI and Kubernetes: binary with an `i`, decimal without, whether they end in `B` or not.
fn unit_bytes(unit: &str) -> Option<u64> {
    if matches!(unit, "" | "b" | "byte" | "bytes") {
        return Some(1);
    }
    (1..)
        .zip(PREFIXES)
        .find_map(|(power, prefix)| match unit.strip_prefix(prefix)? {
            "" | "b" => Some(1000_u64.pow(power)),
            "i" | "ib" => Some(1024_u64.pow(power)),
            _ => None,
        })
}

/// Reads a number of bytes that a buffer in memory may have.
pub fn size_in_memory(text: &str) -> Result<usize, String> {
    usize::try_from(size(text)?).map_err(|_| "the size is too large".to_owned())
}

/// Reads a size for a field in which -1 means no limit: `1GiB` or `unlimited`.
pub fn size_or_unlimited(text: &str) -> Result<i64, String> {
    if matches!(word(text).as_str(), "unlimited" | "-1") {
        return Ok(-1);
    }
    size(text).map(|bytes| bytes as i64)
}

/// Reads a size of at least 1 that fits a request's field.
pub fn size_at_least_one(text: &str) -> Result<usize, String> {
    match size_in_memory(text)? {
        0 => Err("must be at least 1".to_owned()),
        bytes => Ok(bytes),
    }
}

/// Writes a number of bytes for people, with three digits or more: `1.50 MiB`.
pub fn human(bytes: i64) -> String {
    const NAMES: [&str; 5] = ["KiB", "MiB", "GiB", "TiB", "PiB"];
    if bytes.unsigned_abs() < 1024 {
        return format!("{bytes} B");
    }
    let mut value = bytes as f64 / 1024.0;
    let mut name = 0;
    while value.abs() >= 1024.0 && name + 1 < NAMES.len() {
        value /= 1024.0;
        name += 1;
    }
    format!("{value:.2} {}", NAMES[name])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn units_are_understood() {
        assert_eq!(size("0"), Ok(0));
        assert_eq!(size("512"), Ok(512));
        assert_eq!(size("512B"), Ok(512));
        assert_eq!(size("64KiB"), Ok(65_536));
        assert_eq!(size("64 kib"), Ok(65_536));
        assert_eq!(size("1MB"), Ok(1_000_000));
        assert_eq!(size("2Gi"), Ok(2 << 30));
        assert_eq!(size_or_unlimited("unlimited"), Ok(-1));
        assert_eq!(size_or_unlimited("-1"), Ok(-1));
    }

    #[test]
    fn ordinary_forms_are_understood() {
        for (text, bytes) in [
            ("1.5GB", 1_500_000_000),
            ("1,5 GB", 1_500_000_000),
            ("1.500GB", 1_500_000_000),
            ("1.5GiB", 3 << 29),
            ("0,125KiB", 128),
            ("512M", 512_000_000),
            ("1g", 1_000_000_000),
            ("1Ti", 1 << 40),
            ("1,024", 1024),
            ("1_048_576 bytes", 1 << 20),
            (" '64\u{a0}KiB'\r", 65_536),
            ("1.06 KiB", 1085),
        ] {
            assert_eq!(size(text), Ok(bytes), "{text:?}");
        }
        assert_eq!(size_or_unlimited("Unlimited\r"), Ok(-1));
    }

    #[test]
    fn a_refusal_names_its_cause() {
        for (text, cause) in [
            ("1,500GB", "write 1500, or 1.5"),
            ("1.024", "ambiguous"),
            ("1.5", "fraction of a byte"),
            ("0.0001KB", "fraction of a byte"),
            ("1.5Gbit", "unknown unit 'Gbit'"),
        ] {
            let error = size(text).unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }

    #[test]
    fn nonsense_is_refused() {
        for text in [
            "",
            "MiB",
            "-5",
            "1MiB/s",
            "3 parsecs",
            "99999999999TiB",
            "9223372036854775808",
            "0x10",
        ] {
            assert!(size(text).is_err(), "{text}");
        }
        assert!(size_at_least_one("0").is_err());
    }

    #[test]
    fn sizes_read_well() {
        assert_eq!(human(0), "0 B");
        assert_eq!(human(1023), "1023 B");
        assert_eq!(human(1536), "1.50 KiB");
        assert_eq!(human(3 << 30), "3.00 GiB");
    }

    proptest! {
        #[test]
        fn plain_numbers_are_bytes(bytes in 0..=i64::MAX as u64) {
            prop_assert_eq!(size(&bytes.to_string()), Ok(bytes));
        }

        #[test]
        fn what_is_written_is_read_back_to_its_last_digit(value in 0..1_i64 << 62, shift in 0..62) {
            let bytes = value >> shift;
            let read = size(&human(bytes)).expect("it is a size").cast_signed();
            prop_assert!((read - bytes).abs() <= bytes / 190, "{bytes} as {read}");
        }

        #[test]
        fn no_text_makes_it_panic(text in ".{0,40}|[0-9.,]{0,60}[EK]i") {
            let _ = size(&text);
        }
    }
}
