//! The way from a syntax tree to a logical plan: passes over the statement, the binder, and passes over the plan.
//!
//! `ast::file_calls` runs before the binder, since opening files waits.
//! `logical::parameters::bind` runs only once parameters have values, and `logical::result_types` only for writes.
use ancho_core::{
    dialect::SqlDialect,
    error::{Error, Result},
    walk::Shared,
};
use ancho_semantics::{
    dialect::time::widening::widen,
    exact::unify_numbers,
    workarounds::{subquery_order, volatile_ctes},
};
use datafusion::{
    execution::SessionState,
    logical_expr::{
        Expr, LogicalPlan,
        sqlparser::ast::{Query, SetExpr, Statement as Sql},
    },
    sql::parser::Statement,
};
use futures::FutureExt;

pub use crate::bind::{
    Catalog, FoundFunction, Protected, RowRule, Rules, Sought, SqlFunction, bare_unit, bind_body, check_decimals,
    has_parameter_in_values, is_barrier, lambda_of, locate_in_body, locate_in_row, unchecked, with_parameter_types,
};
pub use crate::syntax::{in_dialect, reference_of};
use crate::{
    ast::{catalog_forms, clauses},
    bind,
    decorrelate::{
        self, dependent_join, exists_in, grouped_subqueries, on_subqueries, quantifiers, single_row, sort_subqueries,
        values,
    },
    dialect::spellings,
    limits,
    logical::{asof_join, equal_sets, intervals, parameters, set_ops, unsupported},
    parse::{parse_query, precedence},
};

/// The only pass that a plan does not need, and that `disable_rules` takes.
pub const SIMPLIFY_QUANTIFIERS: &str = "ancho_simplify_quantifiers";

type OfStatement = fn(&mut Sql) -> Result<()>;
type OfPlan = fn(LogicalPlan) -> Result<LogicalPlan>;

/// The passes over a statement that was just parsed, in order.
pub(crate) const OF_STATEMENT: &[(&str, OfStatement)] = &[
    // First: the others recurse over the tree.
    ("limit_statement", limits::admit),
    ("dialect_spellings", |sql| done(|| spellings::rewrite(sql))),
    ("precedence", |sql| done(|| precedence::restore(&mut Shared(sql)))),
    ("catalog_forms", |sql| done(|| catalog_forms::rewrite(sql))),
    ("statement_clauses", clauses::resolve),
    ("volatile_ctes", |sql| volatile_ctes::check(sql)),
];

/// The passes over a logical plan whose parameters have no values yet, in order.
pub(crate) const OF_PLAN: &[(&str, OfPlan)] = &[
    ("limit_plan", limits::admit_plan),
    ("asof_joins", |plan| Ok(asof_join::resolve(plan)?)),
    ("equal_sets", |plan| Ok(equal_sets::normalize(plan)?)),
    ("subquery_order", |plan| Ok(subquery_order::drop_unobserved(plan)?)),
    ("time_parameters", |plan| Ok(parameters::points_in_time(plan)?)),
    (SIMPLIFY_QUANTIFIERS, |plan| Ok(quantifiers::simplify(plan)?)),
    ("widen_timestamps", |plan| Ok(widen(plan)?)),
    // Before decorrelation, which relies on types.
    ("unify_numbers", |plan| Ok(unify_numbers(plan)?)),
    ("prepare_dependent_joins", |plan| Ok(dependent_join::prepare(plan)?)),
    ("sort_subqueries", |plan| Ok(sort_subqueries::rewrite(plan)?)),
    ("set_ops", |plan| Ok(set_ops::number(plan)?)),
    ("intervals", |plan| Ok(intervals::measure(plan)?)),
    ("exists_in", |plan| Ok(exists_in::rewrite(plan)?)),
    ("correlated_limits", |plan| Ok(decorrelate::limits::rewrite(plan)?)),
    ("unsupported", |plan| unsupported::check(&plan).map(|()| plan)),
    ("on_subqueries", |plan| Ok(on_subqueries::rewrite(plan)?)),
    ("subquery_values", |plan| Ok(values::rewrite(plan)?)),
    ("single_row", |plan| Ok(single_row::rewrite(plan)?)),
    ("grouped_subqueries", |plan| Ok(grouped_subqueries::rewrite(plan)?)),
    // Last: it takes every correlated subquery that the others left.
    ("dependent_joins", |plan| Ok(dependent_join::rewrite(plan)?)),
];

pub(crate) fn done(infallible: impl FnOnce()) -> Result<()> {
    infallible();
    Ok(())
}

/// Runs the passes over a statement that was just parsed.
///
/// # Errors
/// It is beyond a limit, or has a clause that is not supported.
pub fn run_on_statement(sql: &mut Sql) -> Result<()> {
    OF_STATEMENT.iter().try_for_each(|(_, run)| run(sql))
}

/// A query as the statement that [`plan`] takes.
///
/// # Errors
/// It has a clause that is not supported.
pub fn of_query(mut query: Box<Query>) -> Result<Statement> {
    clauses::resolve(&mut query)?;
    Ok(Statement::Statement(Box::new(Sql::Query(query))))
}

/// In a session whose statements are pieces of the client's text, so that their positions would mislead.
#[derive(Debug)]
pub struct Unlocated;

/// Binds a statement.
///
/// # Errors
/// The statement is wrong.
pub async fn plan(session: &SessionState, statement: Statement) -> Result<LogicalPlan> {
    plan_for(session, statement, false).await
}

/// The same. Only a result that `is_for_client` has the text of PostgreSQL's rows in place of structs.
///
/// # Errors
/// As [`plan`].
pub async fn plan_for(session: &SessionState, statement: Statement, is_for_client: bool) -> Result<LogicalPlan> {
    // Its type is erased, since callers nest futures up to the compiler's limit.
    let planned = bind::plan(session, statement, is_for_client).boxed().await;
    planned.map_err(|located| match session.config().get_extension::<Unlocated>() {
        Some(_) => located.error,
        None => located.with_position(),
    })
}

/// Binds the text of a condition as the `WHERE` of a query over `rows`. It may have any type.
///
/// # Errors
/// It is wrong.
pub fn condition(session: &SessionState, dialect: SqlDialect, sql: &str, rows: &LogicalPlan) -> Result<Expr> {
    let mut query = parse_query(&format!("SELECT 1 WHERE {sql}")).map_err(|error| Error::invalid(error.message))?;
    clauses::resolve(&mut query)?;
    let written = if let SetExpr::Select(select) = query.body.as_ref() { select.selection.as_ref() } else { None };
    let written = written.ok_or_else(|| Error::invalid(format!("`{sql}` is not a condition on rows")))?;
    Ok(bind::condition(session, dialect, written, rows)?)
}

/// Runs the passes over a logical plan.
///
/// # Errors
/// It is beyond a limit, or has a form that is not supported.
pub fn run_on_plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    run_enabled_on_plan(plan, &|_| true)
}

/// Runs the passes over a logical plan, an optional one only if it `is_enabled`.
///
/// # Errors
/// As [`run_on_plan`].
pub fn run_enabled_on_plan(plan: LogicalPlan, is_enabled: &dyn Fn(&str) -> bool) -> Result<LogicalPlan> {
    let mut enabled = OF_PLAN.iter().filter(|(name, _)| *name != SIMPLIFY_QUANTIFIERS || is_enabled(name));
    enabled.try_fold(plan, |plan, (_, run)| run(plan))
}
