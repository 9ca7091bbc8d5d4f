//! Paths into JSON texts.
use std::{borrow::Cow, fmt};

use ancho_core::{
    convert::quoted,
    error::{Condition, Error, Result},
    text_types::{TextType, invalid_json, json_characters},
};
use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, Visitor},
};
use serde_json::value::RawValue;

const WHITESPACE: [char; 4] = [' ', '\t', '\n', '\r'];

/// One step of a path. One that has both a key and an index fits objects and arrays.
#[derive(Debug)]
pub(super) struct Step {
    key: Option<String>,
    /// From 0, or from the end if it is negative.
    index: Option<i64>,
}

impl Step {
    pub(super) fn index(index: i64) -> Self {
        Self { key: None, index: Some(index) }
    }

    fn key(key: &str) -> Self {
        Self { key: Some(key.to_owned()), index: None }
    }

    pub(super) fn key_or_index(text: &str) -> Self {
        Self { key: Some(text.to_owned()), index: text.parse().ok() }
    }
}

/// The steps of `$.a[0]`, of the JSON pointer `/a/0`, or of a plain key.
pub(super) fn parse(path: &str) -> Result<Vec<Step>> {
    if let Some(pointer) = path.strip_prefix('/') {
        let step = |part: &str| Step::key_or_index(&part.replace("~1", "/").replace("~0", "~"));
        return Ok(pointer.split('/').map(step).collect());
    }
    let Some(mut rest) = path.strip_prefix('$') else { return Ok(vec![Step::key(path)]) };
    let mut steps = Vec::new();
    while !rest.is_empty() {
        if [".*", "[*", ".."].iter().any(|wildcard| rest.starts_with(*wildcard)) {
            return Err(Error::unsupported(format!("JSON path {}: wildcards are not supported", quoted(path))));
        }
        let Some((step, after)) = first_step(rest) else {
            let message = format!("invalid JSON path {}: expected .key, .\"key\" or [index]", quoted(path));
            return Err(Error::invalid(message).with(Condition::BadArgument));
        };
        steps.push(step);
        rest = after;
    }
    Ok(steps)
}

fn first_step(path: &str) -> Option<(Step, &str)> {
    if let Some(rest) = path.strip_prefix(".\"") {
        let (mut key, mut characters) = (String::new(), rest.chars());
        loop {
            match characters.next()? {
                '"' => return Some((Step::key(&key), characters.as_str())),
                '\\' => key.push(characters.next()?),
                other => key.push(other),
            }
        }
    }
    if let Some(rest) = path.strip_prefix('.') {
        let (key, rest) = rest.split_at(rest.find(['.', '[']).unwrap_or(rest.len()));
        return (!key.is_empty()).then(|| (Step::key(key), rest));
    }
    let (index, rest) = path.strip_prefix('[')?.split_once(']')?;
    let index = index.strip_prefix('#').filter(|from_end| from_end.starts_with('-')).unwrap_or(index);
    Some((Step::index(index.parse().ok()?), rest))
}

/// The text of the value at a path, without space around it. Of equal keys the first counts.
pub(super) fn find<'a>(json: &'a str, steps: &[Step]) -> Result<Option<&'a str>> {
    let mut value = json.trim_matches(WHITESPACE);
    if steps.is_empty() {
        TextType::Json.parse(value)?;
    }
    for step in steps {
        let child = match (&step.key, step.index) {
            (Some(key), _) if value.starts_with('{') => {
                members(value)?.into_iter().find(|(name, _)| **name == **key).map(|(_, child)| child)
            }
            (_, Some(index)) if value.starts_with('[') => {
                let elements = elements(value)?;
                let index = if index < 0 { index + elements.len() as i64 } else { index };
                usize::try_from(index).ok().and_then(|index| elements.get(index).copied())
            }
            _ => {
                TextType::Json.parse(value)?;
                None
            }
        };
        let Some(child) = child else { return Ok(None) };
        value = child.get();
    }
    Ok(Some(value))
}

pub(super) fn elements(array: &str) -> Result<Vec<&RawValue>> {
    serde_json::from_str(array).map_err(|cause| invalid_json(array, &cause))
}

pub(super) fn members(object: &str) -> Result<Vec<(Cow<'_, str>, &RawValue)>> {
    serde_json::from_str::<Members<'_>>(object).map(|members| members.0).map_err(|cause| invalid_json(object, &cause))
}

/// The characters of a JSON string.
pub(super) fn unquoted(string: &str) -> Result<Cow<'_, str>> {
    serde_json::from_str::<Text<'_>>(string).map(|text| text.0).map_err(|cause| invalid_json(string, &cause))
}

/// Valid JSON without space between its tokens.
pub(super) fn minified(json: &str) -> Cow<'_, str> {
    if !json.contains(WHITESPACE) {
        return Cow::Borrowed(json);
    }
    let kept = json_characters(json).filter(|(character, in_string)| *in_string || !WHITESPACE.contains(character));
    Cow::Owned(kept.map(|(character, _)| character).collect())
}

/// Borrowed unless it has escapes.
#[derive(Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

/// In their order, with repeated keys.
struct Members<'a>(Vec<(Cow<'a, str>, &'a RawValue)>);

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> std::result::Result<Self, A::Error> {
        while let Some((key, value)) = map.next_entry::<Text<'de>, &'de RawValue>()? {
            self.0.push((key.0, value));
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_find_the_text_as_written() {
        let json = r#" {"a": [1.50, {"b.c": 12345678901234567890123}], "\u0064": null, "a": 2} "#;
        for (path, expected) in [
            ("$.a[0]", Some("1.50")),
            (r#"$.a[#-1]."b.c""#, Some("12345678901234567890123")),
            ("/a/1/b.c", Some("12345678901234567890123")),
            ("d", Some("null")),
            ("$.a[-3]", None),
            ("$.d.e", None),
        ] {
            assert_eq!(find(json, &parse(path).unwrap()).unwrap(), expected, "{path}");
        }
        for path in ["$a", "$.", "$[", "$[x]", "$.\"a", "$.a[*]"] {
            assert!(parse(path).is_err(), "{path}");
        }
        assert!(find(r#"{"a": 1, "#, &parse("a").unwrap()).is_err());
        assert_eq!(minified(r#"{ "a\" b" : [ 1 ] }"#), r#"{"a\" b":[1]}"#);
    }

    #[test]
    fn wildcards_are_refused_by_name() {
        for path in ["$.*", "$.**", "$[*]", "$..a", "$.a[*].b", "$.a[0].*", r#"$."a"..b"#] {
            assert!(parse(path).unwrap_err().message.contains("wildcards are not supported"), "{path}");
        }
        for path in [r#"$."*""#, "/*", "*"] {
            assert_eq!(find(r#"{"a": 1, "*": 2}"#, &parse(path).unwrap()).unwrap(), Some("2"), "{path}");
        }
    }
}
