//! Strings sort by their bytes. A column may declare another collation, since dumps have them, but no statement may then
//! depend on the order of its values, or of strings that are computed from them.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    sql_text::quoted_identifier,
    tree::{PlanTree, Tree},
};
use ancho_semantics::functions::ordered::compared_argument;
use arrow::datatypes::{DataType, Field};
use datafusion::{
    common::{Column, DFSchema, tree_node::TreeNodeRecursion},
    logical_expr::{Cast, Distinct, Expr, ExprSchemable, LogicalPlan, Operator, SortExpr, TableScan},
};

/// Names the target of the cast that stands for `COLLATE "C"` in a plan.
const BY_BYTES: &str = "__ancho_by_bytes";

/// Functions that compare all their arguments by order.
const COMPARING: [&str; 7] = ["array_max", "array_min", "array_sort", "greatest", "least", "max", "min"];

/// Whether the collation of this name sorts strings as Ancho does.
#[must_use]
pub fn sorts_bytes(collation: &str) -> bool {
    let name = collation.to_lowercase();
    name.ends_with("_bin")
        || ["c", "posix", "default", "binary", "ucs_basic", "c.utf8", "c.utf-8", "pg_c_utf8"].contains(&name.as_str())
}

/// The same value, to be ordered by its bytes whatever its columns declare.
pub(crate) fn by_bytes(value: Expr, schema: &DFSchema) -> Expr {
    match value.get_type(schema) {
        Ok(own) if has_strings(&own) => {
            Expr::Cast(Cast::new_from_field(Box::new(value), Arc::new(Field::new(BY_BYTES, own, true))))
        }
        _ => value,
    }
}

fn has_strings(own: &DataType) -> bool {
    own.is_string() || own.is_nested()
}

/// Gives the columns of a scan that declare an order other than that of bytes, each with its collation.
pub type Declarations<'a> = &'a dyn Fn(&TableScan) -> Vec<(String, String)>;

/// Checks a plan of the binder.
///
/// # Errors
/// `Unsupported`, if it sorts or compares by order what has a declared collation.
pub fn check(plan: &LogicalPlan, declarations: Declarations<'_>) -> Result<()> {
    of_outputs(plan, declarations).map(drop)
}

/// The collation that each column of a plan of the binder has from its tables. Empty if they declare none.
///
/// # Errors
/// As [`check`].
pub fn of_outputs(plan: &LogicalPlan, declarations: Declarations<'_>) -> Result<Vec<Option<String>>> {
    let all = if is_collated(plan, declarations)? { of_columns(plan, &[], declarations)? } else { Vec::new() };
    let name = |own: Collation| match own {
        Collation::Declared { name, .. } => Some(name),
        Collation::Unstated | Collation::Bytes => None,
    };
    Ok(all.into_iter().map(name).collect())
}

/// Whether a plan scans a table that has such a column.
///
/// # Errors
/// The plan cannot be walked.
pub fn is_collated(plan: &LogicalPlan, declarations: Declarations<'_>) -> Result<bool> {
    let walk = plan.apply_plans(|node| {
        let is_collated = matches!(node, LogicalPlan::TableScan(scan) if !declarations(scan).is_empty());
        Ok(if is_collated { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(walk == TreeNodeRecursion::Stop)
}

/// Of several operands, the greatest decides.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Collation {
    Unstated,
    Declared { column: String, name: String },
    Bytes,
}

impl Collation {
    fn allow_order(&self) -> Result<()> {
        let Self::Declared { column, name } = self else { return Ok(()) };
        let (column, name) = (quoted_identifier(column), quoted_identifier(name));
        Err(Error::unsupported(format!(
            "ordering by collation {name} of column {column} is not supported; to order by bytes, write COLLATE \"C\" \
             after the value, or after its type in ALTER COLUMN … TYPE"
        )))
    }
}

/// Checks a node and those below it. `outer` has the collated columns of the queries around it.
fn of_columns(
    plan: &LogicalPlan,
    outer: &[(Column, Collation)],
    declarations: Declarations<'_>,
) -> Result<Vec<Collation>> {
    let mut scope = Scope { schema: DFSchema::empty(), known: outer.to_vec(), outer: outer.len(), declarations };
    let mut inputs = Vec::new();
    for input in plan.inputs() {
        // A lateral table refers to the inputs before it.
        let collations = of_columns(input, &scope.known, declarations)?;
        let columns = input.schema().columns().into_iter().zip(collations.iter().cloned());
        scope.known.extend(columns.filter(|(_, own)| matches!(own, Collation::Declared { .. })));
        scope.schema.merge(input.schema());
        inputs.push(collations);
    }
    let expressions = plan.expressions();
    let computed = expressions.iter().map(|expr| scope.of(expr)).collect::<Result<Vec<_>>>()?;
    let columns = plan.schema().columns();
    Ok(match plan {
        LogicalPlan::TableScan(scan) => {
            let declared = declarations(scan);
            let of = |column: Column| match declared.iter().find(|(own, _)| *own == column.name) {
                Some((_, name)) => Collation::Declared { column: column.name, name: name.clone() },
                None => Collation::Unstated,
            };
            columns.into_iter().map(of).collect()
        }
        LogicalPlan::Projection(_) => computed,
        LogicalPlan::Distinct(Distinct::On(on)) => {
            scope.allow_keys(on.sort_expr.as_deref().unwrap_or_default())?;
            on.select_expr.iter().map(|expr| scope.of(expr)).collect::<Result<_>>()?
        }
        LogicalPlan::Sort(sort) => {
            scope.allow_keys(&sort.expr)?;
            inputs.concat()
        }
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) | LogicalPlan::RecursiveQuery(_) => {
            let of = |at: usize| greatest(inputs.iter().filter_map(|input| input.get(at).cloned()));
            (0..columns.len()).map(of).collect()
        }
        _ => {
            let names = Vec::from_iter(expressions.iter().map(|expr| expr.schema_name().to_string()));
            let of = |(column, field): (&Column, &Arc<Field>)| {
                if scope.schema.has_column(column) {
                    return find(&scope.known[scope.outer..], column);
                }
                match names.iter().position(|name| *name == column.name) {
                    Some(at) => computed[at].clone(),
                    // The elements of `unnest`, or a key of grouping sets.
                    None if has_strings(field.data_type()) => greatest(computed.iter().cloned()),
                    None => Collation::Unstated,
                }
            };
            columns.iter().zip(plan.schema().fields()).map(of).collect()
        }
    })
}

fn greatest(all: impl IntoIterator<Item = Collation>) -> Collation {
    all.into_iter().max().unwrap_or(Collation::Unstated)
}

fn find(known: &[(Column, Collation)], column: &Column) -> Collation {
    let is_meant = |own: &Column| own.name == column.name && (column.relation.is_none() || own == column);
    known.iter().rfind(|(own, _)| is_meant(own)).map_or(Collation::Unstated, |(_, collation)| collation.clone())
}

/// What the expressions of a node refer to.
struct Scope<'a> {
    schema: DFSchema,
    /// The columns with a declared collation: first those of outer queries, then those of the node's inputs.
    known: Vec<(Column, Collation)>,
    /// How many of them are of outer queries.
    outer: usize,
    declarations: Declarations<'a>,
}

impl Scope<'_> {
    fn allow_keys(&self, keys: &[SortExpr]) -> Result<()> {
        keys.iter().try_for_each(|key| self.of(&key.expr)?.allow_order())
    }

    fn allow_call(&self, function: &str, arguments: &[Expr], keys: &[SortExpr]) -> Result<()> {
        self.allow_keys(keys)?;
        let at = compared_argument(function).or(COMPARING.contains(&function).then_some(0));
        at.and_then(|at| arguments.get(at)).map_or(Ok(()), |value| self.of(value)?.allow_order())
    }

    /// Checks an expression, and returns the collation of its value.
    fn of(&self, expr: &Expr) -> Result<Collation> {
        let mut operands = Vec::new();
        expr.apply_children(|operand| {
            operands.push(self.of(operand)?);
            Ok(TreeNodeRecursion::Continue)
        })?;
        let subquery = match expr {
            Expr::Column(column) => return Ok(find(&self.known[self.outer..], column)),
            Expr::OuterReferenceColumn(_, column) => return Ok(find(&self.known[..self.outer], column)),
            Expr::Cast(cast) if cast.field.name() == BY_BYTES => return Ok(Collation::Bytes),
            Expr::ScalarSubquery(subquery) => Some(subquery),
            Expr::Exists(test) => Some(&test.subquery),
            Expr::InSubquery(test) => Some(&test.subquery),
            Expr::SetComparison(test) => Some(&test.subquery),
            _ => None,
        };
        if let Some(subquery) = subquery {
            operands.extend(of_columns(&subquery.subquery, &self.known, self.declarations)?);
        }
        let own = greatest(operands);
        let is_order = |op: Operator| matches!(op, Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq);
        match expr {
            Expr::BinaryExpr(pair) if is_order(pair.op) => own.allow_order()?,
            Expr::SetComparison(test) if is_order(test.op) => own.allow_order()?,
            Expr::Between(_) => own.allow_order()?,
            Expr::ScalarFunction(call) if COMPARING.contains(&call.name()) => own.allow_order()?,
            Expr::AggregateFunction(call) => {
                self.allow_call(call.func.name(), &call.params.args, &call.params.order_by)?;
            }
            Expr::WindowFunction(call) => self.allow_call(call.fun.name(), &call.params.args, &call.params.order_by)?,
            _ => {}
        }
        let is_lost = own != Collation::Unstated && expr.get_type(&self.schema).is_ok_and(|own| !has_strings(&own));
        Ok(if is_lost { Collation::Unstated } else { own })
    }
}
