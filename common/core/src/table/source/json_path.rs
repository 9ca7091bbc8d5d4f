//! The option `json_path`: where a JSON document has its rows.
use std::fmt;

use serde::{Deserialize, Serialize};

/// The name of the option.
pub const JSON_PATH: &str = "json_path";

const SYNTAX: &str =
    r#"write keys with dots between them, such as `data`, `result.items`, `"a.b".rows`, `[1]` or `data.*`"#;

/// The steps from a document to its rows; none if it is their array.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JsonPath(pub Vec<Step>);

/// One step of a [`JsonPath`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// A member of an object, or of each object of an array.
    Key(String),
    /// An item of an array, from 0.
    Index(usize),
    /// Each member of an object, with its key. Only the last step.
    Members,
}

impl JsonPath {
    /// Reads `a.b`, `"a b"[0]` or `$.a[*].b`. A key applies to each item of an array anyway, so `[*]` is no step.
    ///
    /// # Errors
    /// What to write instead.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let text = text.trim();
        let root = text.strip_prefix('$').filter(|rest| rest.is_empty() || rest.starts_with(['.', '[']));
        let (mut rest, mut steps) = (root.unwrap_or(text), Vec::new());
        while !rest.is_empty() {
            if let Some(inner) = rest.strip_prefix('[') {
                let (index, after) = inner.split_once(']').ok_or(SYNTAX)?;
                if !matches!(index, "" | "*") {
                    steps.push(Step::Index(index.parse().map_err(|_| SYNTAX)?));
                }
                rest = after;
                continue;
            }
            let key = rest.strip_prefix('.').or((rest.len() == text.len()).then_some(rest)).ok_or(SYNTAX)?;
            if key == "*" {
                steps.push(Step::Members);
                break;
            }
            let mut strings = serde_json::Deserializer::from_str(key).into_iter::<String>();
            let (name, len) = if key.starts_with('"') {
                (strings.next().and_then(Result::ok).ok_or(SYNTAX)?, strings.byte_offset())
            } else {
                let len = key.find(['.', '[']).unwrap_or(key.len());
                (Some(&key[..len]).filter(|name| !matches!(*name, "" | "*")).ok_or(SYNTAX)?.to_owned(), len)
            };
            steps.push(Step::Key(name));
            rest = &key[len..];
        }
        if text.is_empty() { Err(SYNTAX) } else { Ok(Self(steps)) }
    }

    /// Whether the rows are the members of an object.
    #[must_use]
    pub fn has_members(&self) -> bool {
        self.0.last() == Some(&Step::Members)
    }
}

impl fmt::Display for JsonPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("$");
        }
        let is_plain = |key: &str| !key.is_empty() && key.chars().all(|c| c.is_alphanumeric() || "_-".contains(c));
        for (at, step) in self.0.iter().enumerate() {
            let dot = if at == 0 { "" } else { "." };
            match step {
                Step::Key(key) if is_plain(key) => write!(f, "{dot}{key}")?,
                Step::Key(key) => write!(f, "{dot}{}", serde_json::Value::from(key.as_str()))?,
                Step::Index(index) => write!(f, "[{index}]")?,
                Step::Members => f.write_str(if at == 0 { "$.*" } else { ".*" })?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_has_one_form_that_reads_back() {
        for (written, shown) in [
            ("data", "data"),
            ("$.result.items[*]", "result.items"),
            (".pages[].rows", "pages.rows"),
            (r#""a.b"."c\"d"[2]"#, r#""a.b"."c\"d"[2]"#),
            ("$[1]", "[1]"),
            ("$values", r#""$values""#),
            ("$", "$"),
            ("*", "$.*"),
            ("$.data.*", "data.*"),
            (r#""*""#, r#""*""#),
        ] {
            let path = JsonPath::parse(written).unwrap();
            assert_eq!(path.to_string(), shown);
            assert_eq!(JsonPath::parse(shown).unwrap(), path);
        }
        for wrong in ["", "a..b", "a.", "a[", "a[-1]", "a.*.b", "\"a", "\"a\"b"] {
            assert!(JsonPath::parse(wrong).is_err(), "{wrong}");
        }
    }
}
