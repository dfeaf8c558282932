//! Durations and sizes: `1h30m`, `512MiB`. A number without a unit is rejected, because people disagree about what it
//! means.

/// Parses a duration, such as `90s`, `1h30m`, `2d`, `0.3s` or `250ms`, to the nearest millisecond.
pub fn duration_ms(text: &str) -> Result<u64, String> {
    const UNITS: [(&str, u64); 5] = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)];
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut total: u64 = 0;
    let mut units = UNITS.iter();
    let mut rest = text;
    while !rest.is_empty() {
        let (number, tail) = rest.split_at(rest.find(|c| !is_numeric(c)).unwrap_or(rest.len()));
        let (unit, tail) = tail.split_at(tail.find(is_numeric).unwrap_or(tail.len()));
        let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
        let is_fraction = !fraction.is_empty() && !fraction.contains('.');
        let Some(whole) = whole.parse::<u64>().ok().filter(|_| is_fraction) else {
            return Err(format!("`{text}` is not a duration: write numbers with units, for example `1h30m` or `0.5s`"));
        };
        if unit.is_empty() {
            let usual = units.rev().filter(|(name, _)| *name != "ms").take(3);
            let examples =
                one_of(usual.map(|(name, _)| format!("`{text}{name}`"))).unwrap_or_else(|| "`1h30m`".to_owned());
            return Err(format!("`{text}` has no unit at the end: write for example {examples}"));
        }
        // The iterator only moves on to smaller units, so none comes twice or in the wrong order.
        let Some((_, ms)) = units.find(|(name, _)| *name == unit) else {
            return Err(format!(
                "`{text}` is not a duration: the units are d, h, m, s and ms, in this order, for example `1h30m`"
            ));
        };
        // Long multiplication from the last digit on, in tenths of a millisecond, is exact for any number of digits.
        let tenths = fraction.bytes().rev().fold(0, |carry, digit| u64::from(digit - b'0') * ms + carry / 10);
        let part = whole.checked_mul(*ms).and_then(|part| part.checked_add((tenths + 5) / 10));
        total = part.and_then(|part| total.checked_add(part)).ok_or_else(|| format!("`{text}` is too long"))?;
        rest = tail;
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
    let parts = [(seconds / 3600, "h"), (seconds / 60 % 60, "m"), (seconds % 60, "s"), (ms % 1000, "ms")];
    let parts: Vec<_> = parts.iter().filter(|(n, _)| *n > 0).map(|(n, unit)| format!("{n}{unit}")).collect();
    if parts.is_empty() { "0ms".to_owned() } else { parts.concat() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations() {
        for (text, seconds) in [("90s", 90), ("10m", 600), ("1h30m", 5400), ("2d", 172_800), ("1d1h1m1s", 90_061)] {
            assert_eq!(duration_ms(text), Ok(seconds * 1000), "{text}");
        }
        let short = [("5ms", 5), ("0.3s", 300), ("0.30000000000000004s", 300), ("0.0005s", 1), ("0.00049s", 0)];
        for (text, ms) in short.into_iter().chain([("2.0s", 2000), ("1.5h", 5_400_000), ("1m1s1ms", 61_001)]) {
            assert_eq!((duration_ms(text), duration_ms(&duration_text(ms))), (Ok(ms), Ok(ms)), "{text}");
        }
        let numbers = [".5s", "1.s", "1.2.3s", "1e3s", "-1s", "99999999999999d"];
        for bad in numbers.into_iter().chain(["", "90", "m", "1m1h", "1h1h", "1ms1s", "1 h", "1w", "ü", "1ü"]) {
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
