//! The node that ends the plan of `COPY … TO` a directory. It runs where its input runs; each stream that has rows writes one
//! file, and returns its name.
use std::{
    fmt::{self, Formatter},
    sync::Arc,
};

use ancho_core::{
    error::Error,
    object_stores::NewFile,
    schema,
    source::{ReadOptions, SourceSpec},
};
use ancho_files::write::suffix;
use ancho_files::write::{Framing, Style, write_file};
use arrow::{
    array::{ArrayRef, AsArray, RecordBatch, StringArray, UInt64Array},
    datatypes::{DataType, Field, Schema, SchemaRef, UInt64Type},
};
use datafusion::{
    common::tree_node::TreeNodeRecursion,
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr},
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
        execution_plan::{Boundedness, EmissionType},
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use uuid::Uuid;

use super::exchange::only_input;

/// Where files go, and in what form.
#[derive(Debug, Clone)]
pub struct FileTarget {
    /// Its secrets are references, which each process resolves.
    pub directory: SourceSpec,
    pub options: ReadOptions,
    pub escapes_formulas: bool,
    /// How all names begin.
    pub prefix: String,
    /// The columns of the files.
    pub schema: SchemaRef,
}

/// A complete file, as the manifest lists it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct WrittenFile {
    pub name: String,
    pub rows: u64,
}

impl FileTarget {
    /// Writes one file. Its name is random, so attempts do not collide.
    pub async fn write(&self, rows: SendableRecordBatchStream) -> Result<WrittenFile, Error> {
        let name = format!("{}{:016x}{}", self.prefix, Uuid::new_v4().as_u64_pair().1, suffix(&self.options));
        let file = NewFile::create_in(&self.directory, &name).await?;
        let style = Style { escapes_formulas: self.escapes_formulas, framing: Framing::Plain };
        let rows = Box::pin(write_file(file, rows, Arc::clone(&self.schema), &self.options, style)).await?;
        Ok(WrittenFile { name, rows })
    }
}

/// The columns of the node's output.
#[must_use]
pub fn output_schema() -> SchemaRef {
    Arc::new(Schema::new(vec![Field::new("name", DataType::Utf8, false), Field::new("rows", DataType::UInt64, false)]))
}

/// Reads the output of the node.
pub fn decode_written(batch: &RecordBatch) -> Result<Vec<WrittenFile>, Error> {
    let names = batch.column_by_name("name").and_then(|names| names.as_string_opt::<i32>());
    let rows = batch.column_by_name("rows").and_then(|rows| rows.as_primitive_opt::<UInt64Type>());
    let (names, rows) = names.zip(rows).ok_or_else(|| Error::internal("a list of written files has other columns"))?;
    Ok((0..batch.num_rows()).map(|n| WrittenFile { name: names.value(n).to_owned(), rows: rows.value(n) }).collect())
}

/// See the module.
#[derive(Debug)]
pub struct FileWriteExec {
    input: Arc<dyn ExecutionPlan>,
    target: Arc<FileTarget>,
    properties: Arc<PlanProperties>,
}

impl FileWriteExec {
    #[must_use]
    pub fn new(input: Arc<dyn ExecutionPlan>, target: Arc<FileTarget>) -> Self {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(output_schema()),
            Partitioning::UnknownPartitioning(input.output_partitioning().partition_count()),
            EmissionType::Final,
            Boundedness::Bounded,
        ));
        Self { input, target, properties }
    }

    pub(super) fn encode(&self) -> Result<Vec<u8>> {
        let FileTarget { directory, options, escapes_formulas, prefix, schema: columns } = self.target.as_ref();
        let node = (directory, options, prefix, schema::to_hex(&schema::to_ipc(columns)), escapes_formulas);
        Ok(serde_json::to_vec(&node).map_err(|e| Error::internal(format!("a file write cannot be encoded: {e}")))?)
    }

    pub(super) fn decode(bytes: &[u8], inputs: &[Arc<dyn ExecutionPlan>]) -> Result<Self> {
        let (directory, options, prefix, columns, escapes_formulas): (SourceSpec, ReadOptions, String, String, bool) =
            serde_json::from_slice(bytes)
                .map_err(|e| Error::internal(format!("a file write cannot be decoded: {e}")))?;
        let target = FileTarget {
            directory,
            options,
            escapes_formulas,
            prefix,
            schema: schema::from_ipc(&schema::from_hex(&columns)?)?,
        };
        Ok(Self::new(only_input(inputs)?, Arc::new(target)))
    }
}

async fn write_stream(target: Arc<FileTarget>, mut rows: SendableRecordBatchStream) -> Result<RecordBatch> {
    let first = loop {
        match rows.try_next().await? {
            Some(batch) if batch.num_rows() > 0 => break batch,
            Some(_) => {}
            None => return Ok(RecordBatch::new_empty(output_schema())),
        }
    };
    let rows = RecordBatchStreamAdapter::new(rows.schema(), stream::iter([Ok(first)]).chain(rows));
    let WrittenFile { name, rows } = target.write(Box::pin(rows)).await?;
    let columns: Vec<ArrayRef> = vec![Arc::new(StringArray::from(vec![name])), Arc::new(UInt64Array::from(vec![rows]))];
    Ok(RecordBatch::try_new(output_schema(), columns)?)
}

impl DisplayAs for FileWriteExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "FileWriteExec: format={}", self.target.options.format)
    }
}

impl ExecutionPlan for FileWriteExec {
    fn name(&self) -> &'static str {
        "FileWriteExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self::new(only_input(&children)?, Arc::clone(&self.target))))
    }

    fn execute(&self, number: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let written = write_stream(Arc::clone(&self.target), self.input.execute(number, context)?);
        Ok(Box::pin(RecordBatchStreamAdapter::new(output_schema(), stream::once(written))))
    }
}
