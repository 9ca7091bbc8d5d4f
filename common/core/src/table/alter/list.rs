//! A list of changes that is one version, and a column that is declared anew.
//!
//! [`ColumnChange`] is released and takes no variant, so both are a `Widen` whose field has a mark in its metadata. The field
//! of a list has no name, and is a struct with one field for each part.
use arrow::datatypes::{DataType, Field, Fields};

use super::ColumnChange;

/// The key of the mark. Schemas never have it, and neither does a part that adds a column.
const KIND: &str = "ancho.change";
const NEW_NAME: &str = "ancho.new_name";
const LIST: &str = "list";
const DROP: &str = "drop";
const RENAME: &str = "rename";
const WIDEN: &str = "widen";
const REDECLARE: &str = "redeclare";

fn marked(mut field: Field, kind: &str) -> Field {
    field.metadata_mut().insert(KIND.to_owned(), kind.to_owned());
    field
}

fn kind_of(field: &Field) -> Option<&str> {
    field.metadata().get(KIND).map(String::as_str)
}

fn unmarked(field: &Field) -> Field {
    let mut field = field.clone();
    field.metadata_mut().remove(KIND);
    field
}

impl ColumnChange {
    /// These changes, in order, as one. A single change stays as it is.
    #[must_use]
    pub fn list(changes: Vec<Self>) -> Self {
        let parts: Vec<Self> = changes.into_iter().flat_map(|change| change.parts()).collect();
        match <[Self; 1]>::try_from(parts) {
            Ok([only]) => only,
            Err(parts) => {
                let fields: Fields = parts.into_iter().map(Self::into_part).collect();
                Self::Widen { column: marked(Field::new("", DataType::Struct(fields), true), LIST) }
            }
        }
    }

    /// Gives a column the nullability and metadata of `column`, and its type, which may be the same or a wider one.
    #[must_use]
    pub fn redeclare(column: Field) -> Self {
        Self::Widen { column: marked(column, REDECLARE) }
    }

    /// The changes of single columns that it consists of, in order.
    #[must_use]
    pub fn parts(&self) -> Vec<Self> {
        match self.listed() {
            Some(fields) => fields.iter().map(|field| Self::of_part(field)).collect(),
            None => vec![self.clone()],
        }
    }

    #[must_use]
    pub fn is_list(&self) -> bool {
        self.listed().is_some()
    }

    /// The column afterwards, if it comes from [`Self::redeclare`].
    #[must_use]
    pub fn redeclared(&self) -> Option<Field> {
        let Self::Widen { column } = self else { return None };
        (kind_of(column) == Some(REDECLARE)).then(|| unmarked(column))
    }

    fn listed(&self) -> Option<&Fields> {
        let Self::Widen { column } = self else { return None };
        match column.data_type() {
            DataType::Struct(fields) if kind_of(column) == Some(LIST) => Some(fields),
            _ => None,
        }
    }

    fn into_part(self) -> Field {
        let named = |name: String| Field::new(name, DataType::Null, true);
        match self {
            Self::Add { column } => column,
            Self::Drop { name } => marked(named(name), DROP),
            Self::Rename { name, to } => marked(named(name).with_metadata([(NEW_NAME.to_owned(), to)].into()), RENAME),
            Self::Widen { column } if kind_of(&column).is_some() => column,
            Self::Widen { column } => marked(column, WIDEN),
        }
    }

    fn of_part(field: &Field) -> Self {
        let name = field.name().clone();
        match kind_of(field) {
            None => Self::Add { column: field.clone() },
            Some(DROP) => Self::Drop { name },
            Some(RENAME) => Self::Rename { name, to: field.metadata().get(NEW_NAME).cloned().unwrap_or_default() },
            Some(WIDEN) => Self::Widen { column: unmarked(field) },
            Some(_) => Self::Widen { column: field.clone() },
        }
    }
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::Schema;
    use datafusion::scalar::ScalarValue;

    use super::*;

    fn column(name: &str, data_type: DataType) -> Field {
        Field::new(name, data_type, true)
    }

    fn parts() -> Vec<ColumnChange> {
        let seven = ScalarValue::Int32(Some(7)).to_array().unwrap();
        vec![
            ColumnChange::Drop { name: "a".into() },
            ColumnChange::add_with_value(&column("a", DataType::Int32), &seven).unwrap(),
            ColumnChange::Rename { name: "b".into(), to: "c".into() },
            ColumnChange::Widen { column: column("a", DataType::Int64) },
            ColumnChange::redeclare(column("c", DataType::Int8)),
        ]
    }

    #[test]
    fn a_list_does_what_its_parts_do() {
        let before = Schema::new(vec![column("a", DataType::Utf8), Field::new("b", DataType::Int8, false)]);
        let list = ColumnChange::list(parts());
        let after = Schema::new(vec![column("c", DataType::Int8), column("a", DataType::Int64)]);
        assert_eq!(*list.apply(&before).unwrap(), after);
        assert_eq!(ColumnChange::list(vec![list.clone()]), list);
        assert_eq!(ColumnChange::list(parts()[..1].to_vec()), parts()[0]);
        assert!(ColumnChange::redeclare(Field::new("c", DataType::Int8, false)).apply(&after).is_err());
    }

    /// As journals and assignments have it.
    #[test]
    fn a_stored_list_keeps_its_meaning() {
        let list: ColumnChange = serde_json::from_str(include_str!("list.json")).unwrap();
        let before =
            Schema::new(vec![Field::new("title", DataType::Utf8View, false), column("founded", DataType::Int64)]);
        let after = list.apply(&before).unwrap();
        let columns =
            after.fields().iter().map(|field| (field.name().as_str(), field.is_nullable(), field.metadata().len()));
        assert_eq!(columns.collect::<Vec<_>>(), [("label", true, 2), ("seven", true, 0)]);
        assert_eq!(list.parts()[2].initial_value().unwrap(), Some(ScalarValue::Int32(Some(7))));
    }

    #[test]
    fn a_list_keeps_its_parts_when_it_is_stored() {
        let text = serde_json::to_string(&ColumnChange::list(parts())).unwrap();
        assert_eq!(serde_json::from_str::<ColumnChange>(&text).unwrap().parts(), parts());
    }
}
