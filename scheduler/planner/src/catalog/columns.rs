//! Adds to `information_schema` what its views cannot know when they run: the defaults of columns, that keys take no NULL,
//! the types `JSON` and `UUID`, and the functions, which a task's context does not have.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::{
    Access, ClusterState, TableName,
    functions::{Function, Volatility},
};
use ancho_core::{
    error::{Error, Result},
    text_types::TextType,
    tree::PlanTree,
};
use arrow::{
    array::{ArrayRef, AsArray, BooleanArray, RecordBatch, StringArray},
    datatypes::SchemaRef,
};
use datafusion::{
    common::tree_node::{Transformed, TransformedResult},
    datasource::{MemTable, provider_as_source, source_as_provider},
    error::Result as DfResult,
    execution::SessionState,
    logical_expr::{LogicalPlan, TableScan},
    physical_plan::collect,
};

use super::{
    CATALOG, INFORMATION_SCHEMA,
    guard::{Guard, is_schema_listed},
    postgres::routines::standard_type_name,
};
use crate::{distribute::topology::Topology, scans::for_each_scan};

/// Texts by schema, table and column.
type ByColumn = BTreeMap<[String; 3], String>;

/// The name of the view that `scan` reads, if it is one to fill.
fn view_of(scan: &TableScan) -> Option<&'static str> {
    let is_view = scan.table_name.schema() == Some(INFORMATION_SCHEMA) && !super::postgres::is_scan(scan);
    ["columns", "routines", "parameters"].into_iter().find(|view| is_view && scan.table_name.table() == *view)
}

/// The plan with the complete rows in its scans of those views.
pub(super) async fn fill(session: &SessionState, plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut sources = BTreeMap::new();
    for_each_scan(&plan, |scan| sources.extend(view_of(scan).map(|view| (view, Arc::clone(&scan.source)))))?;
    let mut additions = Vec::new();
    if let Some(topology) = session.config().get_extension::<Topology>().filter(|_| sources.contains_key("columns")) {
        let state = &topology.state;
        additions =
            vec![("column_default", defaults(state)?), ("is_nullable", keys(state)), ("data_type", text_types(state))];
        additions.retain(|(_, texts)| !texts.is_empty());
    }
    // Only a grant on a column shows a table without all its columns.
    let has_column_grants = session
        .config()
        .get_extension::<Topology>()
        .is_some_and(|topology| topology.state.column_grants().next().is_some());
    let restricted = session.config().get_extension::<Guard>().filter(|_| has_column_grants);
    if additions.is_empty() && restricted.is_none() {
        sources.remove("columns");
    }
    if sources.is_empty() {
        return Ok(plan);
    }
    for (view, source) in &mut sources {
        let provider = source_as_provider(source)?;
        let mut rows = collect(provider.scan(session, None, &[], None).await?, session.task_ctx()).await?;
        for (target, texts) in additions.iter().filter(|_| *view == "columns") {
            for batch in &mut rows {
                *batch = filled(batch, target, texts)?;
            }
        }
        if let Some(guard) = restricted.as_ref().filter(|_| *view == "columns") {
            rows = rows.iter().map(|batch| without_hidden(batch, guard.access())).collect::<DfResult<_>>()?;
        }
        if let Some(topology) = session.config().get_extension::<Topology>().filter(|_| *view == "routines") {
            let guard = session.config().get_extension::<Guard>();
            let is_listed = |schema: &str| guard.as_ref().is_none_or(|guard| is_schema_listed(guard.access(), schema));
            let listed = Vec::from_iter(topology.state.functions().iter().filter(|own| is_listed(&own.name.schema)));
            rows.push(routines(&listed, provider.schema())?);
        }
        *source = provider_as_source(Arc::new(MemTable::try_new(provider.schema(), vec![rows])?));
    }
    let replaced = plan.transform_plans_up(|node| {
        let LogicalPlan::TableScan(mut scan) = node else { return Ok(Transformed::no(node)) };
        let source = view_of(&scan).and_then(|view| sources.get(view));
        if let Some(source) = source {
            scan.source = Arc::clone(source);
        }
        Ok(Transformed::new_transformed(LogicalPlan::TableScan(scan), source.is_some()))
    });
    Ok(replaced.data()?)
}

/// The rows of `columns` without those on which the user has no privilege.
fn without_hidden(batch: &RecordBatch, access: &Access) -> DfResult<RecordBatch> {
    let texts = |name: &str| batch.schema().index_of(name).map(|at| batch.column(at).as_string::<i32>());
    let (schemas, tables, columns) = (texts("table_schema")?, texts("table_name")?, texts("column_name")?);
    let is_shown = (0..batch.num_rows()).map(|row| {
        let name = TableName { schema: schemas.value(row).to_owned(), table: tables.value(row).to_owned() };
        // System tables are listed without a grant.
        Some(!access.sees(&name) || access.sees_column(&name, columns.value(row)))
    });
    Ok(arrow::compute::filter_record_batch(batch, &is_shown.collect::<BooleanArray>())?)
}

/// The rows of functions in the language SQL.
fn routines(functions: &[&Arc<Function>], schema: SchemaRef) -> DfResult<RecordBatch> {
    let column = |name: &str| -> ArrayRef {
        if name == "is_deterministic" {
            let each = functions.iter().map(|function| Some(function.volatility == Volatility::Immutable));
            return Arc::new(each.collect::<BooleanArray>());
        }
        let each = functions.iter().map(|function| match name {
            "specific_catalog" | "routine_catalog" => Some(CATALOG.to_owned()),
            "specific_schema" | "routine_schema" => Some(function.name.schema.clone()),
            "specific_name" | "routine_name" => Some(function.name.table.clone()),
            "routine_type" => Some("FUNCTION".to_owned()),
            "function_type" => Some("SCALAR".to_owned()),
            "data_type" => Some(standard_type_name(&function.returns)),
            _ => None,
        });
        Arc::new(each.collect::<StringArray>())
    };
    let columns = schema.fields().iter().map(|field| column(field.name())).collect();
    Ok(RecordBatch::try_new(schema, columns)?)
}

fn key(name: &TableName, column: &str) -> [String; 3] {
    [name.schema.clone(), name.table.clone(), column.to_owned()]
}

fn defaults(state: &ClusterState) -> Result<ByColumn> {
    let mut all = ByColumn::new();
    for table in state.listed() {
        for (column, sql) in table.constraints()?.defaults {
            all.insert(key(&table.name, &column), ancho_core::dialect::SqlDialect::shown(&sql).into_owned());
        }
    }
    Ok(all)
}

fn keys(state: &ClusterState) -> ByColumn {
    let mut all = ByColumn::new();
    for table in state.listed() {
        all.extend(table.primary_key.iter().map(|column| (key(&table.name, column), "NO".to_owned())));
    }
    all
}

fn text_types(state: &ClusterState) -> ByColumn {
    let tables = state.listed().map(|table| (&table.name, table.schema.0.fields()));
    let views = state.views().map(|view| (&view.name, view.columns.0.fields()));
    let mut all = ByColumn::new();
    for (name, fields) in tables.chain(views) {
        for field in fields {
            if let Some(text_type) = TextType::of(field) {
                all.insert(key(name, field.name()), text_type.name().to_owned());
            }
        }
    }
    all
}

/// The rows with `texts` in the column `target`. Rows without a text keep their value.
fn filled(rows: &RecordBatch, target: &str, texts: &ByColumn) -> DfResult<RecordBatch> {
    let strings = |column: &str| {
        let strings = rows.column_by_name(column).and_then(|array| array.as_string_opt::<i32>());
        strings.ok_or_else(|| Error::internal(format!("information_schema.columns has no strings in {column}")))
    };
    let names = [strings("table_schema")?, strings("table_name")?, strings("column_name")?];
    let values = strings(target)?
        .iter()
        .enumerate()
        .map(|(row, old)| texts.get(&names.map(|names| names.value(row).to_owned())).map(String::as_str).or(old));
    let mut columns = rows.columns().to_vec();
    columns[rows.schema_ref().index_of(target)?] = Arc::new(values.collect::<StringArray>());
    Ok(RecordBatch::try_new(rows.schema(), columns)?)
}
