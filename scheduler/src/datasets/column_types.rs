//! The column types that a dataset declares, resolved as `CREATE TABLE` resolves them, and those that it stores.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    error::Result,
    source::{Location, SourceSpec, remote::mapping},
    spec::DatasetSpec,
    storable::INTERVAL,
    text_types::{MarkedType, TextType},
};
use ancho_planner::{catalog::definition::dataset_schema, options::PlanOptions};
use ancho_sources::declared;
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use datafusion::execution::SessionState;

use crate::{
    context::StatementContext,
    files::{declared_field, declared_fields, invalid_type, parse_type},
};

/// The declared columns.
///
/// # Errors
/// `Invalid`, naming the column whose type is unknown or cannot be stored.
pub(super) async fn resolve(session: &SessionState, source: &SourceSpec) -> Result<Vec<FieldRef>> {
    let types = source.read_options().map(|options| options.column_types).unwrap_or_default();
    declared_fields(session, &types).await
}

/// Resolves the declared types of a remote table, and records them for its connector.
pub(super) async fn settle(engine: &StatementContext, spec: &mut DatasetSpec) -> Result<()> {
    let has_text_types = spec.is_topic() || spec.is_sink();
    let Location::Remote(remote) = &mut spec.source.from else { return Ok(()) };
    let written = mapping::written_types(remote)?;
    if written.is_empty() {
        return Ok(());
    }
    let attempt = engine.attempt(&engine.node().state(), PlanOptions::default())?;
    for (name, sql) in written {
        if has_text_types && let Some(text_type) = parse_type(&sql).ok().and_then(|own| TextType::from_sql(&own)) {
            mapping::declare_text(remote, &name, text_type)?;
            continue;
        }
        let data_type = match declared_field(attempt.session(), &name, &sql).await {
            Ok(field) => with_plain_strings(field.data_type()),
            Err(error) => arrow_type(&sql)
                .ok_or_else(|| invalid_type(&name, &sql, &error).context(&format!("dataset {}", spec.name)))?,
        };
        mapping::declare(remote, &name, &data_type)?;
    }
    Ok(())
}

/// The columns that a table gets for those of its source.
///
/// # Errors
/// One cannot be stored.
pub(super) fn stored(spec: &DatasetSpec, source: &Schema) -> Result<SchemaRef> {
    let params = &spec.acceleration.params;
    let Some(remote) = spec.source.remote_table() else { return with_marks(source, params) };
    let source = declared::schema(remote, source);
    if spec.is_topic() || spec.is_sink() {
        return with_marks(&source, params);
    }
    if !mapping::has_native_types(remote) && remote.kind != ancho_core::source::remote::RemoteKind::FlightSql {
        return dataset_schema(&source, params);
    }
    let mut fields: Vec<FieldRef> = Vec::new();
    for field in source.fields() {
        match *field.data_type() == INTERVAL {
            true => fields.push(Arc::clone(field)),
            false => fields.extend(dataset_schema(&Schema::new(vec![Arc::clone(field)]), params)?.fields().to_vec()),
        }
    }
    Ok(Arc::new(Schema::new(fields)))
}

/// As [`dataset_schema`], but the `JSON` and `UUID` columns of files and messages keep their types.
fn with_marks(source: &Schema, params: &BTreeMap<String, String>) -> Result<SchemaRef> {
    let marked = |field: &FieldRef| -> Field {
        match source.field_with_name(field.name()).ok().and_then(MarkedType::of) {
            Some(own @ (MarkedType::Text(_) | MarkedType::JsonList)) => own.mark(Field::clone(field)),
            _ => Field::clone(field),
        }
    };
    let fields: Vec<Field> = dataset_schema(source, params)?.fields().iter().map(marked).collect();
    Ok(Arc::new(Schema::new(fields)))
}

/// The strings that connectors read.
fn with_plain_strings(data_type: &DataType) -> DataType {
    match data_type {
        DataType::Utf8View => DataType::Utf8,
        DataType::List(item) => DataType::new_list(with_plain_strings(item.data_type()), true),
        other => other.clone(),
    }
}

/// Spice's specs also use Arrow's names.
fn arrow_type(name: &str) -> Option<DataType> {
    use DataType::{Binary, Date32, Float32, Float64, Int16, Int32, Int64, UInt8, UInt16, UInt32, UInt64, Utf8};
    let known = [Int16, Int32, Int64, UInt8, UInt16, UInt32, UInt64, Float32, Float64, Utf8, Binary, Date32];
    known.into_iter().find(|data_type| data_type.to_string().eq_ignore_ascii_case(name))
}
