//! Where a file has its rows, and how a row has its columns.
use std::{borrow::Cow, collections::HashSet};

use ancho_core::{
    error::{Error, Result},
    parameters::CSV_HAS_HEADER,
    source::{
        ReadOptions, is_geojson_name,
        json_path::{JsonPath, Step},
    },
};
use memchr::memmem;
use serde::{Deserialize, Serialize};

use super::{
    records::{Records, are_lines},
    shape::Whole,
    value::{self, Invalid, Kind},
    walk::value_len,
};
use crate::{
    columns::Known,
    text::{self, Chunks, Cutter, MAX_RECORD_BYTES},
};

/// Bytes by which lines are told from documents.
pub(super) const HEAD_BYTES: usize = 64 << 10;

const FEATURES: &str = "features";
const GEOMETRY: &str = "geometry";

/// The column of rows that are neither objects nor arrays, as DuckDB calls it.
const PLAIN_COLUMN: &str = "json";

/// The columns of a member: its key, and its value unless that is an object.
const KEY_COLUMN: &str = "key";
const VALUE_COLUMN: &str = "value";

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Structure {
    /// `None` for JSON Lines.
    path: Option<JsonPath>,
    row: Row,
}

#[derive(Clone, Serialize, Deserialize)]
enum Row {
    Object,
    /// Of `GeoJSON`. Its properties are columns beside its other members.
    Feature {
        has_id: bool,
    },
    /// Its items are the columns.
    Array {
        names: Vec<String>,
        has_header: bool,
    },
    /// The only column, of an inferred type.
    Plain,
    /// The only column, which is `JSON` and has this name.
    Whole(String),
    /// A key and its value. With a name, the value is one column of `JSON`.
    Member(Option<String>),
}

/// A column's name and its value.
pub(super) type Cell<'s, 'a> = (Cow<'s, str>, &'a str);

impl Structure {
    /// From the start of the file, of which nothing is consumed.
    pub async fn detect(chunks: &mut Chunks, file: &str, options: &ReadOptions, known: &Known) -> Result<Self> {
        let head = chunks.window(HEAD_BYTES).await?.0;
        let (has_arrays, stated) = (head.trim_ascii_start().starts_with(b"["), options.json_path.clone());
        let is_named = file.rsplit('/').next().is_some_and(is_geojson_name);
        // A table that has the columns of a whole collection takes it as one row.
        let is_geojson = (options.is_geojson || is_named) && known.field(FEATURES).is_none();
        let mut path = stated.clone().or_else(|| (!are_lines(head)).then(JsonPath::default));
        let may_be_collection =
            ["\"FeatureCollection\"", "\"features\""].iter().any(|word| memmem::find(head, word.as_bytes()).is_some());
        if is_geojson && stated.is_none() && may_be_collection {
            let features = Some(JsonPath(vec![Step::Key(FEATURES.to_owned())]));
            if first_record(chunks, features.as_ref()).await?.1 {
                path = features;
            }
        }
        let first = first_record(chunks, path.as_ref()).await?.0;
        let row = match (options.json_column.as_deref(), first.as_deref().map(|first| (value::kind(first), first))) {
            (name, _) if stated.as_ref().is_some_and(JsonPath::has_members) => Row::Member(name.map(str::to_owned)),
            (Some(name), _) => Row::Whole(name.to_owned()),
            (_, Some((Kind::Object, first))) if is_geojson || stated.is_some() => Row::of_object(first),
            (_, Some((Kind::Array, first))) if has_arrays || path.is_some() => Row::of_array(first, options),
            (_, Some((Kind::Boolean | Kind::Number | Kind::String, _))) if path.is_some() => Row::Plain,
            _ => Row::Object,
        };
        if !options.csv.has_header && first.is_some() && !matches!(row, Row::Array { .. }) {
            return Err(Error::invalid(format!(
                "file {file}: {CSV_HAS_HEADER} is only for JSON whose rows are arrays"
            )));
        }
        Ok(Self { path, row })
    }

    pub fn records(&self) -> Records {
        Records::new(self.path.clone(), self.has_header())
    }

    pub fn has_header(&self) -> bool {
        matches!(self.row, Row::Array { has_header: true, .. })
    }

    /// Whether reading can start at any record.
    pub fn is_divisible(&self) -> bool {
        self.path.is_none() && !self.has_header()
    }

    /// Whether the keys of each record are its columns.
    pub fn has_objects(&self) -> bool {
        matches!(self.row, Row::Object)
    }

    /// Whether the values have no say in the columns and their types.
    pub fn is_whole(&self) -> bool {
        matches!(self.row, Row::Whole(_))
    }

    /// A row of NULLs in the columns that the file has whatever its records are.
    pub fn fixed_cells(&self) -> Vec<Cell<'_, 'static>> {
        let names = match &self.row {
            Row::Array { names, .. } => names.as_slice(),
            Row::Whole(name) => std::slice::from_ref(name),
            _ => &[],
        };
        names.iter().map(|name| (Cow::Borrowed(name.as_str()), "null")).collect()
    }

    /// The columns into whose values an inspection need not look.
    pub fn whole_columns(&self, known: &Known) -> Whole {
        let mut whole = Whole::of(known);
        match &self.row {
            Row::Feature { .. } => whole.add_json(GEOMETRY),
            Row::Whole(name) | Row::Member(Some(name)) => whole.add_json(name),
            _ => {}
        }
        whole
    }

    /// The columns of a record. It checks the syntax of all that the record contains.
    pub fn cells<'s, 'a: 's>(&'s self, record: &'a str) -> Result<Vec<Cell<'s, 'a>>, Invalid<'a>> {
        match &self.row {
            Row::Object => value::members(record),
            Row::Feature { has_id } => feature_cells(record, *has_id),
            Row::Member(whole) => member_cells(record, whole.as_deref()),
            Row::Plain => Ok(vec![(Cow::Borrowed(PLAIN_COLUMN), value::checked(record)?)]),
            Row::Whole(name) => Ok(vec![(Cow::Borrowed(name.as_str()), value::checked(record)?)]),
            Row::Array { names, .. } => {
                let items: Vec<&str> = value::items(record.trim_ascii())?.collect();
                if items.len() != names.len() {
                    let message =
                        format!("each row must have as many items as the first: {}, not {}", names.len(), items.len());
                    return Err(Invalid::new(record, message));
                }
                Ok(names.iter().map(|name| Cow::Borrowed(name.as_str())).zip(items).collect())
            }
        }
    }
}

impl Row {
    fn of_object(first: &str) -> Self {
        let members = value::members(first).unwrap_or_default();
        let member = |name: &str| members.iter().find(|(key, _)| key == name).map(|(_, value)| *value);
        if member("type") == Some("\"Feature\"") && member(GEOMETRY).or(member("properties")).is_some() {
            return Self::Feature { has_id: member("id").is_some() };
        }
        Self::Object
    }

    /// The first row is a header if it has distinct strings, of which none is a number or a date.
    fn of_array(first: &str, options: &ReadOptions) -> Self {
        let items: Vec<&str> = value::items(first).map(Iterator::collect).unwrap_or_default();
        let mut seen = HashSet::new();
        let name = |item: &&str| {
            let name = value::text(item).ok().filter(|_| value::kind(item) == Kind::String)?.into_owned();
            (name.contains(char::is_alphabetic) && !name.contains(':') && seen.insert(name.clone())).then_some(name)
        };
        match items.iter().map(name).collect::<Option<Vec<String>>>().filter(|_| options.csv.has_header) {
            Some(names) if !names.is_empty() => Self::Array { names, has_header: true },
            _ => Self::Array { names: text::fill_names(vec![String::new(); items.len()]), has_header: false },
        }
    }
}

/// The ID, the properties, and the other members. A property with the name of a member gets a number, as in DuckDB.
fn feature_cells(feature: &str, has_id: bool) -> Result<Vec<Cell<'_, '_>>, Invalid<'_>> {
    let (mut cells, mut others, mut properties) = (Vec::new(), Vec::new(), Vec::new());
    for (key, value) in value::members(feature)? {
        match &*key {
            "type" => {}
            "properties" if value::kind(value) == Kind::Null => {}
            "properties" => properties = value::members(value)?,
            "id" => cells.push((key, value)),
            _ => others.push((key, value)),
        }
    }
    let has_id = has_id || !cells.is_empty();
    let is_member =
        |name: &str| name == GEOMETRY || (has_id && name == "id") || others.iter().any(|(key, _)| key == name);
    for (key, value) in &properties {
        let mut name = key.clone();
        while is_member(&name) || (name != *key && properties.iter().any(|(other, _)| *other == name)) {
            name.to_mut().push_str("_1");
        }
        cells.push((name, *value));
    }
    cells.append(&mut others);
    Ok(cells)
}

/// The key, and then the value as one column, or else the members of an object. One that is named `key` gets a number.
fn member_cells<'s, 'a: 's>(member: &'a str, whole: Option<&'s str>) -> Result<Vec<Cell<'s, 'a>>, Invalid<'a>> {
    let (key, rest) = member.split_at(value_len(member.as_bytes(), true).unwrap_or(0));
    let inner = rest.trim_ascii_start().trim_start_matches(':').trim_ascii();
    let mut cells: Vec<Cell<'s, 'a>> = match (whole, value::kind(inner)) {
        (None, Kind::Object) => value::members(inner)?,
        (None, Kind::Null) if inner == "null" => Vec::new(),
        (name, _) => vec![(Cow::Borrowed(name.unwrap_or(VALUE_COLUMN)), value::checked(inner)?)],
    };
    if let Some(at) = cells.iter().position(|(name, _)| name == KEY_COLUMN) {
        let mut name = format!("{KEY_COLUMN}_1");
        while cells.iter().any(|(other, _)| *other == name) {
            name.push_str("_1");
        }
        cells[at].0 = Cow::Owned(name);
    }
    cells.insert(0, (Cow::Borrowed(KEY_COLUMN), value::checked(key)?));
    Ok(cells)
}

/// The first record, and whether the path leads to a value. Faults are left to the reader.
async fn first_record(chunks: &mut Chunks, path: Option<&JsonPath>) -> Result<(Option<String>, bool)> {
    let mut len = HEAD_BYTES;
    loop {
        let (bytes, last) = chunks.window(len).await?;
        let mut records = Records::new(path.cloned(), false);
        let has_failed = records.cut(bytes, last, 1).is_err();
        if let Some(first) = records.found.first() {
            return Ok((Some(String::from_utf8_lossy(bytes[first.clone()].trim_ascii()).into_owned()), true));
        }
        if has_failed || last || len >= MAX_RECORD_BYTES {
            return Ok((None, records.has_arrived()));
        }
        len *= 4;
    }
}
