//! The catalog's tables for DataFusion. A scan computes only the columns that it reads.
use std::{fmt, sync::Arc};

use ancho_core::error::Result;
use ancho_macros::async_trait;
use ancho_sql::ast::catalog_forms::TABLE_OID;
use arrow::{
    array::{RecordBatch, RecordBatchOptions},
    datatypes::SchemaRef,
};
use datafusion::{
    catalog::{CatalogProvider, SchemaProvider, Session},
    datasource::{TableProvider, memory::MemorySourceConfig},
    error::Result as DfResult,
    logical_expr::{Expr, TableScan, TableType},
    physical_plan::ExecutionPlan,
};

use super::{
    PG_CATALOG,
    connection::{self, ACTIVITY, Backend},
    layouts::{self, Layout},
    model::Catalog,
    pg_tables, standard_views,
    value::{Value, to_array},
};
use crate::{catalog::INFORMATION_SCHEMA, scans};

/// Adds a row. Columns that it leaves out are NULL, or zero if they must not be.
macro_rules! row {
    ($rows:expr, $($column:ident: $value:expr),+ $(,)?) => {{
        $rows.begin();
        $(if let Some(cell) = $rows.cell(stringify!($column)) {
            *cell = super::value::Value::from($value);
        })+
    }};
}
pub(super) use row;

/// Collects some columns of a table.
pub(super) struct Rows {
    layout: &'static Layout,
    columns: Vec<(usize, Vec<Value>)>,
    count: usize,
}

impl Rows {
    pub fn begin(&mut self) {
        self.count += 1;
        for (at, values) in &mut self.columns {
            let field = self.layout.columns.field(*at);
            values.push(match self.layout.required[*at] {
                true if field.name() == TABLE_OID => self.layout.oid.into(),
                true => Value::zero(field.data_type()),
                false => Value::Null,
            });
        }
    }

    /// That of the last row, if its column is collected.
    pub fn cell(&mut self, name: &str) -> Option<&mut Value> {
        let schema = &self.layout.columns;
        debug_assert!(self.count > 1 || schema.index_of(name).is_ok(), "{} has no column {name}", self.layout.name);
        self.columns.iter_mut().find(|(at, _)| schema.field(*at).name() == name)?.1.last_mut()
    }
}

impl fmt::Debug for Catalog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(PG_CATALOG)
    }
}

/// A session's catalog with PostgreSQL's tables on top.
#[derive(Debug)]
pub(super) struct Overlay {
    pub inner: Arc<dyn CatalogProvider>,
    /// DataFusion's.
    pub information_schema: Arc<dyn SchemaProvider>,
    pub catalog: Arc<Catalog>,
    /// Whether they hide other tables of their names.
    pub wins: bool,
    pub has_table_oid: bool,
}

impl CatalogProvider for Overlay {
    fn schema_names(&self) -> Vec<String> {
        self.inner.schema_names()
    }

    fn schema(&self, name: &str) -> Option<Arc<dyn SchemaProvider>> {
        let (name, inner) = match name {
            INFORMATION_SCHEMA => (INFORMATION_SCHEMA, Some(Arc::clone(&self.information_schema))),
            // Earlier releases did not reserve this name.
            PG_CATALOG => (PG_CATALOG, self.inner.schema(name)),
            _ => return self.inner.schema(name),
        };
        let (catalog, wins, has_table_oid) = (Arc::clone(&self.catalog), self.wins, self.has_table_oid);
        Some(Arc::new(OverlaySchema { name, inner, catalog, wins, has_table_oid }))
    }
}

#[derive(Debug)]
struct OverlaySchema {
    name: &'static str,
    inner: Option<Arc<dyn SchemaProvider>>,
    catalog: Arc<Catalog>,
    wins: bool,
    has_table_oid: bool,
}

#[async_trait]
impl SchemaProvider for OverlaySchema {
    fn table_names(&self) -> Vec<String> {
        self.inner.iter().flat_map(|inner| inner.table_names()).collect()
    }

    async fn table(&self, name: &str) -> DfResult<Option<Arc<dyn TableProvider>>> {
        let other = self.inner.as_ref().filter(|inner| inner.table_exist(name));
        match (layouts::find(self.name, name).filter(|_| self.wins || other.is_none()), other) {
            (Some(layout), _) => {
                let layout = if self.has_table_oid { layout.with_table_oid() } else { layout };
                let table: Arc<dyn TableProvider> =
                    Arc::new(CatalogTable { layout, catalog: Arc::clone(&self.catalog) });
                Ok(Some(table))
            }
            (None, Some(other)) => other.table(name).await,
            (None, None) => Ok(None),
        }
    }

    fn table_exist(&self, name: &str) -> bool {
        layouts::find(self.name, name).is_some() || self.inner.as_ref().is_some_and(|inner| inner.table_exist(name))
    }
}

#[derive(Debug, Clone)]
pub(super) struct CatalogTable {
    layout: &'static Layout,
    catalog: Arc<Catalog>,
}

impl CatalogTable {
    pub fn of(scan: &TableScan) -> Option<Self> {
        scans::provider::<Self>(scan).cloned()
    }

    pub fn column(&self, name: &str) -> Option<Vec<Value>> {
        let at = self.layout.columns.index_of(name).ok().filter(|_| self.layout.name != ACTIVITY)?;
        self.rows(&[at], &[]).columns.pop().map(|(_, values)| values)
    }

    fn rows(&self, projection: &[usize], backends: &[Backend]) -> Rows {
        let columns = projection.iter().map(|at| (*at, Vec::new())).collect();
        let mut rows = Rows { layout: self.layout, columns, count: 0 };
        match self.layout.schema {
            PG_CATALOG if self.layout.name == ACTIVITY => connection::activity(&self.catalog, backends, &mut rows),
            PG_CATALOG => pg_tables::fill(self.layout.name, &self.catalog, &mut rows),
            _ => standard_views::fill(self.layout.name, &self.catalog, &mut rows),
        }
        rows
    }

    fn batch(&self, projection: &[usize], backends: &[Backend]) -> Result<RecordBatch> {
        let (rows, schema) = (self.rows(projection, backends), &self.layout.columns);
        let arrays = rows.columns.iter().map(|(at, values)| to_array(values, schema.field(*at).data_type()));
        let (arrays, options) =
            (arrays.collect::<Result<Vec<_>>>()?, RecordBatchOptions::new().with_row_count(Some(rows.count)));
        Ok(RecordBatch::try_new_with_options(Arc::new(schema.project(projection)?), arrays, &options)?)
    }
}

#[async_trait]
impl TableProvider for CatalogTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.layout.columns)
    }

    fn table_type(&self) -> TableType {
        TableType::View
    }

    async fn scan(
        &self,
        _: &dyn Session,
        projection: Option<&Vec<usize>>,
        _: &[Expr],
        _: Option<usize>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let all: Vec<usize> = (0..self.layout.required.len()).collect();
        let backends =
            if self.layout.name == ACTIVITY { connection::backends(&self.catalog).await? } else { Vec::new() };
        let batch = self.batch(projection.unwrap_or(&all), &backends)?;
        let schema = batch.schema();
        let plan: Arc<dyn ExecutionPlan> = MemorySourceConfig::try_new_exec(&[vec![batch]], schema, None)?;
        Ok(plan)
    }
}
