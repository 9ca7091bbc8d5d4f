//! Fills `information_schema.columns.column_default`, which DataFusion leaves NULL.
use std::{collections::BTreeMap, sync::Arc};

use ancho_common::error::{Error, Result};
use ancho_control::state::ClusterState;
use arrow::array::{AsArray, RecordBatch, StringArray};
use datafusion::{
    common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    datasource::{MemTable, provider_as_source, source_as_provider},
    error::Result as DfResult,
    execution::SessionState,
    logical_expr::{LogicalPlan, TableScan},
    physical_plan::collect,
};

use super::INFORMATION_SCHEMA;
use crate::distribute::topology::Topology;

/// Default expressions by schema, table and column.
type Defaults = BTreeMap<[String; 3], String>;

fn is_of_columns(scan: &TableScan) -> bool {
    scan.table_name.schema() == Some(INFORMATION_SCHEMA) && scan.table_name.table() == "columns"
}

/// The plan with the defaults in its scans of that table.
pub(super) async fn fill(session: &SessionState, plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut source = None;
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && is_of_columns(scan)
        {
            source = Some(Arc::clone(&scan.source));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    let (Some(source), Some(topology)) = (source, session.config().get_extension::<Topology>()) else {
        return Ok(plan);
    };
    let defaults = defaults(&topology.state)?;
    if defaults.is_empty() {
        return Ok(plan);
    }
    let provider = source_as_provider(&source)?;
    let rows = collect(provider.scan(session, None, &[], None).await?, session.task_ctx()).await?;
    let rows = rows.iter().map(|batch| filled(batch, &defaults)).collect::<DfResult<Vec<_>>>()?;
    let source = provider_as_source(Arc::new(MemTable::try_new(provider.schema(), vec![rows])?));
    let replaced = plan.transform_up_with_subqueries(|node| match node {
        LogicalPlan::TableScan(mut scan) if is_of_columns(&scan) => {
            scan.source = Arc::clone(&source);
            Ok(Transformed::yes(LogicalPlan::TableScan(scan)))
        }
        other => Ok(Transformed::no(other)),
    });
    Ok(replaced.data()?)
}

fn defaults(state: &ClusterState) -> Result<Defaults> {
    let mut all = Defaults::new();
    for table in state.listed() {
        for (column, sql) in table.constraints()?.defaults {
            all.insert([table.name.schema.clone(), table.name.table.clone(), column], sql);
        }
    }
    Ok(all)
}

fn filled(rows: &RecordBatch, defaults: &Defaults) -> DfResult<RecordBatch> {
    let names = |column: &str| {
        let strings = rows.column_by_name(column).and_then(|array| array.as_string_opt::<i32>());
        strings.ok_or_else(|| Error::internal(format!("information_schema.columns has no strings in {column}")))
    };
    let key = [names("table_schema")?, names("table_name")?, names("column_name")?];
    let default = |row: usize| defaults.get(&key.map(|names| names.value(row).to_owned()));
    let mut columns = rows.columns().to_vec();
    columns[rows.schema_ref().index_of("column_default")?] =
        Arc::new((0..rows.num_rows()).map(default).collect::<StringArray>());
    Ok(RecordBatch::try_new(rows.schema(), columns)?)
}
