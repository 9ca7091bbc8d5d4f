//! `current_user`, `current_schema()`, `current_setting()` and their synonyms. They become constants before a plan runs.
use std::{
    collections::BTreeSet,
    fmt,
    hash::{Hash, Hasher},
    sync::Arc,
};

use ancho_core::{
    error::{Error, Result},
    tree::{PlanTree, Tree},
};
use arrow::datatypes::DataType;
use datafusion::{
    common::{ScalarValue, tree_node::TreeNodeRecursion},
    error::Result as DfResult,
    execution::{FunctionRegistry, SessionState},
    logical_expr::{
        ColumnarValue, Expr, LogicalPlan, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature,
        Volatility, lit,
        simplify::{ExprSimplifyResult, SimplifyContext},
    },
};

use super::CATALOG;

const SETTING: &str = "current_setting";
const NAMES: [&str; 7] =
    ["current_catalog", "current_database", "current_schema", SETTING, "current_user", "session_user", "user"];

/// What the functions return in one statement.
pub struct SessionValues {
    /// The name of the user.
    pub user: String,
    /// The first schema of the search path that exists.
    pub schema: Option<String>,
    /// The value of a setting.
    pub setting: Box<dyn Fn(&str) -> Result<String> + Send + Sync>,
}

impl SessionValues {
    /// Gives the session the functions.
    ///
    /// # Errors
    /// Never; the library's signature allows it.
    pub fn register(self, session: &mut SessionState) -> Result<()> {
        let values = Arc::new(self);
        for name in NAMES {
            let signature = if name == SETTING {
                let forms = [vec![DataType::Utf8], vec![DataType::Utf8, DataType::Boolean]];
                Signature::one_of(forms.map(TypeSignature::Exact).into(), Volatility::Stable)
            } else {
                Signature::nullary(Volatility::Stable)
            };
            let function = SessionFunction { name, signature, values: Arc::clone(&values) };
            session.register_udf(Arc::new(ScalarUDF::from(function)))?;
        }
        Ok(())
    }
}

/// Whether a plan calls one, and so holds for its own session only.
#[must_use]
pub fn are_called(plan: &LogicalPlan) -> bool {
    let is_call = |part: &Expr| {
        Ok(super::postgres::is_call(part) || matches!(part, Expr::ScalarFunction(call) if NAMES.contains(&call.name())))
    };
    let walk = plan.apply_plans(|node| {
        node.apply_expressions(|expr| {
            Ok(if expr.exists(is_call)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })
    });
    !matches!(walk, Ok(TreeNodeRecursion::Continue))
}

fn as_call(expr: &Expr) -> Option<(&SessionFunction, Vec<&ScalarValue>)> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let function = call.func.inner().downcast_ref::<SessionFunction>()?;
    Some((function, call.args.iter().map(constant).collect::<Option<_>>()?))
}

/// A literal, also with the cast to `text` that `pg_dump` writes.
fn constant(argument: &Expr) -> Option<&ScalarValue> {
    match argument {
        Expr::Cast(cast) if cast.field.data_type().is_string() => constant(&cast.expr),
        other => other.as_literal(),
    }
}

fn setting_of(expr: &Expr) -> Option<String> {
    let (_, arguments) = as_call(expr).filter(|(function, _)| function.name == SETTING)?;
    Some(arguments.first()?.try_as_str()??.to_lowercase())
}

/// The value of a call, if the key of a cached plan has it: that has the users, and the values of `settings`.
pub(super) fn keyed_value(expr: &Expr, settings: &BTreeSet<String>) -> Option<ScalarValue> {
    let (function, arguments) = as_call(expr)?;
    let is_keyed = match function.name {
        SETTING => setting_of(expr).is_some_and(|name| settings.contains(&name)),
        name => name != "current_schema",
    };
    if is_keyed { function.value(&arguments).ok() } else { None }
}

/// The settings that a plan reads by constant names, in lower case.
#[must_use]
pub fn settings_read(plan: &LogicalPlan) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    // The visitor raises no error.
    let _ = plan.apply_plans(|node| {
        node.apply_expressions(|root| {
            root.apply(|part| {
                names.extend(setting_of(part));
                Ok(TreeNodeRecursion::Continue)
            })
        })
    });
    names
}

struct SessionFunction {
    name: &'static str,
    signature: Signature,
    values: Arc<SessionValues>,
}

impl SessionFunction {
    fn value(&self, arguments: &[&ScalarValue]) -> Result<ScalarValue> {
        Ok(ScalarValue::Utf8(match self.name {
            "current_catalog" | "current_database" => Some(CATALOG.to_owned()),
            "current_schema" => self.values.schema.clone(),
            SETTING => {
                let missing_ok = matches!(arguments.get(1), Some(ScalarValue::Boolean(Some(true))));
                let name = arguments.first().and_then(|name| name.try_as_str().flatten());
                let value = name.map(|name| (self.values.setting)(name)).transpose();
                if missing_ok { value.unwrap_or_default() } else { value? }
            }
            "session_user" => {
                (self.values.setting)("session_authorization").ok().or_else(|| Some(self.values.user.clone()))
            }
            _ => Some(self.values.user.clone()),
        }))
    }
}

fn not_constant() -> Error {
    Error::unsupported(format!("the arguments of {SETTING} must be constants"))
}

impl ScalarUDFImpl for SessionFunction {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(DataType::Utf8)
    }

    fn simplify(&self, arguments: Vec<Expr>, _: &SimplifyContext) -> DfResult<ExprSimplifyResult> {
        // Executors do not know these functions.
        if arguments.iter().any(|argument| argument.any_column_refs() || argument.is_volatile()) {
            return Err(not_constant().into());
        }
        let literals: Option<Vec<&ScalarValue>> = arguments.iter().map(Expr::as_literal).collect();
        Ok(match literals.map(|literals| self.value(&literals)).transpose()? {
            Some(value) => ExprSimplifyResult::Simplified(lit(value)),
            None => ExprSimplifyResult::Original(arguments),
        })
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let mut scalars = Vec::new();
        for argument in &call.args {
            let ColumnarValue::Scalar(value) = argument else { return Err(not_constant().into()) };
            scalars.push(value);
        }
        Ok(ColumnarValue::Scalar(self.value(&scalars)?))
    }
}

impl fmt::Debug for SessionFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl PartialEq for SessionFunction {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && Arc::ptr_eq(&self.values, &other.values)
    }
}

impl Eq for SessionFunction {}

impl Hash for SessionFunction {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}
