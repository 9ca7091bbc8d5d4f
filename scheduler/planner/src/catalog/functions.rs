//! Functions in the language SQL: which one a call means, and its body for the binder.
//!
//! A statement finds them on its search path. A view or function has bound its calls when it was created.
use std::{fmt, ops::ControlFlow, sync::Arc};

use ancho_control::state::{
    ClusterState,
    functions::{Bindings, Function, FunctionType, Volatility, bad_function, bound_function, call_key},
};
use ancho_core::{
    dialect::{SqlDialect, quoted},
    error::{Error, Result},
    walk::Walk,
};
use ancho_semantics::functions::quoting::quote_ident;
use ancho_sql::{
    on_demand::has_scalar_function,
    parse::{parse_unlocated, parse_with},
    passes::{self, FoundFunction, SqlFunction, reference_of},
};
use datafusion::{
    common::TableReference,
    error::DataFusionError,
    execution::SessionState,
    logical_expr::sqlparser::ast::{
        DataType, Expr, FunctionArguments, ObjectName, ObjectNamePart, Query, SelectItem, SetExpr, Spanned,
        Statement as Sql, TableFactor, Value, Visitor, VisitorMut,
    },
    sql::parser::{DFParser, Statement},
};

use super::{CATALOG, DEFAULT_SCHEMA, postgres, scope::Scope};
use crate::distribute::topology::Topology;

/// A name as it is written, with the schemas in which it is looked up.
#[derive(Debug, Clone)]
pub struct FunctionName {
    written: TableReference,
    schemas: Vec<String>,
}

impl fmt::Display for FunctionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.written)
    }
}

impl FunctionName {
    /// # Errors
    /// It has too many parts.
    pub fn of(name: &ObjectName, scope: &Scope) -> Result<Self> {
        let wrong = || Error::invalid(format!("{name} is not the name of a function"));
        Ok(Self::new(reference_of(name).ok_or_else(wrong)?, scope))
    }

    fn new(written: TableReference, scope: &Scope) -> Self {
        let schemas = match written.schema() {
            _ if written.catalog().is_some_and(|catalog| catalog != CATALOG) => Vec::new(),
            Some(schema) => vec![schema.to_owned()],
            None => scope.path().map(str::to_owned).collect(),
        };
        Self { written, schemas }
    }

    /// The functions that it may mean: for each number of parameters, or for `arity`, the first on the path.
    #[must_use]
    pub fn find<'a>(&self, state: &'a ClusterState, arity: Option<usize>) -> Vec<&'a Arc<Function>> {
        let mut found: Vec<&Arc<Function>> = Vec::new();
        for schema in &self.schemas {
            for function in state.functions() {
                let own = function.parameters.len();
                if function.name.table == self.written.table()
                    && function.name.schema == *schema
                    && arity.is_none_or(|arity| arity == own)
                    && found.iter().all(|earlier| earlier.parameters.len() != own)
                {
                    found.push(function);
                }
            }
        }
        found
    }
}

/// Where a session looks for functions instead of its search path, as an extension of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lookup {
    /// For a view, whose calls of other schemas are qualified.
    Public,
    /// For a stored expression, whose meaning must never change.
    Nowhere,
}

impl Lookup {
    /// The session with it. `None` if there is no function.
    #[must_use]
    pub fn apply(self, session: &SessionState) -> Option<Box<SessionState>> {
        state_with_functions(session).map(|_| {
            let mut session = Box::new(session.clone());
            session.config_mut().set_extension(Arc::new(self));
            session
        })
    }
}

fn state_with_functions(session: &SessionState) -> Option<Arc<ClusterState>> {
    let topology = session.config().get_extension::<Topology>()?;
    (!topology.state.functions().is_empty()).then(|| Arc::clone(&topology.state))
}

fn find(session: &SessionState, name: TableReference, arity: usize) -> Option<Arc<Function>> {
    let (state, config) = (state_with_functions(session)?, session.config());
    let scope: Arc<Scope> = match config.get_extension::<Lookup>().as_deref() {
        Some(Lookup::Nowhere) => return None,
        Some(Lookup::Public) => Arc::default(),
        None => config.get_extension::<Scope>().unwrap_or_default(),
    };
    FunctionName::new(name, &scope).find(&state, Some(arity)).pop().cloned()
}

/// The function that a call in this session means, for the binder.
pub(super) fn resolve(session: &SessionState, name: &TableReference, arity: usize) -> FoundFunction {
    let Some(function) = find(session, name.clone(), arity) else { return Ok(None) };
    Ok(Some(Arc::new(parsed(&function, false).map_err(|error| error.context(&format!("function {}", function.name)))?)))
}

/// Gives an error in the body of a new function its position in [`Function::sql`].
#[must_use]
pub fn locate(session: &SessionState, function: &Function, error: Error) -> Error {
    match parsed(function, true) {
        Ok(written) => passes::locate_in_body(session, error, &function.name.table, &written),
        Err(_) => error,
    }
}

/// A plan that computes the result of a function, for arguments that are NULL.
///
/// # Errors
/// Its body is wrong.
pub fn bound(session: &SessionState, function: &Function) -> Result<datafusion::logical_expr::LogicalPlan> {
    passes::bind_body(session, &function.name.table, &parsed(function, false)?)
}

fn parsed(function: &Function, is_located: bool) -> Result<SqlFunction> {
    let dialect = SqlDialect::of_stored(&function.sql).0;
    let data_type = |sql: &str| -> Result<DataType> {
        dialect.parse(|| {
            parse_unlocated(sql, |parser| Ok(parser.parser.parse_data_type().map_err(DataFusionError::from)?))
        })
    };
    let mut parameters = Vec::new();
    for parameter in &function.parameters {
        parameters.push((parameter.name.clone().unwrap_or_default(), data_type(&parameter.data_type.sql)?));
    }
    let (mut body, returns) = (body(&function.sql, is_located)?, data_type(&function.returns.sql)?);
    qualify(&mut body, &function.bindings, true);
    Ok(SqlFunction { parameters, returns, is_strict: function.is_strict, dialect, body })
}

/// The expression of [`Function::sql`]. If it `is_located`, it and its errors have positions in that text.
///
/// # Errors
/// It is anything else, or the expression reads more than its arguments.
pub fn body(sql: &str, is_located: bool) -> Result<Expr> {
    let body = SqlDialect::of_stored(sql).0.parse(|| only_value(sql, is_located))?;
    body.walk(&mut Refusals).break_value().map_or(Ok(body), Err)
}

fn only_value(sql: &str, is_located: bool) -> Result<Expr> {
    let other = || Error::unsupported("a function's body other than SELECT with one expression is not supported");
    let read = |parser: &mut DFParser<'_>| parser.parse_statements().map_err(Error::from);
    let mut statements = if is_located { parse_with(sql, read)? } else { parse_unlocated(sql, read)? };
    let (Some(Statement::Statement(mut sql)), None) = (statements.pop_front(), statements.pop_front()) else {
        return Err(other());
    };
    passes::run_on_statement(&mut sql)?;
    let Sql::Query(query) = sql.as_mut() else { return Err(other()) };
    let SetExpr::Select(select) = query.body.as_mut() else { return Err(other()) };
    let items = std::mem::replace(&mut select.projection, vec![SelectItem::UnnamedExpr(Expr::value(Value::Null))]);
    // Any clause would show in the text.
    if query.to_string() != "SELECT NULL" {
        return Err(other());
    }
    match <[SelectItem; 1]>::try_from(items) {
        Ok([SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }]) => Ok(expr),
        _ => Err(bad_function("a function's body must select exactly one value")),
    }
}

/// Finds what would read tables or the catalog with the caller's privileges, or change the caller's session.
struct Refusals;

fn refused(what: &str, part: &impl Spanned) -> ControlFlow<Error> {
    ControlFlow::Break(Error::unsupported(format!("{what} is not supported in a function's body")).at(part.span()))
}

impl Visitor for Refusals {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Error> {
        refused("a subquery", query)
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Error> {
        if let Expr::Function(call) = expr
            && let Some(TableReference::Bare { table: name }) = reference_of(&call.name)
            && (&*name == "set_config" || postgres::has_function(&name))
        {
            return refused(&format!("function {name}"), &call.name);
        }
        ControlFlow::Continue(())
    }
}

/// Visits the name and the number of arguments of each call.
struct Calls<'a>(&'a mut dyn FnMut(&mut ObjectName, usize));

impl VisitorMut for Calls<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        match factor {
            TableFactor::Table { name, args: Some(list), .. } => (self.0)(name, list.args.len()),
            TableFactor::Function { name, args, .. } => (self.0)(name, args.len()),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Function(call) = expr
            && let FunctionArguments::List(list) = &call.args
        {
            (self.0)(&mut call.name, list.args.len());
        }
        ControlFlow::Continue(())
    }
}

/// The bindings of the calls and types in the query of a new view, or in the body of a new function.
pub fn bind_calls(node: &mut impl Walk, state: &ClusterState, scope: &Scope) -> Bindings {
    let mut bindings = Bindings::new();
    let _ = node.walk_mut(&mut Calls(&mut |name, arity| {
        if let Ok(name) = FunctionName::of(name, scope)
            && let Some(function) = name.find(state, Some(arity)).pop()
        {
            bindings.insert(call_key(name.written.schema(), name.written.table(), arity), function.name.schema.clone());
        }
    }));
    super::object_ids::bind_types(node, state, scope, &mut bindings);
    bindings
}

/// Gives calls the schemas that they are bound to.
pub(super) fn qualify(node: &mut impl Walk, bindings: &Bindings, also_public: bool) {
    super::object_ids::qualify_types(node, bindings);
    if !has_calls(bindings) {
        return;
    }
    let _ = node.walk_mut(&mut Calls(&mut |name, arity| {
        if let Some(TableReference::Bare { table: own }) = reference_of(name)
            && let Some(schema) = bindings.get(&call_key(None, &own, arity))
            && (also_public || schema != DEFAULT_SCHEMA)
        {
            name.0.insert(0, ObjectNamePart::Identifier(quoted(schema)));
        }
    }));
}

pub(super) fn has_calls(bindings: &Bindings) -> bool {
    bindings.iter().any(|(key, schema)| bound_function(key, schema).is_some())
}

/// The function of each call that means one in this session.
pub fn called(session: &SessionState, node: &mut impl Walk) -> Vec<Arc<Function>> {
    let mut all = Vec::new();
    if state_with_functions(session).is_some() {
        let _ = node.walk_mut(&mut Calls(&mut |name, arity| {
            all.extend(reference_of(name).and_then(|name| find(session, name, arity)));
        }));
    }
    all
}

/// Whether a function of the session or of the catalog has this name, or Ancho may write it into a statement.
#[must_use]
pub fn is_built_in(session: &SessionState, name: &str) -> bool {
    has_scalar_function(session, name)
        || session.aggregate_functions().contains_key(name)
        || session.window_functions().contains_key(name)
        || session.higher_order_functions().contains_key(name)
        || session.table_functions().contains_key(name)
        || postgres::has_function(name)
        || name == SqlDialect::FUNCTION
        || name.trim_start_matches('_').starts_with("ancho_")
}

/// The parameters as they are declared, with the text that `type_of` gives the type of each.
pub(super) fn parameter_list(function: &Function, type_of: &dyn Fn(&FunctionType) -> String) -> String {
    let each = function.parameters.iter().map(|parameter| match &parameter.name {
        Some(name) => format!("{} {}", quote_ident(name), type_of(&parameter.data_type)),
        None => type_of(&parameter.data_type),
    });
    each.collect::<Vec<_>>().join(", ")
}

/// The statement that creates a function. `body` is its SQL, with or without the mark of its dialect.
#[must_use]
pub fn definition(function: &Function, body: &str) -> String {
    let mut tag = "$function".to_owned();
    while body.contains(&tag) {
        tag.push('x');
    }
    let volatility = match function.volatility {
        Volatility::Immutable => " IMMUTABLE",
        Volatility::Stable => " STABLE",
        Volatility::Volatile => "",
    };
    let options = format!("{volatility}{}", if function.is_strict { " STRICT" } else { "" });
    format!(
        "CREATE OR REPLACE FUNCTION {}.{}({})\n RETURNS {}\n LANGUAGE sql\n{options}{}AS {tag}${body}{tag}$\n",
        quote_ident(&function.name.schema),
        quote_ident(&function.name.table),
        parameter_list(function, &|data_type| data_type.sql.clone()),
        function.returns.sql,
        if options.is_empty() { "" } else { "\n" },
    )
}
