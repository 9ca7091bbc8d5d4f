//! `DESCRIBE query` and `SUMMARIZE`, each of which becomes a query once the columns of its subject are known.
//!
//! Until then both are sqlparser's `DESCRIBE query`, the summary with `verbose`, and are authorized like their query.
use ancho_control::state::ClusterState;
use ancho_core::{
    calendar::precision::Precision,
    convert::type_name,
    dialect::SqlDialect,
    error::{Error, Result},
    postgres::PgType,
    sql_text::{Text, Verb, significant, skip_comments},
    text_types::TextType,
};
use ancho_planner::attempt::Attempt;
use ancho_sql::{logical::parameters::without_aliased, parse::parse_query, passes::of_query};
use arrow::datatypes::{DataType, Field, Schema};
use datafusion::{
    logical_expr::sqlparser::ast::{DescribeAlias, Query, SetExpr, Statement as Sql, TableFactor},
    sql::parser::Statement as DfStatement,
};

use super::{
    dml::ctid,
    show_create::{self, literal},
    statement::Statement,
};

/// The SQL of the query that a statement inspects, at the same positions. `None` for `DESCRIBE table`.
pub(super) fn subject(text: &Text) -> Option<String> {
    let (before, own) = text.split_at(text.len() - skip_comments(text).len());
    let width = text.verb().keywords().len();
    let rest = own.get(width..).filter(|_| !own.starts_with('('))?;
    // A table or a schema may be called `values`.
    let is_name = significant(rest).nth(1).is_none_or(|token| token.is(";") || token.is("."));
    let start = match (text.verb(), Verb::of(rest)) {
        (_, Verb::Select | Verb::With | Verb::Values | Verb::From) | (Verb::Summarize, Verb::Table) if !is_name => "",
        (Verb::Summarize, _) => "TABLE",
        _ => return None,
    };
    Some(format!("{before}{start:width$}{rest}"))
}

/// The statement, given its parsed [`subject`].
pub(super) fn statement(verb: Verb, subject: Statement) -> Result<Statement> {
    let Statement::Query(DfStatement::Statement(statement)) = subject else {
        return Err(Error::invalid(format!("{} needs a table, or a query that changes nothing", verb.keywords())));
    };
    Ok(Statement::Query(DfStatement::Statement(Box::new(Sql::Explain {
        describe_alias: DescribeAlias::Describe,
        verbose: verb == Verb::Summarize,
        analyze: false,
        query_plan: false,
        estimate: false,
        statement,
        format: None,
        options: None,
    }))))
}

/// What to plan for any statement that is a [`Statement::Query`].
pub(super) async fn resolved(attempt: &Attempt, state: &ClusterState, statement: &DfStatement) -> Result<DfStatement> {
    let Some((query, is_summary)) = inspected(statement) else {
        return ctid::selected(
            Box::pin(show_create::resolved(statement, state, attempt.session())).await?,
            attempt.session(),
        );
    };
    let subject = DfStatement::Statement(Box::new(Sql::Query(Box::new(query.clone()))));
    let columns = attempt.announced(&without_aliased(Box::pin(attempt.logical(subject, None)).await?)?)?;
    if columns.fields().is_empty() {
        return Err(Error::invalid("the query has no columns"));
    }
    let described = described(&columns, SqlDialect::of(attempt.session().config()));
    match is_summary {
        true => summary(query, &columns, &described),
        false => of_query(parse_query(&format!(
            "SELECT column_name, data_type, is_nullable FROM {described} ORDER BY place"
        ))?),
    }
}

fn inspected(statement: &DfStatement) -> Option<(&Query, bool)> {
    let DfStatement::Statement(sql) = statement else { return None };
    let Sql::Explain { statement, verbose, .. } = sql.as_ref() else { return None };
    if let Sql::Query(query) = statement.as_ref() { Some((query.as_ref(), *verbose)) } else { None }
}

/// A relation with one row for each column.
fn described(columns: &Schema, dialect: SqlDialect) -> String {
    let row = |place: usize, field: &Field| {
        let data_type = match TextType::of(field) {
            _ if dialect.is_postgresql() => PgType::of(field).sql_name(PgType::modifier(field)),
            Some(text_type) => text_type.name().to_owned(),
            None => Precision::of(field).map_or_else(|| type_name(field.data_type()), |own| own.to_string()),
        };
        let is_nullable = if field.is_nullable() { "YES" } else { "NO" };
        format!("({place}, {}, {}, '{is_nullable}')", literal(field.name()), literal(&data_type))
    };
    let rows: Vec<String> = columns.fields().iter().enumerate().map(|(place, field)| row(place, field)).collect();
    format!("(VALUES {}) AS described (place, column_name, data_type, is_nullable)", rows.join(", "))
}

/// The names of [`statistics`].
const STATISTICS: [&str; 6] = ["min", "max", "approx_unique", "avg", "std", "present"];

/// The aggregates for a column of this type, in which `?` is the column.
fn statistics(of: &DataType) -> [&'static str; 6] {
    let [min, max, unique] = match of.is_nested() || of.is_binary() || of.is_null() {
        true => ["CAST(NULL AS VARCHAR)", "CAST(NULL AS VARCHAR)", "CAST(NULL AS BIGINT)"],
        false => [
            "CAST(min(?) AS VARCHAR)",
            "CAST(max(?) AS VARCHAR)",
            "CAST(approx_distinct(CAST(? AS VARCHAR)) AS BIGINT)",
        ],
    };
    let [mean, deviation] = match of.is_numeric() {
        true => ["avg(CAST(? AS DOUBLE))", "stddev(CAST(? AS DOUBLE))"],
        false => ["CAST(NULL AS DOUBLE)"; 2],
    };
    [min, max, unique, mean, deviation, "count(?)"]
}

/// Runs the query once, into one row of all statistics, from which each row of `described` picks its own.
fn summary(query: &Query, columns: &Schema, described: &str) -> Result<DfStatement> {
    let places = || 0..columns.fields().len();
    let mut aggregates = String::new();
    for (place, field) in columns.fields().iter().enumerate() {
        for (name, sql) in STATISTICS.into_iter().zip(statistics(field.data_type())) {
            aggregates += &format!(", {} AS {name}_{place}", sql.replace('?', &format!("column_{place}")));
        }
    }
    // The columns of a join may share a name.
    let aliases = places().map(|place| format!("column_{place}")).collect::<Vec<_>>().join(", ");
    let [min, max, unique, mean, deviation, present] = STATISTICS.map(|name| {
        let branches: Vec<String> = places().map(|place| format!("WHEN {place} THEN {name}_{place}")).collect();
        format!("CASE place {} END", branches.join(" "))
    });
    let mut summary = parse_query(&format!(
        "SELECT column_name, data_type, {min} AS min, {max} AS max, {unique} AS approx_unique, {mean} AS avg, \
         {deviation} AS std, total AS count, \
         round(CAST(total - {present} AS DOUBLE) * 10000 / nullif(total, 0)) / 100 AS null_percentage \
         FROM (SELECT count(*) AS total{aggregates} FROM (SELECT 1) AS summarized ({aliases})) AS totals \
         CROSS JOIN {described} ORDER BY place"
    ))?;
    let subject = first_subquery(&mut summary).and_then(first_subquery);
    subject.ok_or_else(|| Error::internal("a summary has no place for its query"))?.clone_from(query);
    Ok(DfStatement::Statement(Box::new(Sql::Query(summary))))
}

fn first_subquery(query: &mut Query) -> Option<&mut Query> {
    let SetExpr::Select(select) = query.body.as_mut() else { return None };
    let TableFactor::Derived { subquery, .. } = &mut select.from.first_mut()?.relation else { return None };
    Some(subquery.as_mut())
}
