//! The parameters of a plan that serves many values.
//!
//! While such a plan is made, each is a function that cannot be evaluated, so that no rule can rely on its value. Only
//! estimates and the pruning of partitions ask for it. The finished plan gets literals in its scans before each run.
use std::{borrow::Cow, sync::Arc};

use ancho_core::tree::Tree;
use ancho_semantics::dialect::floats::{is_key_function, key_of};
use arrow::datatypes::DataType;
use datafusion::{
    common::{
        ScalarValue, internal_datafusion_err,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility},
    physical_expr::{PhysicalExpr, ScalarFunctionExpr, expressions::Literal},
    physical_plan::ExecutionPlan,
};
use datafusion_distributed::DistributedLeafExec;

use super::scan::CayenneScanExec;

type Plan = Arc<dyn ExecutionPlan>;
type Predicate = Arc<dyn PhysicalExpr>;

#[derive(Debug, PartialEq, Eq, Hash)]
struct Parameter {
    name: String,
    position: usize,
    /// That of the run for which the plan is made.
    value: ScalarValue,
    signature: Signature,
}

impl ScalarUDFImpl for Parameter {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.value.data_type())
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Err(internal_datafusion_err!("{} is evaluated before it is bound", self.name))
    }
}

/// The parameter at this position, counted from 0.
pub fn parameter(position: usize, value: ScalarValue) -> Expr {
    let (name, signature) = (format!("ancho_parameter_{}", position + 1), Signature::nullary(Volatility::Immutable));
    ScalarUDF::from(Parameter { name, position, value, signature }).call(Vec::new())
}

fn of_logical(expr: &Expr) -> Option<&Parameter> {
    let Expr::ScalarFunction(call) = expr else { return None };
    call.func.inner().downcast_ref::<Parameter>()
}

fn of_physical(expr: &Predicate) -> Option<&Parameter> {
    expr.downcast_ref::<ScalarFunctionExpr>()?.fun().inner().downcast_ref::<Parameter>()
}

/// The position of a parameter; `None` for any other expression.
pub fn position(expr: &Expr) -> Option<usize> {
    of_logical(expr).map(|parameter| parameter.position)
}

/// Whether an expression contains a parameter.
pub fn occur_in(expr: &Expr) -> bool {
    matches!(expr.exists(|part| Ok(of_logical(part).is_some())), Ok(true))
}

/// An operand of a comparison, without the function that floats get.
pub fn operand(expr: &Expr) -> &Expr {
    match expr {
        Expr::ScalarFunction(call) if is_key_function(call.name()) => call.args.first().unwrap_or(expr),
        other => other,
    }
}

/// Folds that function of a literal, as the optimizer would have. Pruning needs the bare literal.
pub fn folded(expr: Expr) -> Transformed<Expr> {
    let key = match operand(&expr) {
        Expr::Literal(value, _) if matches!(expr, Expr::ScalarFunction(_)) => key_of(value),
        _ => None,
    };
    key.map_or(Transformed::no(expr), |key| Transformed::yes(Expr::Literal(key, None)))
}

/// The expression with the values of its parameters. Whatever is concluded from it holds for this run only.
pub fn revealed(expr: &Expr) -> Cow<'_, Expr> {
    if !occur_in(expr) {
        return Cow::Borrowed(expr);
    }
    let reveal = |part: Expr| -> Result<Transformed<Expr>> {
        Ok(match of_logical(&part).map(|parameter| parameter.value.clone()) {
            Some(value) => Transformed::yes(Expr::Literal(value, None)),
            None => folded(part),
        })
    };
    expr.clone().transform_up(reveal).data().map_or(Cow::Borrowed(expr), Cow::Owned)
}

pub(super) fn is_parameter(expr: &Predicate) -> bool {
    of_physical(expr).is_some()
}

fn has_parameter(expr: &Predicate) -> bool {
    matches!(expr.exists(|part| Ok(is_parameter(part))), Ok(true))
}

/// The scan with literals for its parameters; `None` if it has none.
pub(super) fn bind(scan: &CayenneScanExec, values: &[ScalarValue]) -> Result<Option<CayenneScanExec>> {
    if values.is_empty() || !scan.predicates().iter().any(has_parameter) {
        return Ok(None);
    }
    let predicates = scan.predicates().iter().map(|predicate| bound_predicate(predicate, values));
    Ok(Some(scan.with_predicates(predicates.collect::<Result<Vec<_>>>()?)))
}

fn bound_predicate(predicate: &Predicate, values: &[ScalarValue]) -> Result<Predicate> {
    let literal = |part: Predicate| -> Result<Transformed<Predicate>> {
        if let Some(call) = part.downcast_ref::<ScalarFunctionExpr>().filter(|call| is_key_function(call.name()))
            && let [value] = call.args()
            && let Some(key) = value.downcast_ref::<Literal>().and_then(|value| key_of(value.value()))
        {
            return Ok(Transformed::yes(Arc::new(Literal::new(key)) as Predicate));
        }
        let Some(position) = of_physical(&part).map(|parameter| parameter.position) else {
            return Ok(Transformed::no(part));
        };
        let value =
            values.get(position).ok_or_else(|| internal_datafusion_err!("parameter {} has no value", position + 1))?;
        Ok(Transformed::yes(Arc::new(Literal::new(value.clone())) as Predicate))
    };
    Arc::clone(predicate).transform_up(literal).data()
}

/// Whether the node's own expressions have a parameter.
fn is_open(node: &Plan) -> Result<bool> {
    let mut found = false;
    node.apply_expressions(&mut |expr| {
        found |= has_parameter(expr);
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// Whether a distributed plan has no parameter left. A filter that no scan has taken keeps its own.
///
/// # Errors
/// Only what walking a plan can raise.
pub fn are_bound(plan: &Plan) -> Result<bool> {
    let mut open = vec![plan];
    while let Some(node) = open.pop() {
        if is_open(node)? {
            return Ok(false);
        }
        open.extend(node.children());
        if let Some(tasks) = node.downcast_ref::<DistributedLeafExec>() {
            open.extend(tasks.variants());
        }
    }
    Ok(true)
}
