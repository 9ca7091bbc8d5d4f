//! Geometries in well-known binary (WKB), as well-known text or as `GeoJSON`.
use std::sync::Arc;

use ancho_core::convert::BadValue;
use arrow::{
    array::{ArrayRef, AsArray, StringViewArray},
    compute::cast,
    datatypes::DataType,
};

/// By their numbers, from 1.
const KINDS: [&str; 7] =
    ["Point", "LineString", "Polygon", "MultiPoint", "MultiLineString", "MultiPolygon", "GeometryCollection"];
const COLLECTION: usize = 6;

/// Most collections inside each other.
const MAX_DEPTH: usize = 32;

struct Geometry {
    /// The index in [`KINDS`].
    kind: usize,
    has_z: bool,
    has_m: bool,
    body: Body,
}

enum Body {
    Position(Vec<f64>),
    List(Vec<Body>),
    Parts(Vec<Geometry>),
}

/// The values of a column of WKB as strings.
pub(super) fn as_text(array: &ArrayRef, is_json: bool) -> Result<ArrayRef, BadValue> {
    let values = cast(array, &DataType::BinaryView).map_err(|error| BadValue { row: 0, message: error.to_string() })?;
    let texts = values.as_binary_view().iter().enumerate().map(|(row, bytes)| {
        let Some(bytes) = bytes else { return Ok(None) };
        let mut input = Input { bytes, is_little_endian: true };
        match input.geometry(0).filter(|_| input.bytes.is_empty()) {
            Some(geometry) => Ok(Some(if is_json { geometry.json() } else { geometry.text() })),
            None => Err(BadValue { row, message: "the value is no WKB of points, lines or polygons".to_owned() }),
        }
    });
    Ok(Arc::new(texts.collect::<Result<StringViewArray, _>>()?))
}

struct Input<'a> {
    bytes: &'a [u8],
    is_little_endian: bool,
}

impl Input<'_> {
    /// The next bytes, with the least significant first.
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (first, rest) = self.bytes.split_first_chunk::<N>()?;
        let mut first = *first;
        self.bytes = rest;
        if !self.is_little_endian {
            first.reverse();
        }
        Some(first)
    }

    /// A count, and so many items. Each takes bytes, so a false count ends soon.
    fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let count = u32::from_le_bytes(self.take()?);
        (0..count).map(|_| item(self)).collect()
    }

    fn position(&mut self, dimensions: usize) -> Option<Body> {
        (0..dimensions).map(|_| self.take().map(f64::from_le_bytes)).collect::<Option<_>>().map(Body::Position)
    }

    fn geometry(&mut self, depth: usize) -> Option<Geometry> {
        self.is_little_endian = self.take::<1>().filter(|order| order[0] <= 1)? == [1];
        let code = u32::from_le_bytes(self.take()?) as usize;
        let kind =
            (code % 1000).checked_sub(1).filter(|kind| *kind < KINDS.len() && code < 4000 && depth < MAX_DEPTH)?;
        let (has_z, has_m) = (matches!(code / 1000, 1 | 3), code >= 2000);
        let dimensions = 2 + usize::from(has_z) + usize::from(has_m);
        let line = |input: &mut Self| input.list(|input| input.position(dimensions)).map(Body::List);
        let body = match kind {
            0 => match self.position(dimensions)? {
                Body::Position(numbers) if numbers.iter().all(|number| number.is_nan()) => Body::List(Vec::new()),
                position => position,
            },
            1 => line(self)?,
            2 => Body::List(self.list(line)?),
            COLLECTION => Body::Parts(self.list(|input| input.geometry(depth + 1))?),
            _ => Body::List(
                self.list(|input| Some(input.geometry(depth + 1).filter(|part| part.kind == kind - 3)?.body))?,
            ),
        };
        Some(Geometry { kind, has_z, has_m, body })
    }
}

fn joined<T>(items: &[T], separator: &str, text: impl Fn(&T) -> String) -> String {
    items.iter().map(text).collect::<Vec<_>>().join(separator)
}

impl Geometry {
    fn text(&self) -> String {
        let dimensions = match (self.has_z, self.has_m) {
            (true, true) => " ZM",
            (true, false) => " Z",
            (false, true) => " M",
            (false, false) => "",
        };
        let name = KINDS[self.kind].to_uppercase();
        match &self.body {
            position @ Body::Position(_) => format!("{name}{dimensions} ({})", position.text()),
            other => format!("{name}{dimensions} {}", other.text()),
        }
    }

    fn json(&self) -> String {
        let member = if self.kind == COLLECTION { "geometries" } else { "coordinates" };
        format!(r#"{{"type":"{}","{member}":{}}}"#, KINDS[self.kind], self.body.json(2 + usize::from(self.has_z)))
    }
}

impl Body {
    fn text(&self) -> String {
        let inner = match self {
            Self::Position(numbers) => return joined(numbers, " ", f64::to_string),
            Self::List(items) => joined(items, ", ", Self::text),
            Self::Parts(parts) => joined(parts, ", ", Geometry::text),
        };
        if inner.is_empty() { "EMPTY".to_owned() } else { format!("({inner})") }
    }

    /// `GeoJSON` has no measures, so a position has only its first `dimensions`.
    fn json(&self, dimensions: usize) -> String {
        let number = |number: &f64| if number.is_finite() { number.to_string() } else { "null".to_owned() };
        let inner = match self {
            Self::Position(numbers) => joined(&numbers[..dimensions.min(numbers.len())], ",", number),
            Self::List(items) => joined(items, ",", |item| item.json(dimensions)),
            Self::Parts(parts) => joined(parts, ",", Geometry::json),
        };
        format!("[{inner}]")
    }
}
