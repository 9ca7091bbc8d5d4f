//! A remote source as a table. Its scans push down columns, filters and the limit, and run on the executors.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, mapping::has_native_types},
};
use ancho_exec::plan::source_scan::{
    SourceScan, SourceScanExec, parallelism,
    provider::{Aggregation, Output, Source, SourceProvider},
    source_error,
};
use ancho_files::Columns;
use ancho_macros::async_trait;
use ancho_sources::{
    declared,
    table::{ScanRequest, SourceTableRef},
};
use arrow::datatypes::SchemaRef;
use datafusion::{
    catalog::{Session, TableProvider},
    common::{DFSchema, Statistics, stats::Precision},
    error::Result as DfResult,
    execution::SessionState,
    logical_expr::{Expr, TableProviderFilterPushDown, TableType, expr_rewriter::unnormalize_col, utils::conjunction},
    physical_plan::{ExecutionPlan, filter::FilterExecBuilder},
};
use futures::future::BoxFuture;

use crate::{aggregated::Aggregated, connector::Connector, lifetime::held_for_query};

/// `table` as DataFusion reads it. The provider keeps `table` alive, and so do its scans until their query ends.
#[must_use]
pub fn provider(remote: &Remote, table: SourceTableRef) -> Arc<dyn TableProvider> {
    let schema = declared::schema(remote, &table.schema());
    Arc::new(SourceProvider(Arc::new(RemoteTable { remote: remote.clone(), table, schema })))
}

/// A remote source has the columns that it says it has.
pub(crate) struct RemoteConnector<'a>(pub &'a Remote);

impl Connector for RemoteConnector<'_> {
    fn open<'a>(&'a self, _: &'a SessionState, columns: Columns) -> BoxFuture<'a, Result<Arc<dyn TableProvider>>> {
        let inferred = matches!(columns, Columns::Inferred { declared, .. } if declared.is_empty());
        Box::pin(async move {
            if !inferred {
                let from = &self.0.from;
                return Err(Error::unsupported(format!("{from} can be read only as a dataset, with its own types")));
            }
            Ok(provider(self.0, ancho_sources::open(self.0).await?))
        })
    }
}

#[derive(Debug)]
struct RemoteTable {
    remote: Remote,
    table: SourceTableRef,
    /// With the declared types.
    schema: SchemaRef,
}

impl RemoteTable {
    /// Whether the connector reads a column in another type than the declared one.
    fn converts(&self, name: &str) -> bool {
        self.table.schema().field_with_name(name).ok() != self.schema.field_with_name(name).ok()
    }

    fn pushdown(&self, filter: &Expr) -> TableProviderFilterPushDown {
        match filter.column_refs().iter().any(|column| self.converts(&column.name)) {
            true => TableProviderFilterPushDown::Unsupported,
            false => self.table.pushdown(filter),
        }
    }
}

impl Source for RemoteTable {
    fn has_infinite_times(&self) -> bool {
        has_native_types(&self.remote) || self.remote.kind == ancho_core::source::remote::RemoteKind::FlightSql
    }

    fn aggregated(&self, aggregation: &Aggregation) -> Option<Arc<dyn TableProvider>> {
        let Aggregation { filters, outputs, schema } = aggregation;
        if outputs.iter().filter_map(Output::column).any(|name| self.converts(name))
            || filters.iter().any(|filter| self.pushdown(filter) != TableProviderFilterPushDown::Exact)
        {
            return None;
        }
        let scan = SourceScan {
            remote: self.remote.clone(),
            schema: Arc::clone(schema),
            filters: filters.iter().map(ToString::to_string).collect(),
            limit: None,
            estimated_rows: None,
        };
        Some(Arc::new(Aggregated { scan, split: self.table.aggregate(aggregation)?, table: Arc::clone(&self.table) }))
    }
}

#[async_trait]
impl TableProvider for RemoteTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn statistics(&self) -> Option<Statistics> {
        let rows = usize::try_from(self.table.estimated_rows()?).ok()?;
        Some(Statistics::new_unknown(&self.schema()).with_num_rows(Precision::Inexact(rows)))
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> DfResult<Vec<TableProviderFilterPushDown>> {
        Ok(filters.iter().map(|filter| self.pushdown(&unnormalize_col((*filter).clone()))).collect())
    }

    async fn scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let all = self.schema();
        let mut columns = projection.cloned().unwrap_or_else(|| (0..all.fields().len()).collect());
        let wanted = columns.len();
        // The optimizer may rewrite a filter after pushing it down, into a form that the source does not take.
        let (mut pushed, mut residual, mut exact) = (Vec::new(), Vec::new(), true);
        for filter in filters {
            let filter = unnormalize_col(filter.clone());
            let support = self.pushdown(&filter);
            exact &= support == TableProviderFilterPushDown::Exact;
            if support != TableProviderFilterPushDown::Unsupported {
                pushed.push(filter);
                continue;
            }
            for column in filter.column_refs() {
                let index = all.index_of(&column.name)?;
                if !columns.contains(&index) {
                    columns.push(index);
                }
            }
            residual.push(filter);
        }
        // The limit counts rows that passed the filters.
        let limit = limit.filter(|_| exact);
        let parallelism = parallelism(session.config());
        let request = ScanRequest { projection: &columns, filters: &pushed, limit, parallelism };
        let mut splits = self.table.splits(request).await.map_err(source_error)?;

        let (schema, own) = (Arc::new(all.project(&columns)?), self.table.schema().project(&columns)?);
        if own != *schema {
            splits = splits.iter().map(|split| declared::split(&own, split)).collect::<Result<_>>()?;
        }
        let scan = SourceScan {
            remote: self.remote.clone(),
            schema: Arc::clone(&schema),
            filters: pushed.iter().map(ToString::to_string).collect(),
            limit,
            estimated_rows: self.table.estimated_rows(),
        };
        let (streams, state) = (session.config().target_partitions(), held_for_query(session, &self.table));
        let scan: Arc<dyn ExecutionPlan> =
            Arc::new(SourceScanExec::new(scan, splits, streams, ancho_sources::READER, state));
        let Some(residual) = conjunction(residual) else { return Ok(scan) };
        let predicate = session.create_physical_expr(residual, &DFSchema::try_from(schema)?)?;
        Ok(Arc::new(FilterExecBuilder::new(predicate, scan).apply_projection(Some((0..wanted).collect()))?.build()?))
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::source::remote::RemoteKind;
    use ancho_sources::table::SourceTable;
    use arrow::datatypes::{DataType, Field, Schema};
    use bytes::Bytes;
    use datafusion::{
        physical_plan::displayable,
        prelude::{SessionContext, col, lit},
    };

    use super::*;

    /// It evaluates filters on `exact`, prunes by those on `inexact` and takes none on `other`.
    #[derive(Debug)]
    struct Table;

    #[async_trait]
    impl SourceTable for Table {
        fn schema(&self) -> SchemaRef {
            let fields = ["exact", "inexact", "other"].map(|name| Field::new(name, DataType::Int64, true));
            Arc::new(Schema::new(fields.to_vec()))
        }

        fn pushdown(&self, filter: &Expr) -> TableProviderFilterPushDown {
            match filter.column_refs().into_iter().next().map(|column| column.flat_name()).as_deref() {
                Some("exact") => TableProviderFilterPushDown::Exact,
                Some("inexact") => TableProviderFilterPushDown::Inexact,
                _ => TableProviderFilterPushDown::Unsupported,
            }
        }

        async fn splits(&self, _: ScanRequest<'_>) -> Result<Vec<Bytes>> {
            Ok(vec![Bytes::new()])
        }
    }

    fn table() -> Arc<dyn TableProvider> {
        let remote = Remote { kind: RemoteKind::Postgres, from: "postgres:t".to_owned(), params: Default::default() };
        provider(&remote, Arc::new(Table))
    }

    #[tokio::test]
    async fn the_limit_is_pushed_down_only_with_exact_filters() {
        let context = SessionContext::new();
        context.register_table("t", table()).unwrap();
        for (column, expected) in [
            ("exact", "projection=[other], filters=[exact = Int64(1)], limit=3"),
            ("inexact", "projection=[inexact, other], filters=[inexact = Int64(1)]"),
            ("other", "projection=[other]"),
        ] {
            let query = context.sql(&format!("SELECT other FROM t WHERE {column} = 1 LIMIT 3")).await.unwrap();
            let plan = query.create_physical_plan().await.unwrap();
            let text = displayable(plan.as_ref()).indent(false).to_string();
            assert!(text.trim_end().ends_with(&format!("source=postgres:t, splits=1, {expected}")), "{text}");
        }
    }

    #[tokio::test]
    async fn a_filter_that_the_source_does_not_take_is_applied_above_it() {
        let (session, filters) = (SessionContext::new().state(), [col("other").eq(lit(1_i64))]);
        let plan = table().scan(&session, Some(&vec![0]), &filters, Some(3)).await.unwrap();
        let text = displayable(plan.as_ref()).indent(false).to_string();
        assert!(text.starts_with("FilterExec: other@1 = 1, projection=[exact@0]"), "{text}");
        assert!(text.trim_end().ends_with("projection=[exact, other]"), "{text}");
    }
}
