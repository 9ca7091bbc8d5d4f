//! A long chain of operators as one call: `a + b - c` is `ancho_chain('+-', a, b, c)`.
//!
//! DataFusion derives the type and name of each operator from all that is below it, which is cubic in a chain's length.
//! The call applies the operators from left to right, each as the planner would plan it for two columns of those types,
//! so coercion, rounding and overflow are those of the nested form.
use std::{
    collections::HashMap,
    fmt::Write as _,
    sync::{Arc, LazyLock},
};

use ancho_core::limits::{
    chain_sql::{Link, NAME},
    watch::checkpoint,
};
use arrow::{
    array::{ArrayRef, RecordBatch},
    datatypes::{DataType, Field, FieldRef, Schema, SchemaRef},
};
use datafusion::{
    common::{DFSchema, ScalarValue, internal_err, plan_err, tree_node::Transformed},
    error::Result,
    logical_expr::{
        ColumnarValue, EmptyRelation, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, ReturnFieldArgs,
        ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
    },
    physical_expr::PhysicalExpr,
};
use parking_lot::RwLock;

use super::{compile::physical, session::SESSION};

/// Most planned steps that are kept.
const CACHED_STEPS: usize = 1024;

pub(super) fn function() -> Arc<ScalarUDF> {
    Arc::new(ScalarUDF::from(Chain(Signature::variadic_any(Volatility::Immutable))))
}

/// One operator, planned for operands of two types.
#[derive(Debug)]
struct Step {
    link: Link,
    operands: SchemaRef,
    expr: Arc<dyn PhysicalExpr>,
    result: DataType,
    /// The result may be NULL though no operand is.
    makes_nulls: bool,
}

impl Step {
    /// `last` is tried first: most chains repeat one step.
    fn find(last: Option<Arc<Self>>, left: &DataType, link: Link, right: &DataType) -> Result<Arc<Self>> {
        type Key = (DataType, Link, DataType);
        static STEPS: LazyLock<RwLock<HashMap<Key, Arc<Step>>>> = LazyLock::new(RwLock::default);
        let takes = |step: &Arc<Self>| {
            step.link == link
                && step.operands.field(0).data_type() == left
                && step.operands.field(1).data_type() == right
        };
        if let Some(step) = last.filter(takes) {
            return Ok(step);
        }
        let key = (left.clone(), link, right.clone());
        if let Some(step) = STEPS.read().get(&key) {
            return Ok(Arc::clone(step));
        }
        let step = Arc::new(Self::plan(left, link, right)?);
        let mut steps = STEPS.write();
        if steps.len() >= CACHED_STEPS {
            steps.clear();
        }
        steps.insert(key, Arc::clone(&step));
        Ok(step)
    }

    fn plan(left: &DataType, link: Link, right: &DataType) -> Result<Self> {
        let operands = |nullable: bool| {
            let fields = [("l", left), ("r", right)].map(|(name, of)| Field::new(name, of.clone(), nullable));
            Arc::new(Schema::new(fields.to_vec()))
        };
        let schema = Arc::new(DFSchema::try_from(operands(true))?);
        let expr = SESSION.create_logical_expr(&format!("l {} r", link.sql()), &schema)?;
        let input = LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, schema: Arc::clone(&schema) });
        let plan = LogicalPlanBuilder::from(input).project([expr])?.build()?;
        let plan = SESSION.analyzer().execute_and_check(plan, SESSION.config_options(), |_, _| {})?;
        let Some(expr) = plan.expressions().pop() else { return internal_err!("an operator was planned as nothing") };
        let makes_nulls = expr.nullable(&DFSchema::try_from(operands(false))?)?;
        let expr = physical(expr, &schema)?;
        let result = expr.data_type(schema.as_arrow())?;
        Ok(Self { link, operands: operands(true), expr, result, makes_nulls })
    }

    fn apply(&self, left: ArrayRef, right: ArrayRef) -> Result<ArrayRef> {
        let batch = RecordBatch::try_new(Arc::clone(&self.operands), vec![left, right])?;
        self.expr.evaluate(&batch)?.into_array(batch.num_rows())
    }
}

/// The operators of a call with so many arguments.
fn links(first: Option<&ScalarValue>, arguments: usize) -> Result<Vec<Link>> {
    match first.and_then(ScalarValue::try_as_str).flatten().and_then(Link::decode) {
        Some(links) if links.len() + 2 == arguments => Ok(links),
        _ => plan_err!("{NAME} takes a string of operators and their operands"),
    }
}

/// Gives each parameter among the operands of a chain the type of the value that it is combined with.
///
/// # Errors
/// The operands' types do not go together.
pub fn infer_parameters(mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    if !has_untyped_parameters(&expr) {
        return Ok(Transformed::no(expr));
    }
    let Expr::ScalarFunction(call) = &mut expr else { return Ok(Transformed::no(expr)) };
    let links = links(call.args.first().and_then(Expr::as_literal), call.args.len())?;
    let types = call.args[1..].iter().map(|operand| operand.get_type(schema)).collect::<Result<Vec<_>>>()?;
    let Some(mut left) = types.iter().find(|of| !of.is_null()).cloned() else { return Ok(Transformed::no(expr)) };
    for (position, (operand, mut right)) in call.args[1..].iter_mut().zip(types).enumerate() {
        if let Expr::Placeholder(parameter) = operand
            && parameter.field.is_none()
        {
            right = left.clone();
            parameter.field = Some(Arc::new(Field::new("", left.clone(), true)));
        }
        if position > 0 {
            left = Step::find(None, &left, links[position - 1], &right)?.result.clone();
        }
    }
    Ok(Transformed::yes(expr))
}

/// Whether [`infer_parameters`] has something to do.
#[must_use]
pub fn has_untyped_parameters(expr: &Expr) -> bool {
    let untyped = |operand: &Expr| matches!(operand, Expr::Placeholder(parameter) if parameter.field.is_none());
    matches!(expr, Expr::ScalarFunction(call) if call.name() == NAME && call.args.iter().any(untyped))
}

/// Concatenates strings by halves: from left to right each would be copied once for every later one.
fn concatenated(strings: &[ColumnarValue], rows: usize) -> Result<ArrayRef> {
    if let [only] = strings {
        return only.to_array(rows);
    }
    let (left, right) = strings.split_at(strings.len() / 2);
    let (left, right) = (concatenated(left, rows)?, concatenated(right, rows)?);
    Step::find(None, left.data_type(), Link::Concat, right.data_type())?.apply(left, right)
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Chain(Signature);

impl ScalarUDFImpl for Chain {
    fn name(&self) -> &str {
        NAME
    }

    /// The name of the nested form.
    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        let links = links(args.first().and_then(Expr::as_literal), args.len())?;
        let mut name = args[1].schema_name().to_string();
        for (link, operand) in links.iter().zip(&args[2..]) {
            write!(name, " {} {}", link.name(), operand.schema_name())?;
        }
        Ok(name)
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        internal_err!("the type of {NAME} depends on its operators")
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        checkpoint()?;
        let links = links(args.scalar_arguments.first().copied().flatten(), args.arg_fields.len())?;
        let mut result = args.arg_fields[1].data_type().clone();
        let mut nullable = args.arg_fields.iter().any(|field| field.is_nullable());
        let mut last = None;
        for (link, operand) in links.into_iter().zip(&args.arg_fields[2..]) {
            let step = Step::find(last, &result, link, operand.data_type())?;
            result = step.result.clone();
            nullable |= step.makes_nulls;
            last = Some(step);
        }
        Ok(Arc::new(Field::new(NAME, result, nullable)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let first = match args.args.first() {
            Some(ColumnarValue::Scalar(first)) => Some(first),
            _ => None,
        };
        let links = links(first, args.args.len())?;
        let (operands, rows) = (&args.args[1..], args.number_rows);
        let result =
            if links.iter().all(|link| *link == Link::Concat) && operands.iter().all(|o| o.data_type().is_string()) {
                concatenated(operands, rows)?
            } else {
                let mut result = operands[0].to_array(rows)?;
                let mut last = None;
                for (link, operand) in links.into_iter().zip(&operands[1..]) {
                    let step = Step::find(last, result.data_type(), link, &operand.data_type())?;
                    result = step.apply(result, operand.to_array(rows)?)?;
                    last = Some(step);
                }
                result
            };
        Ok(ColumnarValue::Array(super::compiled::as_type(result, args.return_type())?))
    }
}
