//! The schema and partitions of a new table.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::{Dataset, NewPartition, NewTable, Schema, TableName};
use ancho_core::{
    convert::{storable_type, without_null_types},
    error::{Error, Result},
    partition::{PartitionSpec, Partitioner},
    schema::with_small_lists,
    storable,
    table_options::{TableOptions, UnsupportedTypeAction},
};
use arrow::{
    compute::can_cast_types,
    datatypes::{DataType, Field, Schema as ArrowSchema, SchemaRef},
};

/// A table with the partitions that are known beforehand.
///
/// # Errors
/// The partition expressions or a column's type are not usable; names them.
pub fn new_table(
    name: TableName,
    schema: SchemaRef,
    partition_by: Vec<String>,
    primary_key: Vec<String>,
    params: BTreeMap<String, String>,
) -> Result<NewTable> {
    storable::check(&schema)?;
    partition_by.iter().try_for_each(|sql| ancho_sql::limits::admit_partitioning(sql))?;
    let partition_spec = PartitionSpec::over(partition_by, &schema);
    if partition_spec.auto_layout().is_some() {
        return Err(Error::invalid(format!(
            "table {name}: `{}` is an automatic layout, which cannot be declared; leave it out, or use bucket(n, column)",
            partition_spec.expressions[0]
        )));
    }
    let partitioner = Partitioner::try_new(Arc::clone(&schema), &partition_spec)?;
    let keys = partitioner.enumerated_keys().unwrap_or_default();
    let table = NewTable {
        name,
        if_not_exists: false,
        or_replace: false,
        schema: Schema(schema),
        partition_spec,
        primary_key,
        params,
        dataset: None::<Dataset>,
        loading: false,
        partitions: keys.into_iter().map(|key| NewPartition { key, owners: Vec::new() }).collect(),
    };
    table.validate()?;
    Ok(table)
}

/// The schema after what is to become of columns that cannot be stored.
///
/// # Errors
/// `Invalid`, naming a column that cannot be stored, nor its values as text where that is asked for.
pub fn with_storable_types(schema: &ArrowSchema, action: UnsupportedTypeAction) -> Result<SchemaRef> {
    let mut fields: Vec<Arc<Field>> = Vec::new();
    for field in schema.fields() {
        let Err(refused) = storable::check_column(field) else {
            fields.push(Arc::clone(field));
            continue;
        };
        match action {
            UnsupportedTypeAction::Error => return Err(refused),
            UnsupportedTypeAction::String if can_cast_types(field.data_type(), &DataType::Utf8) => {
                fields.push(Arc::new(Field::new(field.name(), DataType::Utf8, field.is_nullable())));
            }
            UnsupportedTypeAction::String => return Err(refused.context("its values have no text either")),
            UnsupportedTypeAction::Warn => tracing::warn!(column = field.name(), %refused, "a column is left out"),
            UnsupportedTypeAction::Ignore => {}
        }
    }
    Ok(Arc::new(ArrowSchema::new(fields)))
}

/// The schema as stored. Dictionary keys are widened, since values of several partitions must fit one dictionary; a
/// table made from a query takes NULLs in every column.
pub fn stored_schema(declared: &ArrowSchema, nullable: bool) -> SchemaRef {
    let fields: Vec<Field> = declared
        .fields()
        .iter()
        .map(|f| Field::new(f.name(), stored_type(f.data_type()), nullable || f.is_nullable()))
        .collect();
    Arc::new(ArrowSchema::new(fields))
}

/// The type that values of a column are stored as.
#[must_use]
pub fn stored_type(data_type: &DataType) -> DataType {
    match data_type {
        DataType::Dictionary(_, value) => DataType::Dictionary(Box::new(DataType::Int32), value.clone()),
        // UUIDs in Parquet and the like: the same bytes.
        DataType::FixedSizeBinary(_) => DataType::Binary,
        // The type of an untyped NULL: text can hold whatever comes later.
        DataType::Null => DataType::Utf8View,
        other => with_small_lists(other),
    }
}

/// The schema of a table made from the files of a dataset, which say themselves where there is no NULL. A type that
/// cannot be stored is converted, unless `unsupported_type_action` says otherwise.
///
/// # Errors
/// As [`with_storable_types`].
pub fn dataset_schema(schema: &ArrowSchema, params: &BTreeMap<String, String>) -> Result<SchemaRef> {
    let action = TableOptions::parse(params).unsupported_type_action;
    match with_storable_types(&stored_schema(schema, false), action) {
        Err(_) if action == UnsupportedTypeAction::Error => with_storable_types(&loaded_schema(schema, false), action),
        stored => stored,
    }
}

/// The schema of a table made for rows that a client sends.
#[must_use]
pub fn source_schema(schema: &ArrowSchema) -> SchemaRef {
    loaded_schema(schema, true)
}

/// As [`stored_schema`], with substitutes for the types of files and data frames that cannot be stored.
fn loaded_schema(source: &ArrowSchema, nullable: bool) -> SchemaRef {
    let loaded = |field: &Arc<Field>| {
        let data_type = without_null_types(&storable_type(field));
        Field::new(field.name(), data_type, field.is_nullable() || field.data_type().is_null())
    };
    stored_schema(&ArrowSchema::new(source.fields().iter().map(loaded).collect::<Vec<_>>()), nullable)
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::TimeUnit;

    use super::*;

    #[test]
    fn a_stated_action_goes_before_conversion() {
        let schema = ArrowSchema::new(vec![Field::new("d", DataType::Duration(TimeUnit::Second), true)]);
        for (action, expected) in
            [("error", Some(DataType::Int64)), ("string", Some(DataType::Utf8)), ("warn", None), ("ignore", None)]
        {
            let params = BTreeMap::from([("unsupported_type_action".to_owned(), action.to_owned())]);
            let stored = dataset_schema(&schema, &params).unwrap();
            assert_eq!(stored.fields().first().map(|field| field.data_type().clone()), expected, "{action}");
        }
    }
}
