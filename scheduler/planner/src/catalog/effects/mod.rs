//! Functions with side effects, such as `pg_advisory_lock`. They run in the scheduler, once for each row.
//!
//! They are volatile, so no call is folded, and a plan that has one is neither cached nor sent to an executor.
mod by_row;
mod placement;

use std::{
    fmt,
    hash::{Hash, Hasher},
    sync::Arc,
};

use ancho_core::{
    compute::network,
    error::{Condition, Error, Result},
    limits::watch,
};
use arrow::{array::ArrayRef, datatypes::DataType};
use datafusion::{
    error::Result as DfResult,
    logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility},
    physical_expr::{PhysicalExpr, ScalarFunctionExpr},
};
use futures::{FutureExt, future::BoxFuture};

pub(crate) use self::{by_row::pace_calls, placement::place_calls};

/// True for every row. It keeps the calls whose results nothing else reads.
static KEEP: Declaration = Declaration { name: "ancho_keep", forms: &[&[DataType::Null]], returns: DataType::Boolean };

/// The name and the types of a function.
#[derive(Debug)]
pub struct Declaration {
    pub name: &'static str,
    /// The parameter types for each number of arguments. Arguments are cast to them; `Null` takes any type unchanged.
    pub forms: &'static [&'static [DataType]],
    pub returns: DataType,
}

/// Gets one array for each argument and the number of rows, and returns one value for each row.
pub type Body = Box<dyn Fn(Vec<ArrayRef>, usize) -> BoxFuture<'static, Result<ArrayRef>> + Send + Sync>;

/// A call of it blocks its thread, so the future of `body` must end when the statement does.
#[must_use]
pub fn function(declaration: &'static Declaration, body: Body) -> ScalarUDF {
    let signature = match declaration.forms {
        [[]] => Signature::nullary(Volatility::Volatile),
        _ => Signature::user_defined(Volatility::Volatile),
    };
    ScalarUDF::from(EffectFunction { declaration, signature, body })
}

pub(super) fn is_effect(function: &ScalarUDF) -> bool {
    function.inner().is::<EffectFunction>()
}

pub(crate) fn has_physical_call(expr: &Arc<dyn PhysicalExpr>) -> bool {
    expr.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| is_effect(call.fun()))
        || expr.children().into_iter().any(has_physical_call)
}

struct EffectFunction {
    declaration: &'static Declaration,
    signature: Signature,
    body: Body,
}

impl ScalarUDFImpl for EffectFunction {
    fn name(&self) -> &str {
        self.declaration.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, given: &[DataType]) -> DfResult<Vec<DataType>> {
        let Some(form) = self.declaration.forms.iter().find(|form| form.len() == given.len()) else {
            let text = format!("function {} with {} arguments does not exist", self.name(), given.len());
            return Err(Error::invalid(text).with(Condition::UnknownFunction).naming(&self.name()).into());
        };
        Ok(form
            .iter()
            .zip(given)
            .map(|(wanted, given)| if wanted.is_null() { given } else { wanted }.clone())
            .collect())
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(self.declaration.returns.clone())
    }

    // DataFusion's asynchronous functions are computed before the expression around them, also in a branch of `CASE`
    // that is not taken, and do not work in `VALUES`.
    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let arguments = call.args.iter().map(|argument| argument.to_array(call.number_rows));
        let mut work = (self.body)(arguments.collect::<DfResult<_>>()?, call.number_rows);
        let values = if let Some(values) = (&mut work).now_or_never() {
            values?
        } else {
            let runtime = network().ok_or_else(|| Error::internal("a function was called outside of any runtime"))?;
            watch::uncounted(|| tokio::task::block_in_place(|| runtime.block_on(work)))?
        };
        Ok(ColumnarValue::Array(values))
    }
}

impl fmt::Debug for EffectFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl PartialEq for EffectFunction {
    fn eq(&self, other: &Self) -> bool {
        self.name() == other.name()
    }
}

impl Eq for EffectFunction {}

impl Hash for EffectFunction {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name().hash(state);
    }
}
