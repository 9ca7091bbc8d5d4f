//! The binder: one pass from a syntax tree to a logical plan, which resolves names and types.
//!
//! * `scope` says what a name means, `types`, `enums`, `lists`, `uuid_lists`, `padding` and `registered` which SQL type a value has,
//!   and `error` and `sought` where a statement is wrong.
//! * `statement`, `query`, `cte`, `search`, `set_ops` and `values` bind whole queries.
//! * `from`, `join`, `table_functions` and `pivot` bind `FROM`, and `protected` applies row policies and column grants.
//! * `select` orders the steps of a `SELECT`: `items`, `group`, `window`, `unnest` and `order`.
//! * `expr` binds expressions, with `literals`, `parameters`, `operators`, `casts`, `subqueries`, `calls`, `aggregates`, `lambdas`, `nesting`, `rows`, `zones` and `forms`.
//!
//! Each node gets the typed rules of its [dialect](crate::dialect). A form that is short for another one is expanded where
//! it is met; the statement's tree never changes. Plan columns keep their written names, unless two would clash.
mod aggregates;
mod calls;
mod casts;
mod cte;
mod enums;
mod error;
mod expr;
mod forms;
mod from;
mod group;
mod items;
mod join;
mod lambdas;
mod lists;
mod literals;
pub(crate) mod nesting;
mod operators;
mod order;
mod padding;
mod parameters;
mod pivot;
mod protected;
mod query;
mod registered;
mod rows;
mod scope;
mod search;
mod select;
mod set_ops;
mod sought;
mod statement;
mod subqueries;
mod table_functions;
mod time_checks;
mod types;
mod unnest;
mod uuid_lists;
mod values;
mod window;
mod zones;

use std::{
    collections::{HashMap, HashSet, hash_map::Entry},
    sync::Arc,
};

use ancho_core::{dialect::SqlDialect, error::Error};
use arrow::datatypes::FieldRef;
use datafusion::{
    common::{ResolvedTableReference, ScalarValue, TableReference},
    datasource::provider_as_source,
    execution::SessionState,
    logical_expr::{Expr, LogicalPlan, TableSource, sqlparser::ast},
    sql::parser::Statement,
};

pub(crate) use self::error::BindError;
pub use self::{
    casts::check_decimals,
    forms::bare_unit,
    lambdas::lambda_of,
    parameters::{has_parameter_in_values, with_parameter_types},
    protected::{Protected, RowRule, Rules, is_barrier, unchecked},
    sought::{Sought, bind_body, locate_in_body, locate_in_row},
};
use self::{
    error::Result,
    expr::Budget,
    items::Naming,
    literals::Numbers,
    nesting::Nesting,
    parameters::GivenTypes,
    scope::{Relation, Scope},
    statement::Insertion,
    types::SqlType,
};

/// What the binder asks of the catalog besides the session's tables and functions. A session has one as the extension
/// `Box<dyn Catalog>`, or else has no keys and no SQL functions.
pub trait Catalog: Send + Sync {
    /// The columns in which no two rows of the table are the same.
    fn primary_key(&self, session: &SessionState, table: &TableReference) -> Option<Vec<String>>;

    /// The function in the language SQL that has this name and so many parameters.
    fn function(&self, session: &SessionState, name: &TableReference, arguments: usize) -> FoundFunction;

    /// The tables and views that the policies of the statement's tables may read.
    fn read_by_policies(&self, _: &SessionState, _: &mut Statement) -> Vec<TableReference> {
        Vec::new()
    }

    /// The rules for a table with these columns under `FOR UPDATE`, if they differ.
    fn rules_when_locked(
        &self,
        _: &SessionState,
        _: &TableReference,
        _: &arrow::datatypes::Schema,
    ) -> Option<std::result::Result<Rules, Error>> {
        None
    }

    /// Notes that the rules of a protected table were applied.
    fn admit(&self, _: &SessionState, _: &TableReference) {}

    /// The value of a call such as `current_user`, if it is a part of the key of cached plans.
    fn constant(&self, _: &SessionState, _: &Expr) -> Option<ScalarValue> {
        None
    }

    /// Whether a plan scans a table with a column that declares an order other than that of bytes.
    fn has_collations(&self, _: &SessionState, _: &LogicalPlan) -> bool {
        false
    }

    /// The enum type that a name means.
    fn enum_type(&self, _: &SessionState, _: &TableReference) -> Option<ancho_semantics::functions::enums::Labels> {
        None
    }
}

/// An error if its stored definition cannot be parsed.
pub type FoundFunction = std::result::Result<Option<Arc<SqlFunction>>, Error>;

/// A function whose body is an expression.
#[derive(Debug)]
pub struct SqlFunction {
    /// The body refers to one by its name or as `$1`, `$2`, ….
    pub parameters: Vec<(String, ast::DataType)>,
    /// The type that the body is cast to.
    pub returns: ast::DataType,
    /// The result is NULL if an argument is.
    pub is_strict: bool,
    /// That of the body.
    pub dialect: SqlDialect,
    /// The result.
    pub body: ast::Expr,
}

/// The logical plan of a statement, before its parameters have values. Only looking up its tables may wait.
///
/// # Errors
/// The statement is wrong, or beyond a limit.
pub(crate) async fn plan(session: &SessionState, mut statement: Statement, is_for_client: bool) -> Result<LogicalPlan> {
    let mut binder = Binder::new(session);
    for name in session.resolve_table_references(&statement)? {
        let name = binder.resolved(name);
        if !binder.tables.contains_key(&name)
            && let Ok(schema) = session.schema_for_ref(name.clone())
            && let Some(table) = schema.table(&name.table).await?
        {
            binder.tables.insert(name, provider_as_source(table));
        }
    }
    let of_policies = binder.catalog.as_ref().map(|catalog| catalog.read_by_policies(session, &mut statement));
    for name in of_policies.unwrap_or_default() {
        let name = binder.resolved(name);
        let Ok(schema) = session.schema_for_ref(name.clone()) else { continue };
        let found = schema.table(&name.table).await;
        match found {
            Ok(table) => binder.tables.extend(table.map(|table| (name, provider_as_source(table)))),
            // The policy that reads it may be for another command.
            Err(error) => drop(binder.refused.insert(name, error.into())),
        }
    }
    crate::ast::row_locks::mark(&mut statement);
    let mut plan = binder.statement(statement, is_for_client).await?;
    if binder.dialect.is_former() {
        let views = binder.tables.values().filter_map(|table| Some(table.get_logical_plan()?.into_owned()));
        plan = crate::logical::intervals::former::in_keys(plan, &Vec::from_iter(views))?;
    }
    binder.check_denied(&plan).map(|()| plan)
}

/// A condition on the rows of a plan, which reads no table.
///
/// # Errors
/// It is wrong, or beyond a limit.
pub(crate) fn condition(
    session: &SessionState,
    dialect: SqlDialect,
    written: &ast::Expr,
    rows: &LogicalPlan,
) -> Result<Expr> {
    let rows = Relation::new(rows.clone());
    let has_text_types = rows.columns.iter().any(|own| own.sql_type != SqlType::Arrow);
    // What is stored by such a condition must not depend on a function that can be replaced.
    let mut binder = Binder { catalog: None, dialect, has_text_types, ..Binder::new(session) };
    binder.row_condition(written, &Scope::new(&rows.columns, rows.plan.schema(), None))
}

/// The state of binding one statement.
struct Binder<'a> {
    session: &'a SessionState,
    catalog: Option<Arc<Box<dyn Catalog>>>,
    tables: HashMap<ResolvedTableReference, Arc<dyn TableSource>>,
    /// The results of the table functions so far.
    called_tables: Vec<LogicalPlan>,
    /// The tables of policies that the user may not read.
    refused: HashMap<ResolvedTableReference, Error>,
    /// The columns that the user may not read, by their names in the plan.
    denied: HashMap<String, Error>,
    /// The tables whose policies are being bound, innermost last.
    in_policies_of: Vec<TableReference>,
    functions: HashMap<(TableReference, usize), Option<Arc<SqlFunction>>>,
    /// That of the session, or of the innermost `in_dialect` or SQL function.
    dialect: SqlDialect,
    /// The `WITH` queries in scope, innermost last.
    ctes: Vec<(String, Relation)>,
    /// The types that an `INSERT` gives its parameters.
    parameters: HashMap<String, FieldRef>,
    has_parameters: bool,
    given_types: Option<Arc<GivenTypes>>,
    /// Inside a `VALUES` that no table gives its types.
    is_in_values: bool,
    /// Whether the form around the current expression computes with its value.
    is_operand: bool,
    insertion: Insertion,
    /// Whether any value so far has a type that DataFusion takes for a plain string.
    has_text_types: bool,
    /// Whether a `CASE` or a set operation so far has both integers and fractions, so that its type is not final.
    has_mixed_numbers: bool,
    /// The type of each scalar subquery that has such a type.
    subquery_types: Vec<(Arc<LogicalPlan>, SqlType)>,
    /// The calls without an alias in the `FROM` that is being bound.
    calls_in_from: Vec<String>,
    /// The names by which the query of that `FROM` may mean the rows of its tables.
    whole_rows: HashSet<String>,
    /// Whether that query has a subquery, whose columns may be joined to those of the `FROM`.
    has_subqueries: bool,
    /// The names of the fields of each kind of row that the statement makes.
    row_types: HashSet<Vec<String>>,
    numbers: Numbers,
    naming: Naming,
    nesting: Nesting,
    budget: Budget,
    /// The forms whose expansions are being bound, outermost first.
    expanding: Vec<ast::Expr>,
    /// How many lambdas and SQL functions are being bound.
    lambdas_deep: usize,
    calls_deep: usize,
    /// Whether the type of each node is checked, to locate an error.
    is_locating: bool,
    sought: Option<Arc<Sought>>,
    /// How many parts have been tried for that error.
    trials: usize,
    /// How many queries with `GROUP BY` there have been.
    groupings: usize,
    /// Numbers the columns that the statement does not name.
    hidden_names: usize,
}

impl<'a> Binder<'a> {
    fn new(session: &'a SessionState) -> Self {
        Self {
            session,
            catalog: session.config().get_extension(),
            tables: HashMap::new(),
            called_tables: Vec::new(),
            refused: HashMap::new(),
            denied: HashMap::new(),
            in_policies_of: Vec::new(),
            functions: HashMap::new(),
            dialect: SqlDialect::of(session.config()),
            ctes: Vec::new(),
            parameters: HashMap::new(),
            has_parameters: false,
            given_types: session.config().get_extension(),
            is_in_values: false,
            is_operand: false,
            insertion: Insertion::default(),
            has_text_types: false,
            has_mixed_numbers: false,
            subquery_types: Vec::new(),
            calls_in_from: Vec::new(),
            whole_rows: HashSet::new(),
            has_subqueries: false,
            row_types: HashSet::new(),
            numbers: Numbers::Exact,
            naming: Naming::default(),
            nesting: Nesting::default(),
            budget: Budget::default(),
            expanding: Vec::new(),
            lambdas_deep: 0,
            calls_deep: 0,
            is_locating: false,
            sought: session.config().get_extension(),
            trials: 0,
            groupings: 0,
            hidden_names: 0,
        }
    }

    fn is_postgresql(&self) -> bool {
        self.dialect.is_postgresql()
    }

    fn defined_function(&mut self, name: &TableReference, arguments: usize) -> FoundFunction {
        let Some(catalog) = &self.catalog else { return Ok(None) };
        Ok(match self.functions.entry((name.clone(), arguments)) {
            Entry::Occupied(known) => known.get().clone(),
            Entry::Vacant(new) => new.insert(catalog.function(self.session, name, arguments)?).clone(),
        })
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
