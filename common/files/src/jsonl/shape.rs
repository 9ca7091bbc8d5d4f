//! Infers the types of JSON values.
use std::{
    borrow::Cow,
    collections::{HashMap, HashSet},
};

use ancho_core::{
    convert::{Guess, TextRules},
    parameters::{JSON_COLUMN, TypeFlag},
};
use arrow::datatypes::{DataType, Field};

use super::{
    example::{Example, Places},
    strings::Strings,
    value::{self, Invalid, Kind},
};
use crate::{columns::Known, format::Values, marked, text::MAX_COLUMNS};

/// Most levels of objects and arrays in a column. Plans and batches with deeper types cannot be sent between nodes.
const MAX_DEPTH: usize = 20;

/// What is known of the values under one key.
#[derive(Debug, Clone, Default)]
pub(crate) struct Shape {
    pub(super) form: Form,
    /// The first that is not null.
    pub(super) first: Option<Example>,
    /// The kinds of all, as bits.
    kinds: u8,
    /// It is read as a string, so arrays and objects are not taken apart.
    is_flat: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) enum Form {
    #[default]
    Null,
    Boolean,
    Number(Box<Guess>),
    Strings(Box<Strings>),
    List(Box<Shape>),
    Struct(Box<Keys>),
    /// A `JSON` column. Inside a list or a struct, a string.
    Json(Cause),
}

/// Why values have no other type than `JSON`.
#[derive(Debug, Clone)]
pub(super) enum Cause {
    /// The caller or the format says so.
    Stated,
    /// This one is of another kind than the first.
    Kinds(Option<Example>),
    /// The keys of their objects are data.
    Keys,
    /// The values at this path inside them have strings beside arrays or objects.
    Inner(String, Box<Shape>),
}

/// The keys of objects, in the order in which they first occur.
#[derive(Debug, Clone, Default)]
pub(super) struct Keys {
    pub entries: Vec<(String, Shape)>,
    index: HashMap<String, usize>,
    /// The keys in lower case.
    folded: HashSet<String>,
    /// Those of `folded` that one object has in several spellings.
    distinct: HashSet<String>,
    /// The objects that are not empty, and the members of all.
    objects: u64,
    members: u64,
}

/// The columns whose values are not taken apart, by their names in lower case, and whether each is `JSON`.
#[derive(Default)]
pub(super) struct Whole(HashMap<String, bool>);

impl Whole {
    pub fn of(known: &Known) -> Self {
        let stored = known.stored.iter().filter(|field| marked::is_json(field));
        let strings = stored.chain(known.typed.iter().filter(|field| field.data_type().is_string()));
        let mut whole: HashMap<_, _> = strings.map(|field| (fold(field.name()), marked::is_json(field))).collect();
        // Another spelling of a name may be a column of its own.
        for field in known.typed.iter().chain(&known.stored).filter(|field| !field.data_type().is_string()) {
            whole.remove(&fold(field.name()));
        }
        Self(whole)
    }

    pub fn add_json(&mut self, name: &str) {
        self.0.insert(fold(name), true);
    }

    fn shape(&self, name: &str) -> Shape {
        match self.0.get(&fold(name)) {
            Some(true) => Shape { form: Form::Json(Cause::Stated), ..Shape::default() },
            listed => Shape { is_flat: listed.is_some(), ..Shape::default() },
        }
    }
}

/// Observes the records of one chunk.
pub(super) struct Observer<'r> {
    rules: &'r TextRules,
    /// Otherwise only the top-level keys are collected.
    types: bool,
    /// Distinct keys so far, on all levels.
    keys: usize,
    /// The columns whose types are declared or stored.
    named: Option<&'r HashSet<String>>,
    whole: Option<&'r Whole>,
    places: Places<'r>,
    /// What has ended the inference of the current column.
    excess: Option<Excess>,
}

#[derive(Clone, Copy)]
enum Excess {
    Keys,
    Depth,
}

pub(super) fn too_many_keys() -> String {
    format!(
        "the objects have more distinct keys than the limit of {MAX_COLUMNS} columns; to load each as one JSON value, \
         set {JSON_COLUMN} to a column's name"
    )
}

impl<'r> Observer<'r> {
    pub fn new(rules: &'r TextRules, types: bool, named: Option<&'r HashSet<String>>) -> Self {
        Self { rules, types, keys: 0, named, whole: None, places: Places::default(), excess: None }
    }

    /// For the records of a file.
    pub fn in_file(self, whole: &'r Whole, places: Places<'r>) -> Self {
        Self { whole: Some(whole), places, ..self }
    }

    pub fn object<'a>(&mut self, keys: &mut Keys, object: &'a str, depth: usize) -> Result<(), Invalid<'a>> {
        let members =
            value::members(object).inspect_err(|invalid| self.excess = invalid.is_too_wide.then_some(Excess::Keys))?;
        self.members(keys, &members, depth)
    }

    pub fn members<'a>(
        &mut self,
        keys: &mut Keys,
        members: &[(Cow<'_, str>, &'a str)],
        depth: usize,
    ) -> Result<(), Invalid<'a>> {
        keys.objects += u64::from(!members.is_empty());
        keys.members += members.len() as u64;
        for (position, (key, value)) in members.iter().enumerate() {
            let value: &'a str = value;
            let known = keys.entries.len();
            let index = keys.find_or_add(key, position);
            if index == known {
                self.keys += 1;
                if let Some(whole) = self.whole.filter(|_| depth == 0) {
                    keys.entries[index].1 = whole.shape(key);
                }
            }
            // The current column alone is then over the limit.
            if self.keys > 2 * MAX_COLUMNS {
                self.excess = Some(Excess::Keys);
                return Err(Invalid::new(value, too_many_keys()));
            }
            if self.types
                && let Err(invalid) = self.value(&mut keys.entries[index].1, value, depth)
            {
                let cause = if depth == 0 { self.cause_of_json(key) } else { None };
                keys.entries[index].1.form = Form::Json(cause.ok_or_else(|| invalid.under(key))?);
            }
            if depth == 0 && self.keys > MAX_COLUMNS {
                self.keys = keys.shrink();
                if self.keys > MAX_COLUMNS {
                    return Err(Invalid::new(value, too_many_keys()));
                }
            }
        }
        if keys.folded.len() < keys.entries.len() {
            let mut seen = HashSet::new();
            keys.distinct.extend(members.iter().map(|(key, _)| fold(key)).filter(|key| !seen.insert(key.clone())));
        }
        Ok(())
    }

    /// After the inference of a column has failed: why it is `JSON` instead, if it is.
    fn cause_of_json(&mut self, column: &str) -> Option<Cause> {
        match self.excess.take()? {
            Excess::Keys => Some(Cause::Keys),
            Excess::Depth => self.named?.iter().any(|name| fold(name) == fold(column)).then_some(Cause::Stated),
        }
    }

    fn value<'a>(&mut self, shape: &mut Shape, value: &'a str, depth: usize) -> Result<(), Invalid<'a>> {
        let kind = value::kind(value);
        if kind == Kind::Null {
            return Ok(());
        }
        shape.kinds |= bit(kind);
        if matches!(shape.form, Form::Null) {
            shape.first = Some(self.places.example(value));
            shape.form = match kind {
                Kind::Null | Kind::Boolean => Form::Boolean,
                Kind::Number => Form::Number(Box::default()),
                Kind::String => Form::Strings(Box::default()),
                Kind::Array | Kind::Object if shape.is_flat => Form::Json(Cause::Stated),
                Kind::Array => Form::List(Box::default()),
                Kind::Object => Form::Struct(Box::default()),
            };
        }
        match (&mut shape.form, kind) {
            (Form::Json(_), _) | (Form::Boolean, Kind::Boolean) => {}
            // In other text, `12E3` is a code.
            (Form::Number(guess), Kind::Number) if value.contains('E') => {
                guess.observe(&value.to_ascii_lowercase(), self.rules);
            }
            // In other text, a column of only `NaN` and `Infinity` has words.
            (Form::Number(guess), Kind::Number) if value.ends_with(['N', 'y']) => {
                guess.observe("0", self.rules);
                guess.observe(value, self.rules);
            }
            (Form::Number(guess), Kind::Number) => guess.observe(value, self.rules),
            (Form::Strings(strings), Kind::String) => {
                strings.observe(value, depth > 0, self.rules, &mut self.places)?
            }
            (Form::List(_), Kind::Array) | (Form::Struct(_), Kind::Object) if depth >= MAX_DEPTH => {
                self.excess = Some(Excess::Depth);
                return Err(Invalid::new(
                    value,
                    format!("the value is nested deeper than {MAX_DEPTH} levels; declare the column as JSON{TypeFlag}"),
                ));
            }
            (Form::List(item), Kind::Array) => {
                for value in value::items(value)? {
                    self.value(item, value, depth + 1)?;
                }
            }
            (Form::Struct(keys), Kind::Object) => self.object(keys, value, depth + 1)?,
            _ => shape.form = Form::Json(Cause::Kinds(Some(self.places.example(value)))),
        }
        Ok(())
    }
}

fn bit(kind: Kind) -> u8 {
    1 << kind as u8
}

impl Keys {
    /// Most objects have their keys in one order, so `position` is tried first.
    fn find_or_add(&mut self, key: &str, position: usize) -> usize {
        if self.entries.get(position).is_some_and(|(known, _)| known == key) {
            return position;
        }
        if let Some(index) = self.index.get(key) {
            return *index;
        }
        self.folded.insert(fold(key));
        self.index.insert(key.to_owned(), self.entries.len());
        self.entries.push((key.to_owned(), Shape::default()));
        self.entries.len() - 1
    }

    /// Joins keys that differ only in case, unless one object or `names` has several of their spellings. Also returns
    /// the spellings that were dropped on the top level, each with the index of its key.
    pub fn join_spellings(mut self, names: Option<&HashSet<String>>) -> (Self, Vec<(String, usize)>) {
        let mut seen = HashSet::new();
        self.distinct
            .extend(names.into_iter().flatten().map(|name| fold(name)).filter(|key| !seen.insert(key.clone())));
        let Self { entries, distinct, objects, members, .. } = self;
        let (mut joined, mut aliases) = (Self { distinct, objects, members, ..Self::default() }, Vec::new());
        let mut first: HashMap<String, usize> = HashMap::new();
        for (key, shape) in entries {
            let (folded, next) = (fold(&key), joined.entries.len());
            let mut index = if joined.distinct.contains(&folded) { next } else { *first.entry(folded).or_insert(next) };
            if index == next {
                index = joined.find_or_add(&key, next);
            } else {
                aliases.push((key, index));
            }
            joined.entries[index].1.merge(shape);
        }
        for (_, shape) in &mut joined.entries {
            shape.join_spellings();
        }
        (joined, aliases)
    }

    pub fn merge(&mut self, other: Self) {
        self.distinct.extend(other.distinct);
        self.objects += other.objects;
        self.members += other.members;
        for (position, (key, shape)) in other.entries.into_iter().enumerate() {
            let index = self.find_or_add(&key, position);
            self.entries[index].1.merge(shape);
        }
    }

    /// Makes `JSON` of the columns with the most keys, which are then data, until the rest are within the limit.
    /// Returns their [`count`](Self::count).
    pub fn shrink(&mut self) -> usize {
        while self.entries.len() <= MAX_COLUMNS
            && self.count() > MAX_COLUMNS
            && let Some((_, widest)) = self.entries.iter_mut().max_by_key(|(_, shape)| shape.count_keys())
        {
            widest.form = Form::Json(Cause::Keys);
        }
        self.count()
    }

    /// On all levels.
    fn count(&self) -> usize {
        self.entries.iter().map(|(_, shape)| 1 + shape.count_keys()).sum()
    }

    /// Whether the keys are data, such as IDs, and no names: the average object has less than a tenth of them, and they
    /// are over 100, or at least 20 that hardly repeat.
    pub fn are_data(&self) -> bool {
        let keys = self.entries.len() as u64;
        self.members * 10 < self.objects * keys && (keys > 100 || (keys >= 20 && self.members < 2 * keys))
    }
}

fn fold(key: &str) -> String {
    key.chars().flat_map(char::to_lowercase).collect()
}

impl Shape {
    /// The reader matches the fields of structs ignoring case, so it needs no aliases.
    pub(super) fn join_spellings(&mut self) {
        match &mut self.form {
            Form::List(item) => item.join_spellings(),
            Form::Struct(keys) => **keys = std::mem::take(&mut **keys).join_spellings(None).0,
            _ => {}
        }
    }

    fn merge(&mut self, other: Self) {
        self.kinds |= other.kinds;
        let is_same_kind = self.form_bit() & other.kinds != 0;
        match (&mut self.form, other.form) {
            (_, Form::Null) | (Form::Boolean, Form::Boolean) | (Form::Json(_), _) => {}
            (Form::Null, form) => (self.form, self.first) = (form, other.first),
            (Form::Number(guess), Form::Number(other)) => guess.merge(&other),
            (Form::Strings(strings), Form::Strings(other)) => strings.merge(*other),
            (Form::List(item), Form::List(other)) => item.merge(*other),
            (Form::Struct(keys), Form::Struct(other)) => keys.merge(*other),
            (_, form @ Form::Json(_)) if is_same_kind => (self.form, self.first) = (form, other.first),
            _ => self.form = Form::Json(Cause::Kinds(other.first)),
        }
    }

    /// The bit of the one kind that its form stands for.
    fn form_bit(&self) -> u8 {
        match self.form {
            Form::Null | Form::Json(_) => 0,
            Form::Boolean => bit(Kind::Boolean),
            Form::Number(_) => bit(Kind::Number),
            Form::Strings(_) => bit(Kind::String),
            Form::List(_) => bit(Kind::Array),
            Form::Struct(_) => bit(Kind::Object),
        }
    }

    /// Takes the same column of another file into account.
    pub(crate) fn add_file(&mut self, other: Self) {
        self.merge(other);
        if self.count_keys() > MAX_COLUMNS {
            self.form = Form::Json(Cause::Keys);
        }
    }

    /// Whether a string could not tell its strings from the text of its arrays and objects.
    pub(super) fn is_half_text(&self) -> bool {
        self.kinds & bit(Kind::String) != 0 && self.kinds & (bit(Kind::Array) | bit(Kind::Object)) != 0
    }

    fn count_keys(&self) -> usize {
        match &self.form {
            Form::List(item) => item.count_keys(),
            Form::Struct(keys) => keys.count(),
            _ => 0,
        }
    }

    /// Dates are told in full too, so that a stored column of strings can keep its type.
    pub(crate) fn into_column(self) -> Values {
        match self.form {
            Form::Json(_) => Values::Json,
            Form::Struct(keys) if keys.entries.is_empty() => Values::Json,
            Form::Strings(strings) => strings.into_guess().map_or_else(|| plain(DataType::Utf8), Values::Text),
            form => form.into_values(),
        }
    }
}

fn plain(data_type: DataType) -> Values {
    Values::Typed { data_type, nullable: true, unsupported: None }
}

impl Form {
    /// Numbers are told in full, since their type does not say whether a `DOUBLE` keeps them.
    fn into_values(self) -> Values {
        let data_type = self.data_type();
        match self {
            Self::Number(guess) if data_type.is_numeric() => Values::Text(*guess),
            form if data_type.is_nested() => {
                let mut leaves = Vec::new();
                form.collect_leaves(&[], &mut leaves);
                Values::Nested { data_type, leaves }
            }
            _ => plain(data_type),
        }
    }

    fn collect_leaves(self, path: &[String], leaves: &mut Vec<(Vec<String>, Values)>) {
        match self {
            Self::List(item) => item.form.collect_leaves(path, leaves),
            Self::Struct(keys) => {
                for (key, shape) in keys.entries {
                    let mut below = path.to_vec();
                    below.push(key);
                    shape.form.collect_leaves(&below, leaves);
                }
            }
            plain => leaves.push((path.to_vec(), plain.into_values())),
        }
    }

    /// What no other type holds is a string.
    pub(super) fn data_type(&self) -> DataType {
        match self {
            Self::Null => DataType::Null,
            Self::Boolean => DataType::Boolean,
            Self::Number(guess) => guess.data_type().ok().filter(DataType::is_numeric).unwrap_or(DataType::Utf8),
            Self::Strings(strings) => strings.data_type(),
            Self::List(item) => DataType::new_list(item.form.data_type(), true),
            Self::Struct(keys) if !keys.entries.is_empty() => {
                let fields = keys.entries.iter().map(|(key, shape)| Field::new(key, shape.form.data_type(), true));
                DataType::Struct(fields.collect())
            }
            Self::Struct(_) | Self::Json(_) => DataType::Utf8,
        }
    }
}
