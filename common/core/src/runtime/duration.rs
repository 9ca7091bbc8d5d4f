//! Lengths of time as people write them: `250ms`, `5s`, `2m`, `1h`, `7d`; a bare number is seconds.
use std::time::Duration;

/// Reads a length of time; `None` if the text is not one.
#[must_use]
pub fn parse(text: &str) -> Option<Duration> {
    parse_with(text, &["", "ms", "s", "m", "h", "d"], false)
}

/// As [`parse`], and also longer forms such as `1h 30m` or `2weeks`.
pub(crate) fn parse_long(text: &str) -> Option<Duration> {
    // humantime panics on a sum just beyond `Duration::MAX`, which these limits keep out of reach.
    let is_short = text.len() <= 64 && text.split(char::is_alphabetic).all(|number| number.trim().len() <= 10);
    parse(text).or_else(|| humantime::parse_duration(is_short.then_some(text.trim())?).ok())
}

/// Reads one number, whole unless `fractions` is set, and one of `units`: humantime's names, or `""` for seconds.
#[must_use]
pub fn parse_with(text: &str, units: &[&str], fractions: bool) -> Option<Duration> {
    const NANOS_PER_SECOND: u128 = 1_000_000_000;
    let text = text.trim();
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    // humantime reads only the unit: it refuses numbers such as `.5s` and `0.001h`.
    let unit = match unit.trim() {
        unit if !units.contains(&unit) => return None,
        "" => Duration::from_secs(1),
        unit => humantime::parse_duration(&format!("1{unit}")).ok()?,
    };
    if fractions {
        return Duration::try_from_secs_f64(number.parse::<f64>().ok()? * unit.as_secs_f64()).ok();
    }
    let nanos = unit.as_nanos().checked_mul(u128::from(number.parse::<u64>().ok()?))?;
    Some(Duration::new(u64::try_from(nanos / NANOS_PER_SECOND).ok()?, u32::try_from(nanos % NANOS_PER_SECOND).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longer_forms_add_up_and_do_not_overflow() {
        assert_eq!(parse_long("1h 30m"), Some(Duration::from_secs(5400)));
        assert_eq!(parse_long("18446744073709551615s 1000000000ns"), None);
    }

    #[test]
    fn units_are_understood_and_anything_else_is_refused() {
        assert_eq!(parse("250ms"), Some(Duration::from_millis(250)));
        assert_eq!(parse("30"), Some(Duration::from_secs(30)));
        assert_eq!(parse(" 2m "), Some(Duration::from_secs(120)));
        for bad in ["", "s", "-1s", "1.5s", "3 weeks", "99999999999999999999h"] {
            assert_eq!(parse(bad), None, "{bad:?}");
        }
    }
}
