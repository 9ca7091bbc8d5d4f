//! Partition expressions: as declared ([`PartitionSpec`]) and as checked against a schema ([`Partitioner`]).
use std::sync::Arc;

use arrow::{
    array::ArrayRef,
    datatypes::{DataType, SchemaRef},
    record_batch::RecordBatch,
};
use datafusion::{
    common::{Column, DFSchema},
    logical_expr::{Expr, Volatility, simplify::SimplifyContext},
    optimizer::simplify_expressions::ExprSimplifier,
    physical_expr::{PhysicalExpr, utils::collect_columns},
    prelude::SessionContext,
};
use serde::{Deserialize, Serialize};

use super::{
    auto::{AutoLayout, SpreadBy},
    functions, hash,
    key::{self, PartitionKey},
    revised::revised,
};
use crate::{
    runtime::{
        error::{Error, Result},
        tree::Tree,
    },
    values::dialect::SqlDialect,
};

/// Declared partitioning: SQL expressions over the table's columns, none for an unpartitioned table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionSpec {
    /// `bucket(16, k)`, a column, or a deterministic expression.
    pub expressions: Vec<String>,
    /// Version of the hash below `bucket`.
    pub hash_version: u32,
}

impl Default for PartitionSpec {
    fn default() -> Self {
        Self::new(Vec::new())
    }
}

impl PartitionSpec {
    /// With the newest hash.
    #[must_use]
    pub fn new(expressions: Vec<String>) -> Self {
        Self { expressions, hash_version: hash::HASH_VERSION }
    }

    /// An expression that a client wrote, in the form that [`Self::over`] takes.
    #[must_use]
    pub fn written(sql: &str) -> String {
        let (dialect, text) = SqlDialect::Ancho.of_written(sql);
        let is_plain = text.starts_with("bucket(") || text.chars().all(|c| c.is_alphanumeric() || c == '_');
        if dialect.is_former() || is_plain { text.to_owned() } else { SqlDialect::Ancho.expression(text) }
    }

    /// For a table with these columns. Only an expression whose value differs from that in 0.3.0 names the release.
    #[must_use]
    pub fn over(expressions: Vec<String>, schema: &SchemaRef) -> Self {
        Self::new(Vec::from_iter(expressions.into_iter().map(|sql| match SqlDialect::of_stored(&sql) {
            (dialect, text) if !dialect.is_former() && !is_revised(text, schema) => text.to_owned(),
            _ => sql,
        })))
    }

    /// Whether 0.3.0 cannot read it.
    #[must_use]
    pub fn names_release(&self) -> bool {
        self.expressions.iter().any(|sql| !SqlDialect::of_stored(sql).0.is_former())
    }

    /// Whether the declared expressions are these, in the meaning of whichever release.
    #[must_use]
    pub fn declares(&self, expressions: &[String]) -> bool {
        self.declared()
            .iter()
            .map(|sql| SqlDialect::shown(sql))
            .eq(expressions.iter().map(|sql| SqlDialect::shown(sql)))
    }

    /// The expressions for people.
    #[must_use]
    pub fn shown(&self) -> String {
        Vec::from_iter(self.expressions.iter().map(|sql| SqlDialect::shown(sql))).join(", ")
    }

    /// The expressions as a statement must write them to get the same partitions.
    #[must_use]
    pub fn printed(&self, schema: &SchemaRef) -> Vec<String> {
        Vec::from_iter(self.expressions.iter().map(|sql| match SqlDialect::of_stored(sql) {
            (dialect, text) if dialect.is_former() && is_revised(text, schema) => dialect.expression(text),
            (_, text) => text.to_owned(),
        }))
    }
}

fn context() -> SessionContext {
    let context = SessionContext::new();
    for function in crate::values::limits::bounded::with_checks(functions::all().into_iter().collect()) {
        context.register_udf(function.as_ref().clone());
    }
    context.register_udf(crate::values::calendar::truncation::date_trunc().as_ref().clone());
    context
}

/// Whether an expression is valid, and has another value today than in 0.3.0, or is refused.
fn is_revised(sql: &str, schema: &SchemaRef) -> bool {
    let Ok(columns) = DFSchema::try_from(Arc::clone(schema)) else { return false };
    let Ok(expr) = context().parse_sql_expr(sql, &columns) else { return false };
    matches!(classify(&expr, 0), Ok(Kind::Other)) && !matches!(revised(&expr, &columns), Ok(None))
}

/// What a partition expression computes, as far as pruning and co-location can use it.
#[derive(Debug, Clone)]
pub enum Kind {
    /// The value of a column.
    Column,
    /// The bucket of a column.
    Bucket(u32),
    /// A function of exactly one column. `monotone`: never falls where the column grows.
    Function {
        /// Order of the column is kept.
        monotone: bool,
    },
    /// An expression over several columns.
    Other,
}

/// One checked partition expression.
#[derive(Debug, Clone)]
pub struct PartitionExpr {
    /// As declared.
    pub sql: String,
    /// What it computes.
    pub kind: Kind,
    /// Index of its column in the schema, if it reads exactly one.
    pub column: Option<usize>,
    /// Type of its values.
    pub data_type: DataType,
    values: Values,
}

/// Where the values of a partition expression come from.
#[derive(Debug, Clone)]
enum Values {
    Sql(Arc<dyn PhysicalExpr>),
    /// The hash of these columns.
    Hash(Vec<usize>),
    /// The sender chooses them.
    Numbered,
}

/// A partition spec checked against a schema; computes keys and splits rows.
#[derive(Debug, Clone)]
pub struct Partitioner {
    schema: SchemaRef,
    spec: PartitionSpec,
    expressions: Vec<PartitionExpr>,
}

/// Most partitions that are created with the table.
const MAX_ENUMERATED: usize = 65_536;

impl Partitioner {
    /// Checks the expressions against the schema.
    ///
    /// # Errors
    /// Names the expression and what is wrong: syntax, an unknown column, a function whose value changes between
    /// calls, no column at all, or a type that cannot be a partition value.
    pub fn try_new(schema: SchemaRef, spec: &PartitionSpec) -> Result<Self> {
        if let Some(layout) = spec.auto_layout() {
            let expressions = vec![PartitionExpr::automatic(&schema, &layout, &spec.expressions[0])?];
            return Ok(Self { schema, spec: spec.clone(), expressions });
        }
        if spec.expressions.is_empty() {
            return Ok(Self { schema, spec: spec.clone(), expressions: Vec::new() });
        }
        let context = context();
        let df_schema = DFSchema::try_from(schema.as_ref().clone())?;
        let expressions = spec
            .expressions
            .iter()
            .map(|sql| {
                PartitionExpr::try_new(&context, &schema, &df_schema, sql)
                    .map_err(|e| e.context(&format!("partition expression `{}`", SqlDialect::shown(sql))))
            })
            .collect::<Result<Vec<_>>>()?;
        for (i, expr) in expressions.iter().enumerate() {
            if expressions[..i].iter().any(|e| e.sql == expr.sql) {
                return Err(Error::invalid(format!("partition expression `{}` is given twice", expr.sql)));
            }
        }
        Ok(Self { schema, spec: spec.clone(), expressions })
    }

    /// Schema of the table.
    #[must_use]
    pub fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    /// The partitioning as declared.
    #[must_use]
    pub fn spec(&self) -> &PartitionSpec {
        &self.spec
    }

    /// The checked expressions, in declared order.
    #[must_use]
    pub fn expressions(&self) -> &[PartitionExpr] {
        &self.expressions
    }

    /// Whether all expressions are buckets, so that the keys do not grow with the rows.
    #[must_use]
    pub fn is_bucketed(&self) -> bool {
        self.expressions.iter().all(|expr| matches!(expr.kind, Kind::Bucket(_)))
    }

    /// All keys, if they are known without looking at rows: one for an unpartitioned table, every combination of
    /// buckets if all expressions are buckets.
    #[must_use]
    pub fn enumerated_keys(&self) -> Option<Vec<PartitionKey>> {
        self.enumerated_key_count()?;
        let mut keys = vec![PartitionKey::default()];
        for expr in &self.expressions {
            let Kind::Bucket(n) = expr.kind else { return None };
            keys = keys
                .iter()
                .flat_map(|k| {
                    (0..n).map(|b| {
                        let mut key = k.clone();
                        key.0.push(Some(b.to_string()));
                        key
                    })
                })
                .collect();
        }
        Some(keys)
    }

    /// How many [`enumerated_keys`](Self::enumerated_keys) there are, without building them.
    #[must_use]
    pub fn enumerated_key_count(&self) -> Option<usize> {
        self.expressions.iter().try_fold(1_usize, |count, expr| {
            let Kind::Bucket(n) = expr.kind else { return None };
            count.checked_mul(n as usize).filter(|count| *count <= MAX_ENUMERATED)
        })
    }

    /// Values of each expression for the rows of a batch.
    ///
    /// # Errors
    /// An expression cannot be computed for some row.
    pub fn evaluate(&self, batch: &RecordBatch) -> Result<Vec<ArrayRef>> {
        self.expressions.iter().map(|e| e.evaluate(batch, self.spec.hash_version)).collect()
    }

    pub(super) fn evaluate_one(&self, expr: &PartitionExpr, batch: &RecordBatch) -> Result<ArrayRef> {
        expr.evaluate(batch, self.spec.hash_version)
    }

    /// A key for people: `bucket(16, k)=3, year(d)=1995`; `all rows` without expressions.
    #[must_use]
    pub fn describe(&self, key: &PartitionKey) -> String {
        if self.expressions.is_empty() {
            return "all rows".into();
        }
        if key.0.is_empty() && self.spec.is_numbered() {
            return format!("{}=0", self.expressions[0].sql);
        }
        let parts: Vec<String> = self
            .expressions
            .iter()
            .zip(&key.0)
            .map(|(e, v)| format!("{}={}", e.sql, key::readable(v.as_deref(), &e.data_type)))
            .collect();
        parts.join(", ")
    }

    /// Names of the columns that the expressions read.
    #[must_use]
    pub fn source_columns(&self) -> Vec<String> {
        let mut names: Vec<String> = Vec::new();
        for expr in &self.expressions {
            let columns = match &expr.values {
                Values::Sql(physical) => collect_columns(physical).iter().map(|column| column.index()).collect(),
                Values::Hash(columns) => columns.clone(),
                Values::Numbered => Vec::new(),
            };
            for name in columns.into_iter().map(|column| self.schema.field(column).name()) {
                if !names.contains(name) {
                    names.push(name.clone());
                }
            }
        }
        names
    }
}

impl PartitionExpr {
    fn try_new(context: &SessionContext, schema: &SchemaRef, df_schema: &DFSchema, sql: &str) -> Result<Self> {
        let (dialect, sql) = SqlDialect::of_stored(sql);
        let expr = context.parse_sql_expr(sql, df_schema)?;
        check_deterministic(&expr)?;
        let mut columns: Vec<usize> = expr
            .column_refs()
            .into_iter()
            .map(|c| schema.index_of(&c.name).map_err(|e| Error::invalid(e.to_string())))
            .collect::<Result<_>>()?;
        columns.sort_unstable();
        columns.dedup();
        if columns.is_empty() {
            return Err(Error::invalid("it reads no column, so all rows would share one partition; name a column"));
        }
        let kind = classify(&expr, columns.len())?;
        let expr_column = match &expr {
            Expr::Column(column) => Some(Column::new_unqualified(column.name()).quoted_flat_name()),
            _ => None,
        };
        let expr = if dialect.is_former() { expr } else { revised(&expr, df_schema)?.unwrap_or(expr) };
        // Some functions, such as `coalesce`, exist for the planner only, which writes them as CASE.
        let physical = context.create_physical_expr(simplified(expr, df_schema)?, df_schema)?;
        let data_type = physical.data_type(schema)?;
        if !key::is_key_type(&data_type) {
            let advice = match (expr_column, data_type.is_floating()) {
                (Some(column), true) => format!("another column, or whole numbers of it: CAST({column} AS BIGINT)"),
                _ => "an integer, string, date, time, timestamp, decimal, binary or boolean expression, or bucket(n, column) of a \
                      column of such a type"
                    .to_owned(),
            };
            return Err(Error::invalid(format!("its type {data_type} cannot be a partition value; use {advice}")));
        }
        let column = (columns.len() == 1).then(|| columns[0]);
        Ok(Self { sql: sql.to_owned(), kind, column, data_type, values: Values::Sql(physical) })
    }

    fn automatic(schema: &SchemaRef, layout: &AutoLayout, sql: &str) -> Result<Self> {
        let (column, values) = match &layout.by {
            SpreadBy::Runs(_) => (None, Values::Numbered),
            SpreadBy::Hash(names) => {
                let index = |name: &String| schema.index_of(name).map_err(|e| Error::invalid(format!("{sql}: {e}")));
                let columns = names.iter().map(index).collect::<Result<Vec<_>>>()?;
                ((columns.len() == 1).then(|| columns[0]), Values::Hash(columns))
            }
        };
        Ok(Self { sql: sql.to_owned(), kind: Kind::Bucket(layout.count), column, data_type: DataType::Int32, values })
    }

    fn evaluate(&self, batch: &RecordBatch, hash_version: u32) -> Result<ArrayRef> {
        // Stored buckets follow the table's own hash version, whatever the SQL function computes today.
        if let (Kind::Bucket(n), Some(column)) = (&self.kind, self.column) {
            return Ok(Arc::new(hash::buckets(hash_version, batch.column(column), *n)?));
        }
        match (&self.values, &self.kind) {
            (Values::Sql(physical), _) => {
                let value = physical.evaluate(batch).and_then(|v| v.into_array(batch.num_rows()));
                value.map_err(|e| Error::from(e).context(&format!("partition expression `{}`", self.sql)))
            }
            (Values::Hash(columns), Kind::Bucket(n)) => {
                let columns: Vec<&ArrayRef> = columns.iter().map(|column| batch.column(*column)).collect();
                Ok(Arc::new(hash::row_buckets(hash_version, &columns, *n)?))
            }
            _ => Err(Error::internal("the values of a row do not tell its numbered partition")),
        }
    }
}

/// The expression with equal types where they meet, as the planner would simplify it.
pub(super) fn simplified(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    let simplifier = simplifier(schema);
    Ok(simplifier.simplify(simplifier.coerce(expr, schema)?)?)
}

pub(super) fn simplifier(schema: &DFSchema) -> ExprSimplifier {
    ExprSimplifier::new(SimplifyContext::builder().with_schema(Arc::new(schema.clone())).build())
}

fn check_deterministic(expr: &Expr) -> Result<()> {
    let mut problem = None;
    expr.apply(|e| {
        let found = match e {
            Expr::ScalarFunction(f) if f.func.signature().volatility != Volatility::Immutable => {
                Some(format!("{} gives another value at another time", f.func.name()))
            }
            Expr::AggregateFunction(_) | Expr::WindowFunction(_) => {
                Some("an aggregate or window function has no value for a single row".to_owned())
            }
            Expr::ScalarSubquery(_) | Expr::InSubquery(_) | Expr::Exists(_) => {
                Some("a subquery cannot be part of it".to_owned())
            }
            _ => None,
        };
        problem = problem.take().or(found);
        Ok(datafusion::common::tree_node::TreeNodeRecursion::Continue)
    })?;
    problem.map_or(Ok(()), |p| Err(Error::invalid(p)))
}

fn classify(expr: &Expr, columns: usize) -> Result<Kind> {
    Ok(match expr {
        Expr::Column(_) => Kind::Column,
        Expr::ScalarFunction(f) if f.func.name() == "bucket" => match f.args.as_slice() {
            [Expr::Literal(n, _), Expr::Column(_)] => {
                let n: Option<u32> = n.to_string().parse().ok();
                let n = n.filter(|n| (1..=hash::MAX_BUCKETS).contains(n)).ok_or_else(|| {
                    Error::invalid(format!("the number of buckets must be between 1 and {}", hash::MAX_BUCKETS))
                })?;
                Kind::Bucket(n)
            }
            _ => return Err(Error::invalid("write bucket(n, column) with a constant n and a column")),
        },
        _ if columns == 1 => Kind::Function { monotone: is_monotone(expr) },
        _ => Kind::Other,
    })
}

/// Functions that never fall where their one column grows.
fn is_monotone(expr: &Expr) -> bool {
    let Expr::ScalarFunction(f) = expr else { return false };
    match (f.func.name(), f.args.as_slice()) {
        ("year", [Expr::Column(_)]) => true,
        ("date_trunc", [Expr::Literal(..), Expr::Column(_)]) => true,
        ("date_part", [Expr::Literal(part, _), Expr::Column(_)]) => {
            part.to_string().trim_matches('\'').eq_ignore_ascii_case("year")
        }
        _ => false,
    }
}
