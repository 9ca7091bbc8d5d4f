//! Fractions of a second in the text of a time, which Arrow cuts off and PostgreSQL rounds.

/// The text of a time or timestamp rounded to microseconds, if it has more digits. A carry may give second 60.
#[must_use]
pub fn round_fraction(text: &str) -> Option<String> {
    let point = text.rfind('.')?;
    let end = point + 1 + text[point + 1..].bytes().take_while(u8::is_ascii_digit).count();
    if end - point <= 7 {
        return None;
    }
    let (head, seconds) = text[..point].rsplit_once(':')?;
    let fraction = (text[point..end].parse::<f64>().ok()? * 1e6).round_ties_even() as u32;
    let seconds = u32::from(seconds.parse::<u8>().ok()?) + fraction / 1_000_000;
    Some(format!("{head}:{seconds:02}.{:06}{}", fraction % 1_000_000, &text[end..]))
}
