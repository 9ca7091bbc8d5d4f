//! `MERGE`: the join of target and source, and for each of its rows the first clause that applies.
use ancho_control::state::Table;
use ancho_core::{
    alter::visible,
    error::{Error, Result},
    row_ids,
};
use ancho_exec::plan::changes::NEW_COLUMN;
use ancho_planner::catalog::policies::{MAY_DELETE, MAY_UPDATE};
use ancho_sql::parse::spellings::NOTHING;
use arrow::datatypes::DataType;
use datafusion::logical_expr::sqlparser::ast::{
    Expr as SqlExpr, Merge, MergeAction, MergeClause, MergeClauseKind, MergeInsertExpr, MergeInsertKind, OutputClause,
    Query, Spanned, TableFactor,
};

use super::{
    assigned, check_clauses, column_index, forbid_aggregates,
    generated::{Overriding, checked},
    merge_keys, quoted, select_of,
    splices::Splices,
    target::Target,
};
use crate::statements::constraints::defaults;

/// Says which clause applies to a row of the join; 0 for none.
const CLAUSE_COLUMN: &str = "__ancho_clause";
/// TRUE in every row of the source, so that rows without a partner are told from those with one.
const SOURCE_COLUMN: &str = "__ancho_source";

/// Refuses forms that are not offered.
pub(super) fn check(merge: &Merge) -> Result<()> {
    let output = merge.output.as_ref().filter(|output| matches!(output, OutputClause::Output { .. }));
    check_clauses("MERGE", &[(output.map(Spanned::span), "OUTPUT; write RETURNING; this form")])?;
    for MergeClause { clause_kind, action, .. } in &merge.clauses {
        let inserts = matches!(action, MergeAction::Insert(_));
        match clause_kind {
            MergeClauseKind::NotMatched | MergeClauseKind::NotMatchedByTarget if !inserts => {
                return Err(Error::invalid(format!("WHEN {clause_kind} can only INSERT: there is no row to change"))
                    .at(action.span()));
            }
            MergeClauseKind::Matched | MergeClauseKind::NotMatchedBySource if inserts => {
                return Err(Error::invalid(format!("WHEN {clause_kind} can only UPDATE or DELETE: the row is there"))
                    .at(action.span()));
            }
            _ => {}
        }
        let oracle = match action {
            MergeAction::Insert(insert) => insert.insert_predicate.as_ref(),
            MergeAction::Update(update) => update.update_predicate.as_ref().or(update.delete_predicate.as_ref()),
            MergeAction::Delete { .. } => None,
        };
        check_clauses("MERGE", &[(oracle.map(Spanned::span), "THEN … WHERE; write WHEN … AND")])?;
    }
    Ok(())
}

/// The changes as a query: for each row of the join that a clause applies to, the new row, the name of the old one, and
/// whether there is a new one. A target that `has_policies` says of each row whether it may be updated or deleted.
pub(super) fn query(merge: &Merge, table: &Table, has_policies: bool) -> Result<Box<Query>> {
    let target = Target::of(&merge.table, table)?;
    let merge = &super::merge_scope::resolved(merge, &target.alias, table);
    let mut splices = Splices::default();
    let clauses = merge.clauses.iter().map(|clause| Clause::of(clause, table, &mut splices));
    let clauses = clauses.collect::<Result<Vec<_>>>()?;
    let number = |at: usize| if does_nothing(&merge.clauses[at].action) { 0 } else { at + 1 };
    let clause = case(clauses.iter().enumerate().map(|(i, c)| (c.condition(&target), number(i).to_string())), "0");
    let mut columns = Vec::new();
    for (index, field) in table.schema.0.fields().iter().enumerate() {
        let old = target.column(index).to_string();
        let value = |c: &Clause| {
            let value = c.values.get(index).and_then(Option::as_ref);
            value.map_or_else(|| c.kept(&old), |value| typed(value, field.data_type()))
        };
        let is_kept = clauses.iter().all(|c| value(c) == old);
        // Rows without a clause are dropped. So if each clause assigns a column, only its type is needed of the old value.
        let is_unread =
            is_cast(field.data_type()) && clauses.iter().all(|c| matches!(c.values.get(index), Some(Some(_))));
        let otherwise = if is_unread && !is_kept { "NULL" } else { old.as_str() };
        let value = case(clauses.iter().filter(|_| !is_kept).map(|c| (c.condition(&target), value(c))), otherwise);
        columns.push(format!("{value} AS {}", quoted(field.name())));
    }
    let names = row_ids::fields().iter().map(|field| target.named(field.name()).to_string());
    columns.extend(names.zip(row_ids::fields()).map(|(name, field)| format!("{name} AS {}", quoted(field.name()))));
    let adds = |(c, written): (&Clause, &MergeClause)| {
        let is_checked = has_policies && !does_nothing(&written.action);
        let name = table.name.to_string().replace('\'', "''");
        let allowed = |column| format!("ancho_row_security({}, '{name}')", target.named(column));
        let adds = match written.action {
            MergeAction::Update(_) if is_checked => allowed(MAY_UPDATE),
            MergeAction::Delete { .. } if is_checked => format!("NOT {}", allowed(MAY_DELETE)),
            _ => c.adds.to_string(),
        };
        (c.condition(&target), adds)
    };
    let new = case(clauses.iter().zip(&merge.clauses).map(adds), "FALSE");
    columns.push(format!("{new} AS {}", quoted(NEW_COLUMN)));
    let kept: Vec<String> = columns_of(table).iter().map(|name| quoted(name).to_string()).collect();
    let text = format!(
        "SELECT {} FROM (SELECT {}, {clause} AS {} FROM {} {} {} ON {}) AS {} WHERE {} > 0",
        kept.join(", "),
        columns.join(", "),
        quoted(CLAUSE_COLUMN),
        source(merge).map_err(|error| error.at(merge.source.span()))?,
        join(merge),
        target.relation(),
        merge_keys::condition(merge, &target, table, &mut splices),
        quoted("__ancho_merge"),
        quoted(CLAUSE_COLUMN),
    );
    let mut query = splices.parse(&text)?;
    if let Some(joined) = select_of(&mut query)?.from.first_mut()
        && let TableFactor::Derived { subquery, .. } = &mut joined.relation
    {
        forbid_aggregates(select_of(subquery)?, "MERGE");
    }
    set_first_table(&mut query, &merge.source)?;
    target.unqualify(&mut query);
    Ok(query)
}

/// Replaces the table that the innermost of the leading subqueries reads.
fn set_first_table(query: &mut Query, table: &TableFactor) -> Result<()> {
    let first = select_of(query)?.from.first_mut().ok_or_else(|| Error::internal("the query of MERGE has no table"))?;
    if let TableFactor::Derived { subquery, .. } = &mut first.relation {
        return set_first_table(subquery, table);
    }
    first.relation = table.clone();
    Ok(())
}

pub(super) fn does_nothing(action: &MergeAction) -> bool {
    match action {
        MergeAction::Update(update) => matches!(&update.assignments[..], [only] if only.target.to_string() == NOTHING),
        MergeAction::Insert(insert) => matches!(&insert.columns[..], [only] if only.to_string() == NOTHING),
        MergeAction::Delete { .. } => false,
    }
}

/// One `WHEN` clause, with the names that stand for its expressions.
struct Clause {
    kind: MergeClauseKind,
    predicate: Option<String>,
    /// Values of the new row's columns that are not those of the old one.
    values: Vec<Option<String>>,
    /// There is a new row.
    adds: bool,
}

impl Clause {
    fn of(clause: &MergeClause, table: &Table, splices: &mut Splices) -> Result<Self> {
        let (values, adds) = match &clause.action {
            action if does_nothing(action) => (Vec::new(), false),
            MergeAction::Update(update) => (assigned(&update.assignments, table)?, true),
            MergeAction::Insert(insert) => (inserted(insert, table).map_err(|error| error.at(insert.span()))?, true),
            MergeAction::Delete { .. } => (vec![None; table.schema.0.fields().len()], false),
        };
        let predicate = clause.predicate.clone().map(|predicate| splices.name(predicate));
        let values = values.into_iter().map(|value| value.map(|value| splices.name(value))).collect();
        Ok(Self { kind: clause.clause_kind, predicate, values, adds })
    }

    /// When it applies, unless one before it does.
    fn condition(&self, target: &Target<'_>) -> String {
        let row = target.named(row_ids::ROW_COLUMN);
        let matched = match self.kind {
            MergeClauseKind::Matched => format!("{row} IS NOT NULL AND {} IS NOT NULL", quoted(SOURCE_COLUMN)),
            MergeClauseKind::NotMatched | MergeClauseKind::NotMatchedByTarget => format!("{row} IS NULL"),
            MergeClauseKind::NotMatchedBySource => format!("{} IS NULL", quoted(SOURCE_COLUMN)),
        };
        match &self.predicate {
            Some(predicate) => format!("{matched} AND ({predicate})"),
            None => matched,
        }
    }

    /// A column that it does not set: as it was, or nothing where there was no row.
    fn kept(&self, old: &str) -> String {
        match self.kind {
            MergeClauseKind::NotMatched | MergeClauseKind::NotMatchedByTarget => "NULL".into(),
            MergeClauseKind::Matched | MergeClauseKind::NotMatchedBySource => old.to_owned(),
        }
    }
}

fn inserted(insert: &MergeInsertExpr, table: &Table) -> Result<Vec<Option<SqlExpr>>> {
    let MergeInsertKind::Values(values) = &insert.kind else {
        return Err(Error::unsupported("MERGE … INSERT ROW is not offered; write INSERT (…) VALUES (…)"));
    };
    let [row] = values.rows.as_slice() else {
        return Err(Error::invalid("MERGE … INSERT needs exactly one row of VALUES"));
    };
    let columns = table.schema.0.fields().len();
    let (mut named, generation) = (insert.columns.clone(), table.generation()?);
    let overriding = Overriding::take(&mut named);
    let indices = if named.is_empty() {
        (0..visible(&table.schema.0).fields().len()).collect()
    } else {
        named.iter().map(|name| column_index(name, table)).collect::<Result<Vec<_>>>()?
    };
    if indices.len() != row.content.len() {
        return Err(Error::invalid(format!(
            "MERGE … INSERT names {} columns of table {} and gives {} values",
            indices.len(),
            table.name,
            row.content.len()
        ))
        .at(values.span()));
    }
    let mut new: Vec<Option<SqlExpr>> = vec![None; columns];
    for (index, value) in indices.into_iter().zip(&row.content) {
        let name = table.schema.0.field(index).name();
        let value = checked(&generation, table.schema.0.field(index), value, Some(overriding))?;
        if !overriding.ignores(&generation, name) && new[index].replace(value).is_some() {
            return Err(Error::invalid(format!("column {name} is given twice")).at(values.span()));
        }
    }
    let declared = table.constraints()?.defaults;
    for (index, value) in new.iter_mut().enumerate() {
        let is_declared = || declared.contains_key(table.schema.0.field(index).name());
        if value.as_ref().map_or_else(is_declared, defaults::is_keyword) {
            *value = Some(defaults::of_column(table, index)?);
        }
    }
    Ok(new)
}

/// A value in the column's type: all branches of a `CASE` must have one.
pub(super) fn typed(value: &str, data_type: &DataType) -> String {
    let list = list_to_read(data_type);
    if list.is_none() && !is_cast(data_type) {
        return format!("({value})");
    }
    let data_type = list.as_ref().unwrap_or(data_type);
    // Arrow's cast would take a string for its own bytes, or for a time in the column's zone.
    let value = match data_type {
        DataType::Timestamp(unit, Some(zone)) if &**zone != "+00:00" => {
            format!("ancho_assign({value}, '{}')", DataType::Timestamp(*unit, Some("+00:00".into())))
        }
        binary if binary.is_binary() => format!("CAST({value} AS BYTEA)"),
        // It would also read `'30'` as months.
        DataType::Interval(_) => format!("CAST({value} AS INTERVAL)"),
        _ => value.to_owned(),
    };
    format!("ancho_assign({value}, '{}')", data_type.to_string().replace('\'', "''"))
}

/// The type of a list of times or bytes, without what a column notes about its items. A `CASE` would misread their strings.
fn list_to_read(data_type: &DataType) -> Option<DataType> {
    let DataType::List(item) = data_type else { return None };
    let item = item.data_type();
    let item = if item.is_temporal() || item.is_binary() { item.clone() } else { list_to_read(item)? };
    Some(DataType::new_list(item, true))
}

/// Whether [`typed`] gives a value this type.
fn is_cast(data_type: &DataType) -> bool {
    !data_type.is_nested() && !matches!(data_type, DataType::Dictionary(..))
}

fn case(branches: impl Iterator<Item = (String, String)>, otherwise: &str) -> String {
    let branches: Vec<String> = branches.map(|(when, then)| format!("WHEN {when} THEN {then}")).collect();
    if branches.is_empty() { otherwise.to_owned() } else { format!("CASE {} ELSE {otherwise} END", branches.join(" ")) }
}

/// The source with a mark in every row. [`set_first_table`] puts it in.
fn source(merge: &Merge) -> Result<String> {
    let name = match &merge.source {
        TableFactor::Table { alias: Some(alias), .. } | TableFactor::Derived { alias: Some(alias), .. } => {
            alias.name.to_string()
        }
        TableFactor::Table { name, .. } => name.0.last().map(ToString::to_string).unwrap_or_default(),
        TableFactor::Derived { .. } => {
            return Err(Error::invalid("the source of MERGE needs a name: USING (…) AS s"));
        }
        _ => return Err(Error::unsupported("the source of MERGE must be a table or a query in parentheses")),
    };
    Ok(format!("(SELECT *, TRUE AS {} FROM __ancho_written) AS {name}", quoted(SOURCE_COLUMN)))
}

/// Rows without a partner are kept on the sides that a clause speaks of.
fn join(merge: &Merge) -> &'static str {
    let has = |wanted: &[MergeClauseKind]| merge.clauses.iter().any(|clause| wanted.contains(&clause.clause_kind));
    let of_source = has(&[MergeClauseKind::NotMatched, MergeClauseKind::NotMatchedByTarget]);
    match (of_source, has(&[MergeClauseKind::NotMatchedBySource])) {
        (false, false) => "INNER JOIN",
        (true, false) => "LEFT JOIN",
        (false, true) => "RIGHT JOIN",
        (true, true) => "FULL JOIN",
    }
}

fn columns_of(table: &Table) -> Vec<String> {
    let names = table.schema.0.fields().iter().chain(row_ids::fields()).map(|field| field.name().clone());
    names.chain([NEW_COLUMN.to_owned()]).collect()
}
