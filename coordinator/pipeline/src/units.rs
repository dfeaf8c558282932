//! Durations and sizes: `1h30m`, `512MiB`. A number without a unit is rejected, because people disagree about what it
//! means.

/// Parses a duration, such as `90s`, `10m`, `1h30m` or `2d`, to milliseconds.
pub fn duration_ms(text: &str) -> Result<u64, String> {
    const UNITS: [(char, u64); 4] = [('d', 86_400_000), ('h', 3_600_000), ('m', 60_000), ('s', 1000)];
    let mut total: u64 = 0;
    let mut units = UNITS.iter();
    let mut rest = text;
    while !rest.is_empty() {
        let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
        let (number, tail) = rest.split_at(digits);
        let Some(unit) = tail.chars().next() else {
            let unused = units.rev().take(3).map(|(letter, _)| format!("`{text}{letter}`"));
            let examples = one_of(unused).unwrap_or_else(|| "`1h30m`".to_owned());
            return Err(format!("`{text}` has no unit at the end: write for example {examples}"));
        };
        let Ok(number) = number.parse::<u64>() else {
            return Err(format!("`{text}` is not a duration: write whole numbers with units, for example `1h30m`"));
        };
        // The iterator only moves on to smaller units, so none comes twice or in the wrong order.
        let Some((_, ms)) = units.find(|(letter, _)| *letter == unit) else {
            return Err(format!(
                "`{text}` is not a duration: the units are d, h, m and s, in this order, for example `1h30m`"
            ));
        };
        let part = number.checked_mul(*ms);
        total = part.and_then(|part| total.checked_add(part)).ok_or_else(|| format!("`{text}` is too long"))?;
        rest = &tail[unit.len_utf8()..];
    }
    if text.is_empty() {
        return Err("the duration is empty: write for example `10m`".to_owned());
    }
    Ok(total)
}

/// Parses a size, such as `512MiB`, to bytes.
pub fn size_bytes(text: &str) -> Result<u64, String> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = text.split_at(digits);
    let shift = match unit {
        "KiB" => 10,
        "MiB" => 20,
        "GiB" => 30,
        _ => {
            return Err(format!("`{text}` is not a size: write KiB, MiB or GiB, for example `{}`", size_example(text)));
        }
    };
    let number = number.parse::<u64>().map_err(|_| format!("`{text}` is not a size: write for example `512MiB`"))?;
    number.checked_mul(1 << shift).ok_or_else(|| format!("`{text}` is more than any machine has"))
}

/// A valid size that is close to what an invalid one, such as `1.5GB` or `2Gi`, probably means.
pub(crate) fn size_example(text: &str) -> String {
    const KIB: f64 = 1024.0;
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    let Some(number) = number.parse::<f64>().ok().filter(|number| (0.001..1e15).contains(number)) else {
        return "512MiB".to_owned();
    };
    let mib = match unit.trim().to_ascii_lowercase().chars().next() {
        Some('k') => return format!("{}KiB", number.ceil()),
        Some('g') => number * KIB,
        Some('t') => number * KIB * KIB,
        Some('b') => number / KIB / KIB,
        // Without a unit, a very large number counts bytes, and a small one gigabytes.
        None if number >= KIB * KIB => number / KIB / KIB,
        None if number < 64.0 => number * KIB,
        _ => number,
    };
    let gib = mib.ceil() / KIB;
    if gib.fract() > 0.0 { format!("{}MiB", mib.ceil()) } else { format!("{gib}GiB") }
}

/// Joins alternatives as `a, b or c`. Returns `None` if there are none.
pub(crate) fn one_of(alternatives: impl Iterator<Item = String>) -> Option<String> {
    let mut others: Vec<_> = alternatives.collect();
    let last = others.pop()?;
    Some(if others.is_empty() { last } else { format!("{} or {last}", others.join(", ")) })
}

/// Parses the whole number under a key.
pub(super) fn whole<T: std::str::FromStr>(key: &str, text: &str) -> Result<T, String> {
    text.parse().map_err(|_| match text.parse::<i128>() {
        Ok(_) => format!("`{key}` cannot be {text}"),
        Err(_) => format!("`{key}` must be a whole number, not `{text}`"),
    })
}

/// Formats milliseconds for people, such as `1h30m`.
pub fn duration_text(ms: u64) -> String {
    let seconds = ms / 1000;
    let parts = [(seconds / 3600, "h"), (seconds / 60 % 60, "m"), (seconds % 60, "s")];
    let parts: Vec<_> = parts.iter().filter(|(n, _)| *n > 0).map(|(n, unit)| format!("{n}{unit}")).collect();
    if parts.is_empty() { format!("{ms}ms") } else { parts.concat() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations() {
        for (text, seconds) in [("90s", 90), ("10m", 600), ("1h30m", 5400), ("2d", 172_800), ("1d1h1m1s", 90_061)] {
            assert_eq!(duration_ms(text), Ok(seconds * 1000), "{text}");
        }
        for bad in ["", "90", "m", "1m1h", "1h1h", "1.5h", "-1s", "1 h", "5ms", "1w", "99999999999999d", "ü", "1ü"] {
            assert!(duration_ms(bad).is_err(), "{bad:?}");
        }
        assert!(duration_ms("90").unwrap_err().contains("`90s`"));
        assert_eq!([5_400_000, 1000, 0, 90_061_000].map(duration_text), ["1h30m", "1s", "0ms", "25h1m1s"]);
    }

    #[test]
    fn sizes() {
        assert_eq!(size_bytes("512MiB"), Ok(512 << 20));
        assert_eq!(size_bytes("2GiB"), Ok(2 << 30));
        for (bad, hint) in [("512", "512MiB"), ("512m", "512MiB"), ("2GB", "2GiB"), ("", "512MiB"), ("MiB", "512MiB")] {
            let error = size_bytes(bad).unwrap_err();
            assert!(error.contains(hint), "{bad:?}: {error}");
        }
        assert!(size_bytes("99999999999GiB").unwrap_err().contains("any machine"));
    }
}
