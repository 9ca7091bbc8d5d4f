//! Inspected files as a table. A scan leaves out the directories and row groups that its filters exclude.
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use ancho_core::{
    convert::{self, TextRules},
    error::Result,
    object_stores::SourceFile,
    source::{Format, Location},
};
use ancho_exec::plan::{
    file_scan::FileScanExec,
    source_scan::provider::{Source, SourceProvider},
};
use ancho_files::{
    parquet,
    scan::{ColumnMapping, FileOrigin, ScanFile, directory_value},
};
use ancho_macros::async_trait;
use arrow::{
    array::{Array, AsArray, BooleanArray, RecordBatch},
    datatypes::{DataType, FieldRef, Schema, SchemaRef},
};
use datafusion::{
    catalog::{Session, TableProvider},
    common::DFSchema,
    error::Result as DfResult,
    logical_expr::{Expr, TableProviderFilterPushDown, TableType, expr_rewriter::unnormalize_col, utils::conjunction},
    physical_plan::{ExecutionPlan, PhysicalExpr},
};
use futures::future::try_join_all;
use object_store::ObjectStore;

use super::http;

/// Parquet footers read at the same time.
const AT_ONCE: usize = 16;

/// The files of a source as they were when it was opened.
#[derive(Debug, Clone)]
pub(super) struct FileTable {
    pub(super) origin: FileOrigin,
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) schema: SchemaRef,
    pub(super) mappings: Vec<ColumnMapping>,
    pub(super) files: Vec<ScanFile>,
    /// The files' own types of the columns to which `unsupported_type_action` applies.
    pub(super) unsupported: HashMap<String, DataType>,
    /// What the readers decided. A table with other columns has none.
    pub(super) notes: Vec<String>,
}

/// Filters as one expression over some columns of the table.
struct Predicate {
    /// Indices in the table, in the order that the expression uses.
    columns: Vec<usize>,
    schema: SchemaRef,
    expr: Arc<dyn PhysicalExpr>,
}

impl FileTable {
    pub(super) fn into_provider(self) -> Arc<dyn TableProvider> {
        Arc::new(SourceProvider(Arc::new(self)))
    }

    /// The files that a provider reads, if any.
    pub(super) fn of(provider: &dyn TableProvider) -> Option<&Self> {
        let source: &dyn TableProvider = provider.downcast_ref::<SourceProvider>()?.0.as_ref();
        source.downcast_ref()
    }

    /// The table with other columns: field `i` of `schema` is this table's column `columns[i]`, or NULL.
    pub(super) fn select(&self, schema: SchemaRef, columns: &[Option<usize>]) -> Self {
        let mapped = |mapping: &ColumnMapping| -> ColumnMapping {
            columns.iter().map(|column| mapping.get((*column)?).copied().flatten()).collect()
        };
        let mut files = self.files.clone();
        for file in files.iter_mut().filter(|file| !file.constants.is_empty()) {
            let value =
                |(index, column): (usize, &Option<usize>)| Some((index, constant(file, (*column)?)?.to_owned()));
            let constants = columns.iter().enumerate().filter_map(value).collect();
            file.constants = constants;
        }
        let mappings = self.mappings.iter().map(mapped).collect();
        let unsupported = self.unsupported.clone();
        Self {
            origin: self.origin.clone(),
            store: Arc::clone(&self.store),
            schema,
            mappings,
            files,
            unsupported,
            notes: Vec::new(),
        }
    }

    /// Fails early for a Hive directory whose value is not of its column's type.
    pub(super) fn check_constants(&self) -> Result<()> {
        for file in &self.files {
            for (index, value) in &file.constants {
                directory_value(&self.origin.name_of(&file.file.path), self.schema.field(*index), value)?;
            }
        }
        Ok(())
    }

    /// Those of the filters that use only `usable` columns. Pruning is optional, so what cannot be planned is `None`.
    fn predicate(&self, session: &dyn Session, filters: &[Expr], usable: impl Fn(usize) -> bool) -> Option<Predicate> {
        let (mut columns, mut taken) = (BTreeSet::new(), Vec::new());
        for filter in filters.iter().filter(|filter| !filter.is_volatile()) {
            let index = |name: &str| self.schema.index_of(name).ok().filter(|index| usable(*index));
            let used: Option<Vec<usize>> = filter.column_refs().into_iter().map(|column| index(&column.name)).collect();
            if let Some(used) = used.filter(|used| !used.is_empty()) {
                columns.extend(used);
                taken.push(unnormalize_col(filter.clone()));
            }
        }
        let columns: Vec<usize> = columns.into_iter().collect();
        let schema: Schema = self.schema.project(&columns).ok()?;
        let expr = session.create_physical_expr(conjunction(taken)?, &DFSchema::try_from(schema.clone()).ok()?).ok()?;
        Some(Predicate { columns, schema: Arc::new(schema), expr })
    }

    /// For each file, whether its Hive directories pass the filters; `None` if that cannot be told.
    fn matching_directories(&self, session: &dyn Session, filters: &[Expr]) -> Option<BooleanArray> {
        let in_no_file = |index: usize| self.mappings.iter().all(|mapping| mapping[index].is_none());
        let Predicate { columns, schema, expr } = self.predicate(session, filters, in_no_file)?;
        let values = columns.iter().map(|index| {
            let values = self.files.iter().map(|file| constant(file, *index));
            convert::parse(values, self.schema.field(*index).data_type(), &TextRules::default()).ok()
        });
        let batch = RecordBatch::try_new(schema, values.collect::<Option<Vec<_>>>()?).ok()?;
        let passed = expr.evaluate(&batch).ok()?.into_array(batch.num_rows()).ok()?;
        passed.as_boolean_opt().cloned()
    }

    /// Drops the row groups whose statistics contradict the predicate.
    async fn prune_row_groups(&self, file: &mut ScanFile, predicate: Option<&Predicate>) -> Result<()> {
        let Some(predicate) = predicate.filter(|_| !file.splits.is_empty()) else { return Ok(()) };
        let mapping = &self.mappings[file.mapping];
        let in_file = predicate.columns.iter().filter_map(|index| mapping[*index]);
        let columns: Vec<(usize, FieldRef)> = in_file.zip(predicate.schema.fields().iter().cloned()).collect();
        let source = SourceFile::new(Arc::clone(&self.store), file.file.meta()?, self.origin.name_of(&file.file.path));
        let splits = std::mem::take(&mut file.splits);
        file.splits = parquet::prune(&source, splits, &columns, &predicate.expr).await?;
        Ok(())
    }
}

fn constant(file: &ScanFile, column: usize) -> Option<&str> {
    file.constants.iter().find(|(index, _)| *index == column).map(|(_, value)| value.as_str())
}

impl Source for FileTable {
    fn has_infinite_times(&self) -> bool {
        // Only Parquet's statistics can rule them out.
        self.origin.options.format != Format::Parquet
            || self.files.iter().any(|file| file.layout == ancho_files::parquet::INFINITE_TIMES)
    }
}

#[async_trait]
impl TableProvider for FileTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> DfResult<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let projection = projection.cloned().unwrap_or_else(|| (0..self.schema.fields().len()).collect());
        let schema = Arc::new(self.schema.project(&projection)?);
        let columns: Vec<Option<usize>> = projection.into_iter().map(Some).collect();
        let Self { origin, store, schema, mappings, mut files, unsupported, notes } = self.select(schema, &columns);
        if let Some(passed) = self.matching_directories(session, filters) {
            for (index, file) in files.iter_mut().enumerate() {
                if passed.is_null(index) || !passed.value(index) {
                    file.splits.clear();
                }
            }
        }
        if origin.options.format == Format::Parquet && !filters.is_empty() {
            let mut predicates = Vec::with_capacity(self.mappings.len());
            for mapping in &self.mappings {
                predicates.push(self.predicate(session, filters, |index| mapping[index].is_some()));
            }
            for files in files.chunks_mut(AT_ONCE) {
                let mut each = Vec::with_capacity(files.len());
                for file in files {
                    let predicate = predicates[file.mapping].as_ref();
                    each.push(self.prune_row_groups(file, predicate));
                }
                try_join_all(each).await?;
            }
        }
        // The limit counts rows that passed the filters.
        let limit = limit.filter(|_| filters.is_empty());
        if let Location::Remote(remote) = origin.from.clone() {
            let table = Self { origin, store, schema, mappings, files, unsupported, notes };
            return Ok(Box::pin(http::scan(remote, table, session.config(), limit)).await?);
        }
        Ok(Arc::new(FileScanExec::new(origin, schema, mappings, &files, session.config().target_partitions(), limit)))
    }
}
