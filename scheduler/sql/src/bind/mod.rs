//! The binder: one pass from a syntax tree to a logical plan, which resolves names and types. Only tests use it so far.
//!
//! * `scope` says what a name means, `types` which SQL type a value has, and `error` where a statement is wrong.
//! * `statement`, `query`, `cte`, `set_ops` and `values` bind whole queries.
//! * `from`, `join`, `table_functions` and `pivot` bind `FROM`.
//! * `select` orders the steps of a `SELECT`: `items`, `group`, `window`, `unnest` and `order`.
//! * `expr` binds expressions, with `literals`, `operators`, `casts`, `subqueries`, `calls`, `aggregates`, `lambdas` and `forms`.
//!
//! Each node gets the typed rules of its [dialect](crate::dialect). A form that is short for another one is expanded where
//! it is met; the statement's tree never changes. Plan columns keep their written names, unless two would clash.
mod aggregates;
mod calls;
mod casts;
mod cte;
mod error;
mod expr;
mod forms;
mod from;
mod group;
mod items;
mod join;
mod lambdas;
mod literals;
mod operators;
mod order;
mod pivot;
mod query;
mod scope;
mod select;
mod set_ops;
mod statement;
mod subqueries;
mod table_functions;
#[cfg(test)]
mod tests;
mod types;
mod unnest;
mod values;
mod window;

use std::{collections::HashMap, sync::Arc};

use ancho_core::dialect::SqlDialect;
use arrow::datatypes::FieldRef;
use datafusion::{
    common::{ResolvedTableReference, TableReference},
    datasource::provider_as_source,
    execution::SessionState,
    logical_expr::{LogicalPlan, TableSource, sqlparser::ast},
    sql::parser::Statement,
};

pub(crate) use self::error::BindError;
use self::{error::Result, expr::Budget, items::Naming, literals::Numbers, scope::Relation, types::SqlType};
use crate::ast::clauses;

/// What the binder asks of the catalog besides the session's tables and functions.
pub(crate) trait Catalog: Sync {
    /// The columns in which no two rows of the table are the same.
    fn primary_key(&self, table: &TableReference) -> Option<Vec<String>>;

    /// The function in the language SQL that has this name and so many parameters.
    fn function(&self, name: &str, arguments: usize) -> Option<Arc<SqlFunction>>;
}

/// A function whose body is an expression.
#[derive(Debug)]
pub(crate) struct SqlFunction {
    /// The body refers to one by its name or as `$1`, `$2`, ….
    pub(crate) parameters: Vec<(String, ast::DataType)>,
    pub(crate) returns: ast::DataType,
    /// The result is NULL if an argument is.
    pub(crate) is_strict: bool,
    pub(crate) dialect: SqlDialect,
    pub(crate) body: ast::Expr,
}

/// The logical plan of a statement, before its parameters have values. Only looking up its tables may wait.
///
/// # Errors
/// The statement is wrong, or beyond a limit.
pub(crate) async fn plan(
    session: &SessionState,
    mut statement: Statement,
    catalog: &dyn Catalog,
) -> Result<LogicalPlan> {
    if let Statement::Statement(sql) = &mut statement {
        // SQL that Ancho writes itself has not been checked yet.
        clauses::resolve(sql)?;
    }
    let mut binder = Binder::new(session, catalog);
    for name in session.resolve_table_references(&statement)? {
        let name = binder.resolved(name);
        if !binder.tables.contains_key(&name)
            && let Ok(schema) = session.schema_for_ref(name.clone())
            && let Some(table) = schema.table(&name.table).await?
        {
            binder.tables.insert(name, provider_as_source(table));
        }
    }
    binder.statement(statement).await
}

/// The state of binding one statement.
struct Binder<'a> {
    session: &'a SessionState,
    catalog: &'a dyn Catalog,
    tables: HashMap<ResolvedTableReference, Arc<dyn TableSource>>,
    /// That of the session, or of the innermost `in_dialect` or SQL function.
    dialect: SqlDialect,
    /// The `WITH` queries in scope, innermost last.
    ctes: Vec<(String, Relation)>,
    /// The types that an `INSERT` gives its parameters.
    parameters: HashMap<String, FieldRef>,
    has_parameters: bool,
    /// Whether any value so far has a type that DataFusion takes for a plain string.
    has_text_types: bool,
    /// The type of each scalar subquery that has such a type.
    subquery_types: Vec<(Arc<LogicalPlan>, SqlType)>,
    /// The calls without an alias in the `FROM` that is being bound.
    calls_in_from: Vec<String>,
    numbers: Numbers,
    naming: Naming,
    budget: Budget,
    /// The forms whose expansions are being bound, outermost first.
    expanding: Vec<ast::Expr>,
    /// How many lambdas and SQL functions are being bound.
    lambdas_deep: usize,
    calls_deep: usize,
    /// Whether the type of each node is checked, to locate an error.
    is_locating: bool,
    /// How many queries with `GROUP BY` there have been.
    groupings: usize,
    /// Numbers the columns that the statement does not name.
    hidden_names: usize,
}

impl<'a> Binder<'a> {
    fn new(session: &'a SessionState, catalog: &'a dyn Catalog) -> Self {
        Self {
            session,
            catalog,
            tables: HashMap::new(),
            dialect: SqlDialect::of(session.config()),
            ctes: Vec::new(),
            parameters: HashMap::new(),
            has_parameters: false,
            has_text_types: false,
            subquery_types: Vec::new(),
            calls_in_from: Vec::new(),
            numbers: Numbers::Exact,
            naming: Naming::default(),
            budget: Budget::default(),
            expanding: Vec::new(),
            lambdas_deep: 0,
            calls_deep: 0,
            is_locating: false,
            groupings: 0,
            hidden_names: 0,
        }
    }

    fn is_postgresql(&self) -> bool {
        self.dialect.is_postgresql()
    }

    fn resolved(&self, table: TableReference) -> ResolvedTableReference {
        let defaults = &self.session.config_options().catalog;
        table.resolve(&defaults.default_catalog, &defaults.default_schema)
    }

    /// A name that no other column of the plan has.
    fn hidden_name(&mut self, purpose: &str) -> String {
        self.hidden_names += 1;
        format!("{}_{purpose}_{}", scope::HIDDEN, self.hidden_names)
    }
}
