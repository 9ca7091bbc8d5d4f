//! A walk over a YAML tree that remembers where it is and collects every problem instead of stopping at the first.
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde_norway::{Mapping, Value};

/// One thing that is wrong with a spec.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SpecError {
    /// The key, as `datasets[2].acceleration.partition_by[0]`; empty for the document as a whole.
    pub path: String,
    /// What is wrong with it and what to write instead.
    pub message: String,
}

impl fmt::Display for SpecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.path.is_empty() {
            return f.write_str(&self.message);
        }
        write!(f, "{}: {}", self.path, self.message)
    }
}

impl std::error::Error for SpecError {}

/// Where in the document a value stands.
#[derive(Debug, Clone)]
pub(crate) struct KeyPath(String);

impl KeyPath {
    pub(crate) fn root() -> Self {
        Self(String::new())
    }

    pub(crate) fn key(&self, key: &str) -> Self {
        if self.0.is_empty() { Self(key.to_owned()) } else { Self(format!("{}.{key}", self.0)) }
    }

    pub(crate) fn index(&self, index: usize) -> Self {
        Self(format!("{}[{index}]", self.0))
    }
}

impl fmt::Display for KeyPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// What has been found wrong so far.
#[derive(Debug, Default)]
pub(crate) struct Problems {
    errors: Vec<SpecError>,
    warnings: Vec<String>,
}

impl Problems {
    pub(crate) fn add(&mut self, path: &KeyPath, message: impl Into<String>) {
        self.errors.push(SpecError { path: path.to_string(), message: message.into() });
    }

    /// Of a key that is accepted, but does not do what it says.
    pub(crate) fn warn(&mut self, path: &KeyPath, message: impl Into<String>) {
        self.warnings.push(format!("{path}: {}", message.into()));
    }

    pub(crate) fn has(&self, path: &KeyPath) -> bool {
        self.errors.iter().any(|error| error.path == path.0)
    }

    /// Removes the errors of one key.
    pub(crate) fn dismiss(&mut self, path: &KeyPath) {
        self.errors.retain(|error| error.path != path.0);
    }

    pub(crate) fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.warnings)
    }

    pub(crate) fn into_errors(self) -> Vec<SpecError> {
        self.errors
    }
}

/// The keys of one YAML map; every key must be asked for before [`Fields::finish`].
pub(crate) struct Fields<'a> {
    path: KeyPath,
    map: &'a Mapping,
    known: BTreeSet<&'static str>,
}

impl<'a> Fields<'a> {
    /// `what` names the map in the message about a value that is none.
    pub(crate) fn open(path: KeyPath, value: &'a Value, what: &str, problems: &mut Problems) -> Option<Self> {
        match value {
            Value::Mapping(map) => Some(Self { path, map, known: BTreeSet::new() }),
            Value::Null => {
                problems.add(&path, format!("{what} is empty"));
                None
            }
            _ => {
                problems.add(&path, format!("{what} must be a map of keys and values, not {}", kind(value)));
                None
            }
        }
    }

    pub(crate) fn path(&self, key: &str) -> KeyPath {
        self.path.key(key)
    }

    /// The value of a key; `None` where it is missing or null.
    pub(crate) fn get(&mut self, key: &'static str) -> Option<(KeyPath, &'a Value)> {
        self.known.insert(key);
        match self.map.get(key) {
            None | Some(Value::Null) => None,
            Some(value) => Some((self.path.key(key), value)),
        }
    }

    /// The map under a key.
    pub(crate) fn section(&mut self, key: &'static str, problems: &mut Problems) -> Option<Self> {
        let (path, value) = self.get(key)?;
        Self::open(path.clone(), value, &format!("`{path}`"), problems)
    }

    /// A text that is not blank.
    pub(crate) fn text(&mut self, key: &'static str, problems: &mut Problems) -> Option<(KeyPath, &'a str)> {
        let (path, value) = self.get(key)?;
        match value {
            Value::String(text) if text.trim().is_empty() => {
                problems.add(&path, "empty: give a value or leave the key out");
                None
            }
            Value::String(text) => Some((path, text)),
            other => {
                problems.add(&path, format!("a text is needed here, not {}", kind(other)));
                None
            }
        }
    }

    /// A text, number or boolean, as text.
    pub(crate) fn scalar(&mut self, key: &'static str, problems: &mut Problems) -> Option<(KeyPath, String)> {
        let (path, value) = self.get(key)?;
        match scalar(value) {
            Some(text) => Some((path, text)),
            None => {
                problems.add(&path, format!("a single value is needed here, not {}", kind(value)));
                None
            }
        }
    }

    /// `true` or `false`, also as a text.
    pub(crate) fn boolean(&mut self, key: &'static str, problems: &mut Problems) -> Option<(KeyPath, bool)> {
        let (path, value) = self.get(key)?;
        let found = match value {
            Value::Bool(value) => Some(*value),
            Value::String(text) => text.parse().ok(),
            _ => None,
        };
        if found.is_none() {
            problems.add(&path, "write true or false");
        }
        found.map(|value| (path, value))
    }

    /// One of several words (a bare number counts as its digits).
    pub(crate) fn one_of(
        &mut self,
        key: &'static str,
        allowed: &[&'static str],
        problems: &mut Problems,
    ) -> Option<&'static str> {
        let (path, text) = self.scalar(key, problems)?;
        let found = allowed.iter().copied().find(|word| *word == text);
        if found.is_none() {
            problems.add(&path, format!("`{text}` is not possible here: write {}", alternatives(allowed)));
        }
        found
    }

    /// Warns of the keys that nobody asked for, and refuses those that look like misspellings.
    pub(crate) fn finish_with_warnings(self, problems: &mut Problems) {
        for key in self.map.keys().filter_map(scalar).filter(|key| !self.known.contains(key.as_str())) {
            match nearest(&key, self.known.iter().copied()) {
                Some(near) => problems.add(&self.path.key(&key), format!("unknown key; did you mean `{near}`?")),
                None => problems.warn(&self.path.key(&key), "it has no effect in Ancho"),
            }
        }
    }

    /// Reports the keys that nobody asked for. `not_yet` are known to the format, but not offered.
    pub(crate) fn finish(self, not_yet: &[&str], problems: &mut Problems) {
        for key in self.map.keys() {
            let Some(key) = scalar(key) else {
                problems.add(&self.path, "a key must be a text");
                continue;
            };
            if self.known.contains(key.as_str()) {
                continue;
            }
            let path = self.path.key(&key);
            if not_yet.contains(&key.as_str()) {
                problems.add(&path, "this setting is known but not offered by this version: remove it");
                continue;
            }
            let hint = nearest(&key, self.known.iter().copied()).map_or_else(
                || format!("the keys here are {}", list(self.known.iter())),
                |near| format!("did you mean `{near}`?"),
            );
            problems.add(&path, format!("unknown key; {hint}"));
        }
    }
}

/// The map of names and single values under a key.
pub(crate) fn string_map(
    fields: &mut Fields<'_>,
    key: &'static str,
    problems: &mut Problems,
) -> BTreeMap<String, String> {
    let mut params = BTreeMap::new();
    let Some((path, value)) = fields.get(key) else { return params };
    let Value::Mapping(map) = value else {
        problems.add(&path, format!("a map of names and values is needed here, not {}", kind(value)));
        return params;
    };
    for (name, value) in map {
        let name = scalar(name).unwrap_or_default();
        match scalar(value) {
            Some(text) => drop(params.insert(name, text)),
            None => problems.add(&path.key(&name), format!("a single value is needed here, not {}", kind(value))),
        }
    }
    params
}

/// A text, number or boolean as text.
pub(crate) fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(value) => Some(value.to_string()),
        _ => None,
    }
}

/// What a value is, for messages.
pub(crate) fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "nothing",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a text",
        Value::Sequence(_) => "a list",
        Value::Mapping(_) => "a map",
        Value::Tagged(_) => "a tagged value",
    }
}

/// `a, b or c`.
pub(crate) fn alternatives(words: &[&str]) -> String {
    match words {
        [] => String::new(),
        [one] => format!("`{one}`"),
        [all @ .., last] => format!("{} or `{last}`", list(all.iter())),
    }
}

fn list<T: fmt::Display>(words: impl Iterator<Item = T>) -> String {
    words.map(|word| format!("`{word}`")).collect::<Vec<_>>().join(", ")
}

/// The candidate that a typing slip away from `word` names.
pub(crate) fn nearest<'c>(word: &str, candidates: impl Iterator<Item = &'c str>) -> Option<&'c str> {
    let allowed = word.chars().count().div_ceil(3).min(3);
    candidates.map(|c| (distance(word, c), c)).filter(|(d, _)| *d <= allowed).min().map(|(_, c)| c)
}

/// Edit distance in characters.
fn distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, y) in b.iter().enumerate() {
            let substituted = diagonal + usize::from(x != *y);
            diagonal = row[j + 1];
            row[j + 1] = substituted.min(diagonal + 1).min(row[j] + 1);
        }
    }
    row[b.len()]
}
