//! The result of an aggregation that a remote source computes, as a table.
use std::sync::Arc;

use ancho_exec::plan::source_scan::{SourceScan, SourceScanExec};
use ancho_macros::async_trait;
use ancho_sources::table::SourceTableRef;
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use datafusion::{
    catalog::{Session, TableProvider},
    common::internal_err,
    error::Result,
    logical_expr::{Expr, TableType},
    physical_plan::ExecutionPlan,
};

use crate::lifetime::held_for_query;

/// It enters a plan after optimization, so it is scanned whole.
#[derive(Debug)]
pub(crate) struct Aggregated {
    pub(crate) scan: SourceScan,
    pub(crate) split: Bytes,
    /// It keeps the split readable.
    pub(crate) table: SourceTableRef,
}

#[async_trait]
impl TableProvider for Aggregated {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.scan.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    async fn scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if projection.is_some() {
            return internal_err!("the aggregates of a source were optimized again");
        }
        let (streams, state) = (session.config().target_partitions(), held_for_query(session, &self.table));
        let splits = vec![self.split.clone()];
        Ok(Arc::new(SourceScanExec::new(self.scan.clone(), splits, streams, ancho_sources::READER, state)))
    }
}
