//! Released items that the product no longer uses.
use std::collections::BTreeMap;

use arrow::array::RecordBatch;
use datafusion::logical_expr::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Value, ValueWithSpan,
};

use crate::{
    runtime::error::{Error, Result},
    table::{
        partition::spec::{Kind, PartitionExpr, Partitioner},
        table_options::TableOptions,
    },
    values::{
        limits::chain_sql::{Link, NAME},
        row_ids::{FILE_COLUMN, ROW_COLUMN},
    },
};

/// The columns that compaction sorts rows by.
#[must_use]
pub fn sort_columns(params: &BTreeMap<String, String>) -> Vec<String> {
    TableOptions::parse(params).sort_columns
}

/// The columns that compaction clusters rows by.
#[must_use]
pub fn cluster_columns(params: &BTreeMap<String, String>) -> Vec<String> {
    TableOptions::parse(params).cluster_by
}

/// The columns of a batch that name rows in the storage engine of one partition.
///
/// # Errors
/// `Internal` if they are not there.
pub fn in_partition(batch: &RecordBatch) -> Result<RecordBatch> {
    let index = |name: &str| {
        batch.schema().index_of(name).map_err(|_| Error::internal(format!("rows to delete come without {name}")))
    };
    let columns = [index(FILE_COLUMN)?, index(ROW_COLUMN)?];
    batch.project(&columns).map_err(|e| Error::internal(format!("names of rows: {e}")))
}

impl Partitioner {
    /// `(buckets, column index)` if the only expression is a bucket.
    #[must_use]
    pub fn single_bucket(&self) -> Option<(u32, usize)> {
        match self.expressions() {
            [PartitionExpr { kind: Kind::Bucket(n), column: Some(c), .. }] => Some((*n, *c)),
            _ => None,
        }
    }
}

/// The operands of a chain that are, or are in a sum or product that is, an operand of a division. `divided`: the whole
/// chain is one. Empty for other expressions.
pub fn divided_operands(expr: &mut Expr, mut divided: bool) -> Vec<&mut Expr> {
    let Expr::Function(function) = expr else { return Vec::new() };
    let is_chain = function.name.0.last().and_then(|part| part.as_ident()).is_some_and(|name| name.value == NAME);
    let (true, FunctionArguments::List(list)) = (is_chain, &mut function.args) else { return Vec::new() };
    let mut arguments = list.args.iter_mut().filter_map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    });
    let Some(Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(letters), .. })) = arguments.next() else {
        return Vec::new();
    };
    let mut links = Link::decode(letters).unwrap_or_default();
    let mut found = Vec::new();
    for operand in arguments.rev() {
        divided = match links.pop() {
            Some(Link::Divide) => true,
            Some(Link::Add | Link::Subtract | Link::Multiply) | None => divided,
            Some(_) => false,
        };
        if divided {
            found.push(operand);
        }
    }
    found
}
