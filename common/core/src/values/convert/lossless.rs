//! Whether a type keeps a text value as it is written.
use arrow::datatypes::DataType;

use super::{
    Guess, TextRules,
    number::{MAX_COMMA_NUMBER, Number, plain, split_digits},
};
use crate::values::calendar::instants::tick;

/// Whether parsing text as this plain type can round or truncate it, or drop the zeros of a code.
#[must_use]
pub fn can_change(to: &DataType) -> bool {
    to.is_numeric() || matches!(to, DataType::Timestamp(..) | DataType::Time32(_) | DataType::Time64(_))
}

/// For a text that parses as `to`.
pub(super) fn keeps(text: &str, to: &DataType, rules: &TextRules) -> bool {
    match to {
        DataType::Float32 => {
            let mut buffer = [0; MAX_COMMA_NUMBER];
            let plain = plain(text, rules.decimal_comma, &mut buffer);
            plain.and_then(Number::scan).is_none_or(|number| !number.is_code() && number.survives_as_float())
        }
        DataType::Time32(unit) | DataType::Time64(unit) => {
            let fraction = text.split_once('.').map_or("", |(_, fraction)| fraction);
            let kept = 9 - tick(*unit).ilog10() as usize;
            split_digits(fraction.as_bytes()).0.iter().skip(kept).all(|digit| *digit == b'0')
        }
        _ if can_change(to) => {
            let mut guess = Guess::default();
            guess.observe(text, rules);
            guess.fits(to)
        }
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{
        DataType::{Date32, Decimal64, Float32, Int8, Int32, Time32, Time64},
        TimeUnit::{Microsecond, Nanosecond, Second},
    };

    use super::*;
    use crate::values::convert::parse;

    #[test]
    fn only_a_lossless_parse_refuses_a_value_that_would_change() {
        let lossless = TextRules { lossless: true, ..TextRules::default() };
        for (to, kept, changed) in [
            (Float32, "0.1", "0.123456789"),
            (Float32, "3.1415927", "1e-60"),
            (Float32, "0.10000000149011612", "01.5"),
            (Float32, "16777216", "16777217"),
            (Float32, "NaN", "123456790"),
            (Int8, "-7", "007"),
            (Int32, "7.0", "+49"),
            (Decimal64(10, 2), "1.250", "1.255"),
            (Time32(Second), "10:00:00.000", "10:00:00.5"),
            (Time64(Microsecond), "10:00:00.123456", "10:00:00.1234567"),
            (Time64(Nanosecond), "10:00", "10:00:00.1234567891"),
        ] {
            let values = [Some(kept), None, Some(changed)];
            assert!(parse(values.into_iter(), &to, &TextRules::default()).is_ok(), "{changed}");
            let bad = parse(values.into_iter(), &to, &lossless).unwrap_err();
            assert_eq!(bad.row, 2, "{}", bad.message);
            assert!(bad.message.contains(&format!("does not keep `{changed}`")), "{}", bad.message);
        }
        assert!(keeps("2024-1-5", &Date32, &lossless));
        let comma = TextRules { decimal_comma: Some(true), ..lossless };
        assert!(keeps("1.234,5", &Float32, &comma) && !keeps("0,123456789", &Float32, &comma));
    }
}
