//! The parts of a number in text, such as `-1.5e3`.

#[derive(Debug, Clone, Copy)]
pub struct Numeral<'a> {
    /// `+`, `-` or nothing.
    pub sign: &'a str,
    pub whole: &'a str,
    pub fraction: &'a str,
    pub exponent: i32,
}

impl<'a> Numeral<'a> {
    /// `None` if the text is no number, or its exponent exceeds 32 bits.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        let (sign, unsigned) = text.split_at(usize::from(text.starts_with(['-', '+'])));
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let mut digits = whole.bytes().chain(fraction.bytes()).peekable();
        let is_number = digits.peek().is_some() && digits.all(|byte| byte.is_ascii_digit());
        is_number.then_some(Self { sign, whole, fraction, exponent: exponent.parse().ok()? })
    }

    /// The digits before and after the point once the exponent has moved it, which the caller must bound.
    #[must_use]
    pub fn shifted(&self) -> (String, String) {
        let point = self.whole.len().cast_signed() + self.exponent as isize;
        let mut whole = ["0".repeat(point.min(0).unsigned_abs()).as_str(), self.whole, self.fraction].concat();
        let point = point.max(0).unsigned_abs();
        whole.push_str(&"0".repeat(point.saturating_sub(whole.len())));
        let fraction = whole.split_off(point);
        (whole, fraction)
    }

    /// [`Self::shifted`] as one unsigned number without leading zeros.
    #[must_use]
    pub fn plain(&self) -> String {
        let (whole, fraction) = self.shifted();
        let whole = whole.trim_start_matches('0');
        [if whole.is_empty() { "0" } else { whole }, if fraction.is_empty() { "" } else { "." }, &fraction].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exponent_moves_the_point() {
        for (text, plain) in [("1.5e-3", "0.0015"), ("-1.50E1", "15.0"), ("+.5e+3", "500"), ("007.", "7")] {
            assert_eq!(Numeral::parse(text).unwrap().plain(), plain);
        }
        for text in ["", ".", "e3", "1e", "--1", "1.2.3", "1e99999999999"] {
            assert!(Numeral::parse(text).is_none(), "{text}");
        }
    }
}
