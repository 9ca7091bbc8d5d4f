//! A change of columns. A list, and a column that is declared anew, are a `Widen` whose field has a mark in its metadata.
//! The field of a list has no name, and is a struct with one field for each part.
use arrow::datatypes::{DataType, Field, Fields, Schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::table::alter::ColumnChange as Change;

/// The key of the mark. Schemas never have it, and neither does a part that adds a column.
const KIND: &str = "ancho.change";
const NEW_NAME: &str = "ancho.new_name";
const LIST: &str = "list";
const DROP: &str = "drop";
const RENAME: &str = "rename";
const WIDEN: &str = "widen";
const REDECLARE: &str = "redeclare";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ColumnChange {
    Add {
        #[serde(with = "as_text")]
        column: Field,
    },
    Drop {
        name: String,
    },
    Rename {
        name: String,
        to: String,
    },
    Widen {
        #[serde(with = "as_text")]
        column: Field,
    },
}

impl Serialize for Change {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let stored = match self.clone() {
            Self::Add { column } => ColumnChange::Add { column },
            Self::Drop { name } => ColumnChange::Drop { name },
            Self::Rename { name, to } => ColumnChange::Rename { name, to },
            Self::Widen { column } => ColumnChange::Widen { column },
            change @ (Self::Redeclare { .. } | Self::List(_)) => ColumnChange::Widen { column: to_field(change) },
        };
        stored.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Change {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(match ColumnChange::deserialize(deserializer)? {
            ColumnChange::Add { column } => Self::Add { column },
            ColumnChange::Drop { name } => Self::Drop { name },
            ColumnChange::Rename { name, to } => Self::Rename { name, to },
            ColumnChange::Widen { column } if column.metadata().contains_key(KIND) => from_field(column),
            ColumnChange::Widen { column } => Self::Widen { column },
        })
    }
}

fn to_field(change: Change) -> Field {
    let named = |name: String| Field::new(name, DataType::Null, true);
    let (mut field, kind) = match change {
        Change::Add { column } => return column,
        Change::Drop { name } => (named(name), DROP),
        Change::Rename { name, to } => (named(name).with_metadata([(NEW_NAME.to_owned(), to)].into()), RENAME),
        Change::Widen { column } => (column, WIDEN),
        Change::Redeclare { column } => (column, REDECLARE),
        Change::List(parts) => {
            let parts: Fields = parts.into_iter().map(to_field).collect();
            (Field::new("", DataType::Struct(parts), true), LIST)
        }
    };
    field.metadata_mut().insert(KIND.to_owned(), kind.to_owned());
    field
}

fn from_field(mut column: Field) -> Change {
    let (kind, name) = (column.metadata_mut().remove(KIND), column.name().clone());
    match (kind.as_deref(), column.data_type()) {
        (None, _) => Change::Add { column },
        (Some(DROP), _) => Change::Drop { name },
        (Some(RENAME), _) => Change::Rename { name, to: column.metadata().get(NEW_NAME).cloned().unwrap_or_default() },
        (Some(REDECLARE), _) => Change::Redeclare { column },
        (Some(LIST), DataType::Struct(parts)) => {
            Change::List(parts.iter().map(|part| from_field(Field::clone(part))).collect())
        }
        (Some(_), _) => Change::Widen { column },
    }
}

/// A field as the hexadecimal text of a schema that has only it.
mod as_text {
    use serde::{Deserializer, Serializer, de::Error as _};

    use super::{Deserialize, Field, Schema};
    use crate::values::schema::{from_hex, from_ipc, to_hex, to_ipc};

    pub(super) fn serialize<S: Serializer>(field: &Field, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&to_hex(&to_ipc(&Schema::new(vec![field.clone()]))))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Field, D::Error> {
        let text = String::deserialize(deserializer)?;
        let schema = from_hex(&text).and_then(|bytes| from_ipc(&bytes)).map_err(D::Error::custom)?;
        match schema.fields().as_ref() {
            [field] => Ok(field.as_ref().clone()),
            fields => Err(D::Error::custom(format!("{} fields where one is meant", fields.len()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use datafusion::scalar::ScalarValue;

    use super::*;
    use crate::table::alter::ColumnChange;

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
            ColumnChange::Redeclare { column: column("c", DataType::Int8) },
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
        assert!(ColumnChange::Redeclare { column: Field::new("c", DataType::Int8, false) }.apply(&after).is_err());
    }

    /// As journals and assignments have it.
    #[test]
    fn a_stored_list_keeps_its_bytes_and_meaning() {
        let list: ColumnChange = serde_json::from_str(include_str!("../alter/list.json")).unwrap();
        assert_eq!(serde_json::to_string(&list).unwrap(), include_str!("../alter/list.json").trim_end());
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
