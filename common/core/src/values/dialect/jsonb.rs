//! The text of a `JSONB` value.
use std::collections::BTreeMap;

use serde_json::{Value, value::RawValue};

use super::Numeral;
use crate::{
    runtime::error::{Condition, Error, Result},
    values::text_types::invalid_json,
};

const MAX_DEPTH: usize = 100;
/// Most zeros that the exponents in one value may stand for.
const MAX_ZEROS: usize = 1 << 20;

/// JSON as PostgreSQL prints a `jsonb`: evenly spaced, with the last value of each key, shorter keys first, and no
/// exponents.
pub fn jsonb(text: &str) -> Result<String> {
    let mut writer = Writer { out: String::with_capacity(text.len()), zeros: 0 };
    writer.value(text, 0).map(|()| writer.out)
}

struct Writer {
    out: String,
    zeros: usize,
}

impl Writer {
    fn value(&mut self, text: &str, depth: usize) -> Result<()> {
        if depth > MAX_DEPTH {
            let message = format!("JSONB may be nested at most {MAX_DEPTH} levels deep");
            return Err(Error::invalid(message).with(Condition::LimitExceeded));
        }
        let invalid = |cause: serde_json::Error| invalid_json(text, &cause);
        let comma = |at: usize| if at > 0 { ", " } else { "" };
        match text.trim_start().bytes().next() {
            Some(b'{') => {
                let mut members =
                    Vec::from_iter(serde_json::from_str::<BTreeMap<String, &RawValue>>(text).map_err(invalid)?);
                members.sort_by_key(|(key, _)| key.len());
                self.out.push('{');
                for (at, (key, value)) in members.into_iter().enumerate() {
                    self.out.extend([comma(at), Value::String(key).to_string().as_str(), ": "]);
                    self.value(value.get(), depth + 1)?;
                }
                self.out.push('}');
            }
            Some(b'[') => {
                self.out.push('[');
                for (at, item) in serde_json::from_str::<Vec<&RawValue>>(text).map_err(invalid)?.into_iter().enumerate()
                {
                    self.out.push_str(comma(at));
                    self.value(item.get(), depth + 1)?;
                }
                self.out.push(']');
            }
            Some(b'"') => self.out.push_str(&Value::String(serde_json::from_str(text).map_err(invalid)?).to_string()),
            Some(b'-' | b'0'..=b'9') => self.number(serde_json::from_str::<&RawValue>(text).map_err(invalid)?.get())?,
            _ => self.out.push_str(serde_json::from_str::<&RawValue>(text).map_err(invalid)?.get()),
        }
        Ok(())
    }

    fn number(&mut self, text: &str) -> Result<()> {
        let number = Numeral::parse(text);
        self.zeros += number.map_or(0, |number| number.exponent.unsigned_abs() as usize);
        let Some(number) = number.filter(|_| self.zeros <= MAX_ZEROS) else {
            return Err(Error::out_of_range(format!("the exponents in a JSONB may add up to at most {MAX_ZEROS}")));
        };
        let digits = number.plain();
        self.out.extend([if digits.trim_matches(['0', '.']).is_empty() { "" } else { number.sign }, &digits]);
        Ok(())
    }
}
