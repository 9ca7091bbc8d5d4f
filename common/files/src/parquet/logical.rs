//! The logical types that Arrow's do not tell: JSON, UUID, variants and geometries.
use ancho_core::{convert::BadValue, parameters::TypeFlag, text_types::TextType};
use arrow::{array::ArrayRef, datatypes::Field};
use parquet::{
    basic::{ConvertedType, LogicalType},
    file::metadata::FileMetaData,
    schema::types::Type,
};
use serde_json::Value;

use super::{geometry, leaves::FileColumn, variant};
use crate::{
    columns::Known,
    marked,
    note::{Note, Subject},
};

/// `GeoParquet` lists its geometries under this key, and may leave them without a logical type.
const GEO_KEY: &str = "geo";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Json,
    Uuid,
    Variant,
    Geometry,
}

/// Of a top-level column.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Logical {
    /// Its own, or the first one inside it.
    kind: Option<Kind>,
    is_nested: bool,
    has_variant: bool,
}

fn kind_of(node: &Type) -> Option<Kind> {
    let info = node.get_basic_info();
    match info.logical_type_ref() {
        Some(LogicalType::Json) => Some(Kind::Json),
        Some(LogicalType::Uuid) => Some(Kind::Uuid),
        Some(LogicalType::Variant { .. }) => Some(Kind::Variant),
        Some(LogicalType::Geometry { .. } | LogicalType::Geography { .. }) => Some(Kind::Geometry),
        _ => (info.converted_type() == ConvertedType::JSON).then_some(Kind::Json),
    }
}

fn collect_kinds(node: &Type, kinds: &mut Vec<Kind>) {
    match kind_of(node) {
        Some(kind) => kinds.push(kind),
        None if node.is_group() => node.get_fields().iter().for_each(|child| collect_kinds(child, kinds)),
        None => {}
    }
}

impl Logical {
    pub fn of_columns(file: &FileMetaData, columns: &[FileColumn]) -> Vec<Self> {
        let geo = file.key_value_metadata().into_iter().flatten().find(|pair| pair.key == GEO_KEY);
        let geo: Value = geo.and_then(|pair| serde_json::from_str(pair.value.as_deref()?).ok()).unwrap_or_default();
        let of_column = |column: &FileColumn| {
            if column.leaves.is_empty() {
                return Self::default();
            }
            let (root, data_type) = (file.schema_descr().get_column_root(column.first_leaf), column.field.data_type());
            let mut kinds = Vec::new();
            collect_kinds(root, &mut kinds);
            if data_type.is_binary() && geo["columns"][root.name()]["encoding"] == "WKB" {
                kinds = vec![Kind::Geometry];
            }
            let has_variant = kinds.contains(&Kind::Variant) && variant::occurs_in(data_type);
            let is_nested = if has_variant {
                variant::described(&column.field).data_type().is_nested()
            } else {
                data_type.is_nested()
            };
            Self { kind: kinds.first().copied(), is_nested, has_variant }
        };
        columns.iter().map(of_column).collect()
    }

    /// Earlier releases loaded the struct of a variant, and a `known` column that has it goes on doing so.
    pub fn for_column(self, name: &str, known: &Known) -> Self {
        let is_raw = self.has_variant && known.field(name).is_some_and(|known| variant::occurs_in(known.data_type()));
        if is_raw { Self::default() } else { self }
    }

    /// The field in the type that its values are loaded as.
    pub fn described(self, field: Field) -> Field {
        if self.has_variant { variant::described(&field) } else { field }
    }

    pub fn text_type(self) -> Option<TextType> {
        match self.kind.filter(|_| !self.is_nested)? {
            Kind::Json | Kind::Variant => Some(TextType::Json),
            Kind::Uuid => Some(TextType::Uuid),
            Kind::Geometry => None,
        }
    }

    /// On what a table does not keep of the column with this index.
    pub fn note(self, column: usize) -> Option<Note> {
        let (subject, text) = match (self.kind?, self.is_nested) {
            (Kind::Json | Kind::Uuid, false) => return None,
            (Kind::Variant, false) => (
                Subject::Text(column),
                "is a VARIANT and is read as JSON, in which dates, times and bytes are strings".to_owned(),
            ),
            (Kind::Geometry, false) => (
                Subject::Typed(column),
                format!(
                    "has geometries, and only their bytes (WKB) are kept, not their type or coordinate system; declare \
                     it as TEXT for WKT, or as JSON for GeoJSON{TypeFlag}"
                ),
            ),
            (Kind::Geometry, true) => {
                (Subject::Typed(column), "has geometries inside, and only their bytes (WKB) are kept".to_owned())
            }
            (_, true) => (
                Subject::Typed(column),
                "has JSON, VARIANT or UUID values inside, which are plain strings in a list or a struct".to_owned(),
            ),
        };
        Some(Note { subject, text })
    }

    /// Makes strings of the variants and geometries in what was read, where the column `to` takes strings for them.
    pub fn finish(self, (from, array): (Field, ArrayRef), to: &Field) -> Result<(Field, ArrayRef), BadValue> {
        if self.kind == Some(Kind::Geometry) && !self.is_nested && to.data_type().is_string() {
            let texts = geometry::as_text(&array, marked::is_json(to))?;
            return Ok((Field::new(from.name(), texts.data_type().clone(), true), texts));
        }
        // Some writers leave the logical type out, so a declared string is enough.
        let is_wanted = self.has_variant || to.data_type().is_string();
        if !is_wanted || !variant::occurs_in(array.data_type()) || variant::occurs_in(to.data_type()) {
            return Ok((from, array));
        }
        let texts = variant::as_json(&array).map_err(|error| {
            let row = (0..array.len()).find(|row| variant::as_json(&array.slice(*row, 1)).is_err()).unwrap_or(0);
            BadValue { row, message: format!("the VARIANT cannot be read: {error}") }
        })?;
        Ok((variant::described(&from), texts))
    }
}
