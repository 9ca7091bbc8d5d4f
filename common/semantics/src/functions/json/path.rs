//! Paths into JSON texts.
use std::{borrow::Cow, fmt};

use ancho_core::{
    convert::quoted,
    error::{Error, Result},
    text_types::{TextType, invalid_json, json_characters},
};
pub(super) use ancho_kernels::functions::json::Step;
use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, Visitor},
};
use serde_json::value::RawValue;

use super::syntax::{self, Accessor};

const WHITESPACE: [char; 4] = [' ', '\t', '\n', '\r'];

/// The steps of `$.a[0]`, of the JSON pointer `/a/0`, or of a plain key.
pub(super) fn parse(path: &str) -> Result<Vec<Step>> {
    if let Some(pointer) = path.strip_prefix('/') {
        let step = |part: &str| Step::key_or_index(&part.replace("~1", "/").replace("~0", "~"));
        return Ok(pointer.split('/').map(step).collect());
    }
    if !path.starts_with('$') {
        return Ok(vec![Step::key(path)]);
    }
    let step = |accessor: Accessor| match accessor {
        Accessor::Key(key) => Ok(Step::key(&key)),
        Accessor::Index(index) => Ok(Step::index(index)),
        _ => Err(Error::unsupported(format!(
            "JSON path {}: wildcards are not supported here, only in a literal path of json_extract or \
             json_extract_string",
            quoted(path)
        ))),
    };
    syntax::plain(path)?.into_iter().map(step).collect()
}

/// PostgreSQL's name for the type of a value.
pub(super) fn type_of(value: &str) -> &'static str {
    match value.bytes().next() {
        Some(b'{') => "object",
        Some(b'[') => "array",
        Some(b'"') => "string",
        Some(b't' | b'f') => "boolean",
        Some(b'n') => "null",
        _ => "number",
    }
}

/// The text of the value at a path, without space around it. Of equal keys the first counts.
#[inline]
pub(super) fn find<'a>(json: &'a str, steps: &[Step]) -> Result<Option<&'a str>> {
    ancho_kernels::functions::json::find(json, steps).map_or_else(|| parse_and_find(json, steps), Ok)
}

/// For rare texts and paths, and for the messages about invalid ones.
fn parse_and_find<'a>(json: &'a str, steps: &[Step]) -> Result<Option<&'a str>> {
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

/// The characters of a valid JSON string.
pub(super) fn unquoted(string: &str) -> Result<Cow<'_, str>> {
    if !string.as_bytes().contains(&b'\\') {
        return Ok(Cow::Borrowed(&string[1..string.len() - 1]));
    }
    serde_json::from_str::<Text<'_>>(string).map(|text| text.0).map_err(|cause| invalid_json(string, &cause))
}

/// Valid JSON without space between its tokens.
pub(super) fn minified(json: &str) -> Cow<'_, str> {
    if json.bytes().all(|byte| byte > b' ') {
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
    fn the_single_pass_agrees_with_the_parser_on_every_changed_character() {
        let json = r#"{"b":{"a":0}, "a":[-1.5e+3,{"c":"a longer ü\n\u00e4"},true,null,[]],"a":{"1":false}}"#;
        let paths = ["$", "a", "/a/1/c", "$.a[-1]", "$.b.a.x"].map(|path| parse(path).unwrap());
        assert!(ancho_kernels::functions::json::find(json, &paths[2]).is_some());
        for (at, old) in json.char_indices() {
            for new in ["", "\"", "\\", ",", ":", "0", "]", "}", "\n", "-"] {
                let changed = [&json[..at], new, &json[at + old.len_utf8()..]].concat();
                for steps in &paths {
                    assert_eq!(find(&changed, steps).ok(), parse_and_find(&changed, steps).ok(), "{changed}");
                }
            }
        }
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
