//! A table that the transaction has altered, as a projection of the stored one. The optimizer sees only that.
use std::{borrow::Cow, sync::Arc};

use ancho_control::state::{ClusterState, Table, drafts::Source};
use ancho_core::{
    alter::{ColumnChange, visible},
    error::{Error, Result},
    row_ids,
};
use ancho_macros::async_trait;
use arrow::datatypes::{Field, SchemaRef};
use datafusion::{
    catalog::Session,
    common::{ScalarValue, TableReference, metadata::FieldMetadata},
    datasource::{TableProvider, TableType, provider_as_source},
    error::Result as DfResult,
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, cast, lit},
    physical_plan::ExecutionPlan,
};

use super::{collations, table::AnchoTable};

/// Which columns a provider has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shown {
    All,
    /// Without working columns.
    ToClients,
    /// All, and the IDs of the rows.
    WithRowIds,
}

/// All columns of a table of `state`, also if its transaction has altered it.
///
/// # Errors
/// The initial value of an added column cannot be read.
pub fn provider(state: &ClusterState, table: &Arc<Table>) -> Result<Arc<dyn TableProvider>> {
    showing(state, table, Shown::All)
}

/// The same, followed by the IDs of the rows.
///
/// # Errors
/// As [`provider`].
pub fn with_row_ids(state: &ClusterState, table: &Arc<Table>) -> Result<Arc<dyn TableProvider>> {
    showing(state, table, Shown::WithRowIds)
}

pub(super) fn showing(state: &ClusterState, table: &Arc<Table>, shown: Shown) -> Result<Arc<dyn TableProvider>> {
    let stored = state.draft(table.id).map_or_else(|| Arc::clone(table), |draft| Arc::new(draft.staged(table)));
    let draft = state.draft(table.id).filter(|draft| !draft.keeps_columns());
    let mut rows = match shown {
        Shown::ToClients if draft.is_none() => AnchoTable::for_clients(stored),
        Shown::All | Shown::ToClients => AnchoTable::new(stored),
        Shown::WithRowIds => AnchoTable::with_row_ids(stored),
    };
    if let Some(draft) = state.draft(table.id) {
        // The transaction's collations count, under the names that the scan has for their columns.
        let staged = |(column, collation): (String, String)| {
            let Source::Stored(at) = draft.sources().nth(table.schema.0.index_of(&column).ok()?)? else { return None };
            Some((draft.staged_columns().fields().get(at)?.name().clone(), collation))
        };
        rows.collations = collations::declared(table).into_iter().filter_map(staged).collect();
    }
    let rows: Arc<dyn TableProvider> = Arc::new(rows);
    let Some(draft) = draft else { return Ok(rows) };
    let schema = match shown {
        Shown::All => Arc::clone(&table.schema.0),
        Shown::ToClients => visible(&table.schema.0),
        Shown::WithRowIds => row_ids::with_row_ids(&table.schema.0),
    };
    let name = TableReference::partial(table.name.schema.as_str(), table.name.table.as_str());
    let scan = LogicalPlanBuilder::scan(name, provider_as_source(rows), None)?;
    let (scanned, own) = (scan.schema().columns(), draft.staged_columns().fields());
    let mut columns = Vec::with_capacity(schema.fields().len());
    for (source, field) in draft.sources().zip(schema.fields()) {
        columns.push(match source {
            Source::Stored(position) => {
                let value = Expr::Column(scanned[position].clone());
                let is_widened = own[position].data_type() != field.data_type();
                if is_widened {
                    named(cast(value, field.data_type().clone()), field)
                } else {
                    value.alias(field.name())
                }
            }
            Source::Added(change) => named(initial_value(change, field)?, field),
        });
    }
    columns.extend(scanned.into_iter().skip(own.len()).map(Expr::Column));
    Ok(Arc::new(Altered { schema, plan: scan.project(columns)?.build()? }))
}

fn initial_value(added: &ColumnChange, field: &Field) -> Result<Expr> {
    Ok(match added.initial_value()? {
        Some(value) if value.data_type() == *field.data_type() => lit(value),
        Some(value) => cast(lit(value), field.data_type().clone()),
        None => lit(ScalarValue::try_from(field.data_type())?),
    })
}

/// The metadata says which SQL type a column has.
fn named(value: Expr, field: &Field) -> Expr {
    value.alias_with_metadata(field.name(), Some(FieldMetadata::from(field)).filter(|metadata| !metadata.is_empty()))
}

/// The SQL planner puts its plan in the place of its scan.
#[derive(Debug)]
struct Altered {
    schema: SchemaRef,
    plan: LogicalPlan,
}

#[async_trait]
impl TableProvider for Altered {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn get_logical_plan(&self) -> Option<Cow<'_, LogicalPlan>> {
        Some(Cow::Borrowed(&self.plan))
    }

    async fn scan(
        &self,
        _: &dyn Session,
        _: Option<&Vec<usize>>,
        _: &[Expr],
        _: Option<usize>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        Err(Error::internal("a table with uncommitted columns was not inlined").into())
    }
}
