//! The end of the plan of `COPY … TO` a directory: a logical node over the rows, and its physical form.
use std::{
    cmp::Ordering,
    fmt::{self, Formatter},
    hash::{Hash, Hasher},
    sync::Arc,
};

use ancho_exec::plan::file_write::{FileTarget, FileWriteExec, output_schema};
use datafusion::{
    common::{DFSchema, DFSchemaRef},
    error::{DataFusionError, Result},
    logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNodeCore},
    physical_plan::ExecutionPlan,
};

/// The plan that writes the rows of `input`, in no order, and returns the files.
pub fn writing_files(input: LogicalPlan, target: Arc<FileTarget>) -> Result<LogicalPlan> {
    let schema = Arc::new(DFSchema::try_from(output_schema())?);
    Ok(LogicalPlan::Extension(Extension { node: Arc::new(FileWriteNode { input, target, schema }) }))
}

#[derive(Clone)]
pub(crate) struct FileWriteNode {
    input: LogicalPlan,
    target: Arc<FileTarget>,
    schema: DFSchemaRef,
}

impl FileWriteNode {
    pub(crate) fn physical(&self, input: &Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
        Arc::new(FileWriteExec::new(Arc::clone(input), Arc::clone(&self.target)))
    }
}

// Short, because the library puts it into error texts.
impl fmt::Debug for FileWriteNode {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.fmt_for_explain(f)
    }
}

impl PartialEq for FileWriteNode {
    fn eq(&self, other: &Self) -> bool {
        self.input == other.input && self.target.prefix == other.target.prefix
    }
}

impl Eq for FileWriteNode {}

impl Hash for FileWriteNode {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.input, &self.target.prefix).hash(state);
    }
}

impl PartialOrd for FileWriteNode {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (&self.target.prefix, &self.input).partial_cmp(&(&other.target.prefix, &other.input))
    }
}

impl UserDefinedLogicalNodeCore for FileWriteNode {
    fn name(&self) -> &'static str {
        "AnchoFileWrite"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "AnchoFileWrite: format={}", self.target.options.format)
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Self> {
        let input = inputs.pop().ok_or_else(|| DataFusionError::Internal("a file write needs one input".into()))?;
        Ok(Self { input, ..self.clone() })
    }
}
