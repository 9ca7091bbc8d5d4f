//! Clauses that the parser accepts and the binder does not read: each is refused, or gets a notice if it is harmless.
//!
//! `fields` lists what becomes of every clause. This pass also mends two misreadings of the parser: a file's name as that
//! of a table, and the call that `IGNORE NULLS` belongs to.
mod fields;
mod statements;
mod types;

use std::{collections::HashSet, mem, ops::ControlFlow, sync::LazyLock};

use ancho_core::{
    dialect::folded,
    error::{Condition, Error, Result},
    ignored::note,
    partition,
    walk::{Walk, walk_relations},
};
use ancho_semantics::functions::functions;
use datafusion::{
    execution::SessionStateDefaults,
    logical_expr::sqlparser::ast::{
        Cte, DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause,
        FunctionArguments, GroupByExpr, GroupByWithModifier, Join, JoinConstraint, JoinOperator, NullTreatment,
        ObjectName, PipeOperator, Query, Select, SelectItem, SetExpr, Spanned, Statement, TableAlias, TableFactor,
        TableWithJoins, TypedString, VisitorMut,
    },
};

pub use self::statements::resolve_drop;
use super::{file_calls, sampling, set_functions, short_clauses::other_order};
use crate::parse::query_forms::{BREADTH, CYCLE, DEPTH};

const OPTIMIZER_HINT: &str = "an optimizer hint inside a statement";

/// Refuses or notes such clauses. Doing so twice to a query changes nothing more.
///
/// # Errors
/// `Unsupported` names the clause; `Invalid` for a clause of aggregates on another function.
pub(crate) fn resolve(statement: &mut impl Walk) -> Result<()> {
    statement.walk_mut(&mut Resolve).break_value().map_or(Ok(()), Err)
}

/// Makes each inner join without a condition a cross join, as it was in the releases that could store one in a view.
pub fn restore_cross_joins(statement: &mut Statement) {
    let _: ControlFlow<()> = statement.walk_mut(&mut CrossJoins);
}

struct CrossJoins;

fn cross_unless_constrained(join: &mut Join) {
    if let JoinOperator::Join(JoinConstraint::None) | JoinOperator::Inner(JoinConstraint::None) = join.join_operator {
        join.join_operator = JoinOperator::CrossJoin(JoinConstraint::None);
    }
}

impl VisitorMut for CrossJoins {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        for step in &mut query.pipe_operators {
            if let PipeOperator::Join(join) = step {
                cross_unless_constrained(join);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        select.from.iter_mut().flat_map(|from| &mut from.joins).for_each(cross_unless_constrained);
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::NestedJoin { table_with_joins, .. } = table {
            table_with_joins.joins.iter_mut().for_each(cross_unless_constrained);
        }
        ControlFlow::Continue(())
    }
}

struct Resolve;

/// A result as the outcome of visiting `node`. Most clauses have no span, so an error is at the node's start.
fn flow(result: Result<()>, node: &impl Spanned) -> ControlFlow<Error> {
    result.map_or_else(|error| ControlFlow::Break(error.at(node.span())), ControlFlow::Continue)
}

impl VisitorMut for Resolve {
    type Break = Error;

    fn pre_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<Error> {
        flow(statements::of_statement(statement), statement)
    }

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        flow(of_query(query), query)
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        flow(of_select(select), select)
    }

    fn post_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<Error> {
        file_calls::call_for_file_name(table);
        flow(of_table(table).and_then(|()| sampling::percentage_of(table).map(drop)), table)
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        let result = match expr {
            Expr::Function(call) => of_call(call),
            Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. }) => {
                types::note_modifiers(data_type);
                Ok(())
            }
            Expr::Trim { trim_characters: Some(characters), .. } => {
                refuse(&[(characters.len() > 1, "TRIM with more than two arguments")])
            }
            _ => Ok(()),
        };
        flow(result, expr)
    }
}

/// Refuses the first clause that is present.
fn refuse(clauses: &[(bool, &str)]) -> Result<()> {
    match clauses.iter().find(|(present, _)| *present) {
        Some((_, clause)) => Err(Error::unsupported(format!("{clause} is not supported"))),
        None => Ok(()),
    }
}

/// Gives a notice for each clause that is present.
fn ignore(clauses: &[(bool, &str)]) {
    clauses.iter().filter(|(present, _)| *present).for_each(|(_, clause)| note(clause));
}

fn of_query(query: &Query) -> Result<()> {
    let is_ordered = |operator: &PipeOperator| {
        let PipeOperator::Aggregate { full_table_exprs, group_by_expr } = operator else { return false };
        full_table_exprs.iter().chain(group_by_expr).any(|e| e.order_by.asc.or(e.order_by.nulls_first).is_some())
    };
    refuse(&[
        (query.for_clause.is_some(), "FOR JSON, FOR XML or FOR BROWSE"),
        (
            query.settings.iter().flatten().any(|own| ![BREADTH, CYCLE, DEPTH].contains(&own.key.value.as_str())),
            "SETTINGS",
        ),
        (query.format_clause.is_some(), "FORMAT"),
        (query.fetch.as_ref().is_some_and(|fetch| fetch.percent), "FETCH with PERCENT"),
        (query.pipe_operators.iter().any(is_ordered), "ASC or DESC in |> AGGREGATE"),
    ])?;
    // A serializable transaction validates its reads instead of locking them. The scheduler refuses other levels.
    if query.locks.iter().any(|lock| lock.nonblock.is_some()) {
        return Err(Error::unsupported(
            "FOR UPDATE with SKIP LOCKED or NOWAIT is not supported: no row is ever locked",
        ));
    }
    let Some(with) = &query.with else { return Ok(()) };
    for cte in &with.cte_tables {
        of_alias(Some(&cte.alias))?;
        let writes = matches!(
            cte.query.body.as_ref(),
            SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_)
        );
        refuse(&[
            (cte.from.is_some(), "FROM after a common table expression"),
            (writes, "a WITH query that changes rows"),
        ])?;
        if with.recursive {
            of_recursive(cte)?;
        }
    }
    Ok(())
}

fn has_clauses(query: &Query) -> bool {
    let Query { with, order_by, limit_clause, fetch, pipe_operators, .. } = query;
    with.is_some() || order_by.is_some() || limit_clause.is_some() || fetch.is_some() || !pipe_operators.is_empty()
}

/// Whether it is a set operation with clauses of its own.
pub(super) fn is_set_with_clauses(query: &Query) -> bool {
    has_clauses(query) && matches!(query.body.as_ref(), SetExpr::SetOperation { .. })
}

/// The query inside of parentheses that add nothing. An inner `WITH` stays inside, since it may hide a name.
pub(crate) fn without_parentheses(mut query: &Query) -> &Query {
    while let SetExpr::Query(inner) = query.body.as_ref()
        && !has_clauses(query)
        && inner.with.is_none()
        && inner.settings.is_none()
    {
        query = inner.as_ref();
    }
    query
}

/// Of a recursive query the binder reads the operands only.
fn of_recursive(cte: &Cte) -> Result<()> {
    let name = folded(&cte.alias.name);
    let is_itself = |table: &ObjectName| match table.0.as_slice() {
        [only] if only.as_ident().is_some_and(|table| folded(table) == name) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    let query = without_parentheses(&cte.query);
    let is_recursive = is_set_with_clauses(query) && walk_relations(&query.body, is_itself).is_break();
    refuse(&[(is_recursive, "WITH, ORDER BY, LIMIT or OFFSET on the UNION of a recursive query")])
}

fn of_select(select: &mut Select) -> Result<()> {
    let has_pattern = |item: &SelectItem| match item {
        SelectItem::Wildcard(options) | SelectItem::QualifiedWildcard(_, options) => options.opt_ilike.is_some(),
        _ => false,
    };
    refuse(&[
        (select.into.is_some(), "SELECT INTO inside another statement"),
        (!select.connect_by.is_empty(), "CONNECT BY (write WITH RECURSIVE)"),
        (select.projection.iter().any(has_pattern), "* ILIKE"),
        (select.exclude.is_some(), "EXCLUDE after the select list"),
        (select.value_table_mode.is_some(), "SELECT AS STRUCT or AS VALUE"),
        (select.select_modifiers.is_some(), "a MySQL modifier of SELECT"),
    ])?;
    ignore(&[
        (!select.optimizer_hints.is_empty(), OPTIMIZER_HINT),
        (!mem::take(&mut select.distribute_by).is_empty(), "DISTRIBUTE BY"),
    ]);
    select.from.iter().for_each(of_joins);
    match &select.group_by {
        GroupByExpr::All(modifiers) => refuse(&[(!modifiers.is_empty(), "GROUP BY ALL with a modifier")]),
        GroupByExpr::Expressions(_, modifiers) => match modifiers.as_slice() {
            [] | [GroupByWithModifier::Rollup | GroupByWithModifier::Cube] => Ok(()),
            [.., last] => refuse(&[(true, &format!("GROUP BY … {last}"))]),
        },
    }
}

fn of_joins(from: &TableWithJoins) {
    ignore(&[(from.joins.iter().any(|join| join.global), "GLOBAL before JOIN")]);
}

/// Functions in `FROM` whose alias gives the types of their columns.
pub(crate) const RECORD_FUNCTIONS: [&str; 4] =
    ["json_to_record", "json_to_recordset", "jsonb_to_record", "jsonb_to_recordset"];

fn of_table(table: &TableFactor) -> Result<()> {
    let called = set_functions::called(table).map(|(name, _)| name).unwrap_or_default();
    let of_alias = |alias| if RECORD_FUNCTIONS.contains(&called.as_str()) { Ok(()) } else { of_alias(alias) };
    let can_number = set_functions::returns_rows(&called);
    match table {
        TableFactor::Table {
            alias,
            args,
            version,
            with_ordinality,
            partitions,
            json_path,
            with_hints,
            index_hints,
            ..
        } => {
            ignore(&[(!with_hints.is_empty() || !index_hints.is_empty(), "a table hint")]);
            refuse(&[
                (*with_ordinality && !can_number, "WITH ORDINALITY of this table"),
                (!partitions.is_empty(), "PARTITION after a table (write a WHERE condition)"),
                (version.is_some(), "this form of a table's version"),
                (json_path.is_some(), "a JSON path after a table"),
                (args.as_ref().is_some_and(|args| args.settings.is_some()), "SETTINGS"),
            ])?;
            of_alias(alias.as_ref())
        }
        TableFactor::Function { alias, args, with_ordinality, .. } => {
            let is_named = args.iter().any(|argument| !matches!(argument, FunctionArg::Unnamed(_)));
            refuse(&[
                (*with_ordinality && !can_number, "WITH ORDINALITY of this table"),
                (is_named && called != "flatten", "a named argument of a table function"),
            ])?;
            of_alias(alias.as_ref())
        }
        TableFactor::NestedJoin { table_with_joins, alias } => {
            of_joins(table_with_joins);
            of_alias(alias.as_ref())
        }
        TableFactor::Derived { alias, .. } | TableFactor::UNNEST { alias, .. } => of_alias(alias.as_ref()),
        _ => Ok(()),
    }
}

fn of_alias(alias: Option<&TableAlias>) -> Result<()> {
    let Some(TableAlias { columns, at, .. }) = alias else { return Ok(()) };
    refuse(&[
        (columns.iter().any(|column| column.data_type.is_some()), "a type in a list of column aliases (write CAST)"),
        (at.is_some(), "AT after an alias"),
    ])
}

fn names<'a>(name: &'a str, aliases: &'a [String]) -> impl Iterator<Item = String> + 'a {
    aliases.iter().cloned().chain([name.to_owned()])
}

/// The planner looks a name up among these first.
pub(super) static SCALAR_FUNCTIONS: LazyLock<HashSet<String>> = LazyLock::new(|| {
    let all = [SessionStateDefaults::default_scalar_functions(), functions(), partition::functions::all()].concat();
    let unnests = ["unnest", "unnest_outer"].map(str::to_owned);
    all.iter().flat_map(|function| names(function.name(), function.aliases())).chain(unnests).collect()
});

/// With `OVER`, these are not aggregates.
static WINDOW_FUNCTIONS: LazyLock<HashSet<String>> = LazyLock::new(|| {
    let all = SessionStateDefaults::default_window_functions();
    all.iter().flat_map(|function| names(function.name(), function.aliases())).collect()
});

/// The functions that `IGNORE NULLS` and `RESPECT NULLS` apply to.
const TREAT_NULLS: [&str; 10] =
    ["lag", "lead", "first_value", "first", "last_value", "last", "nth_value", "array_agg", "list", "any_value"];

/// In `lag(upper(s) IGNORE NULLS)`, the parser gives the clause to the call that the last argument ends with.
fn take_null_treatment(arguments: &mut [FunctionArg]) -> Option<NullTreatment> {
    let FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) = arguments.last_mut()? else { return None };
    let mut last = argument;
    while let Expr::BinaryOp { right: operand, .. } | Expr::UnaryOp { expr: operand, .. } = last {
        last = operand;
    }
    let Expr::Function(call @ Function { over: None, .. }) = last else { return None };
    let name = folded(call.name.0.last()?.as_ident()?);
    call.null_treatment.take_if(|_| !TREAT_NULLS.contains(&name.as_str()))
}

fn of_arguments(call: &mut Function, name: &str) -> Result<()> {
    let FunctionArguments::List(list) = &mut call.args else { return Ok(()) };
    if TREAT_NULLS.contains(&name)
        && let Some(nulls) = take_null_treatment(&mut list.args)
    {
        list.clauses.insert(0, FunctionArgumentClause::IgnoreOrRespectNulls(nulls));
    }
    let treats_nulls = call.null_treatment.is_some()
        || list.clauses.iter().any(|clause| matches!(clause, FunctionArgumentClause::IgnoreOrRespectNulls(_)));
    if let Some(keys) = other_order(call) {
        let is_unclear = keys.iter().any(|key| key.options.asc == Some(false));
        refuse(&[(is_unclear, "a percentile of one expression in the descending order of another")])?;
        note(format!("ORDER BY another expression in {name}"));
    }
    if treats_nulls && call.over.is_some() && !TREAT_NULLS.contains(&name) {
        note(format!("IGNORE NULLS or RESPECT NULLS of {name}"));
    }
    Ok(())
}

fn of_call(call: &mut Function) -> Result<()> {
    refuse(&[
        (call.parameters != FunctionArguments::None, "a call with two lists of arguments"),
        (
            matches!(call.args, FunctionArguments::Subquery(_)) && !call.name.to_string().eq_ignore_ascii_case("array"),
            "a query as the list of arguments",
        ),
    ])?;
    let Some(name) = call.name.0.last().and_then(|part| part.as_ident()).map(folded) else { return Ok(()) };
    of_arguments(call, &name)?;
    let (is_distinct, inner_clause) = match &call.args {
        FunctionArguments::List(list) => {
            (list.duplicate_treatment == Some(DuplicateTreatment::Distinct), !list.clauses.is_empty())
        }
        _ => (false, false),
    };
    let of_aggregates = [(is_distinct, "DISTINCT"), (call.filter.is_some(), "FILTER")];
    let of_others = [
        (call.over.is_some(), "OVER"),
        (!call.within_group.is_empty(), "WITHIN GROUP"),
        (call.null_treatment.is_some(), "IGNORE NULLS or RESPECT NULLS"),
        (inner_clause, "clause among its arguments"),
    ];
    let present = |clauses: &[(bool, &'static str)]| clauses.iter().find(|(present, _)| *present).map(|(_, c)| *c);
    let misplaced = match (present(&of_aggregates), present(&of_others)) {
        (Some(clause), _) if call.over.is_some() && WINDOW_FUNCTIONS.contains(&name) => clause,
        (Some(clause), _) | (_, Some(clause)) if SCALAR_FUNCTIONS.contains(&name) => clause,
        _ => return Ok(()),
    };
    Err(Error::invalid(format!("{name} is not an aggregate function, and takes no {misplaced}"))
        .with(Condition::WrongObjectType))
}
