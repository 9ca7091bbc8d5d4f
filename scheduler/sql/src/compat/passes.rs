//! All passes in one list, with the rewrites of queries for DataFusion's planner. The binder needs none of those, and
//! accepts what they write.
use ancho_core::{error::Result, walk::Shared};
use ancho_semantics::{
    exact::literals::{mark_double_columns, mark_doubles},
    workarounds::{any_of_list, array_literal, group_by},
};
use datafusion::{
    execution::SessionState,
    logical_expr::{
        LogicalPlan,
        sqlparser::ast::{Query, Statement as Sql},
    },
};

use crate::{
    ast::{calls, case_in_values, casts, clauses, duplicate_columns, forms, join_using, row_values, short_clauses},
    passes::{OF_PLAN, OF_STATEMENT, done},
};

/// A rewrite or a check, by what it works on.
#[derive(Debug, Clone, Copy)]
pub enum Pass {
    /// A statement that was just parsed.
    Statement(fn(&mut Sql) -> Result<()>),
    /// A query whose columns keep their own types, since no table declares others.
    Result(fn(&mut Query)),
    /// The query of a statement, or the one that DML is turned into.
    Query(fn(&mut Box<Query>) -> Result<()>),
    /// A statement, with the tables and functions that it can refer to.
    Bound(fn(&mut Sql, &SessionState) -> Result<()>),
    /// A logical plan, before its parameters have values.
    Plan(fn(LogicalPlan) -> Result<LogicalPlan>),
}

const DUPLICATE_COLUMNS: &str = "duplicate_columns";

const REWRITES: &[(&str, Pass)] = &[
    ("double_columns", Pass::Result(mark_double_columns)),
    ("nesting", Pass::Query(|query| done(|| super::nesting::rewrite(query)))),
    ("query_clauses", Pass::Query(|query| clauses::resolve(query).and_then(|()| short_clauses::expand_all(query)))),
    ("forms", Pass::Query(|query| forms::simplify(&mut Shared(query)))),
    ("calls", Pass::Query(|query| calls::rewrite(&mut Shared(query)))),
    ("row_values", Pass::Query(|query| row_values::take_apart(&mut Shared(query)))),
    // Before casts are named: clients see the text that they wrote.
    (DUPLICATE_COLUMNS, Pass::Query(|query| done(|| duplicate_columns::mark_duplicates(query)))),
    ("name_casts", Pass::Query(|query| done(|| casts::name_casts(&mut Shared(query))))),
    ("double_literals", Pass::Query(|query| done(|| mark_doubles(&mut Shared(query))))),
    ("join_using", Pass::Bound(join_using::separate)),
    ("case_in_values", Pass::Bound(|sql, _| done(|| case_in_values::rewrite(sql)))),
    ("array_literals", Pass::Bound(|sql, _| done(|| array_literal::to_calls(sql)))),
    ("any_of_list", Pass::Bound(|sql, _| done(|| any_of_list::as_all(sql)))),
    ("group_all_rows", Pass::Bound(|sql, _| done(|| group_by::group_all_rows(sql)))),
    ("misplaced_aggregates", Pass::Plan(|plan| super::misplaced::check(&plan).map(|()| plan))),
];

const FIRST_OF_PLAN: usize = OF_STATEMENT.len() + REWRITES.len();

/// All passes, in order.
pub const PASSES: &[(&str, Pass)] = &{
    let mut all = [REWRITES[0]; FIRST_OF_PLAN + OF_PLAN.len()];
    let mut at = 0;
    while at < all.len() {
        all[at] = if at < OF_STATEMENT.len() {
            (OF_STATEMENT[at].0, Pass::Statement(OF_STATEMENT[at].1))
        } else if at < FIRST_OF_PLAN {
            REWRITES[at - OF_STATEMENT.len()]
        } else {
            (OF_PLAN[at - FIRST_OF_PLAN].0, Pass::Plan(OF_PLAN[at - FIRST_OF_PLAN].1))
        };
        at += 1;
    }
    all
};

/// Runs the passes over a query whose columns keep their own types.
pub fn run_on_result(query: &mut Query) {
    for (_, pass) in REWRITES {
        if let Pass::Result(run) = pass {
            run(query);
        }
    }
}

/// Runs the passes over a query.
///
/// # Errors
/// It has a form that is not supported.
pub fn run_on_query(query: &mut Box<Query>) -> Result<()> {
    REWRITES.iter().try_for_each(|(_, pass)| if let Pass::Query(run) = pass { run(query) } else { Ok(()) })
}

/// Runs the passes over the query of `CREATE TABLE … AS`, whose columns must have different names.
///
/// # Errors
/// As [`run_on_query`].
pub fn run_on_table_query(query: &mut Box<Query>) -> Result<()> {
    REWRITES.iter().try_for_each(|(name, pass)| match pass {
        Pass::Query(run) if *name != DUPLICATE_COLUMNS => run(query),
        _ => Ok(()),
    })
}
