//! `INSERT … ON CONFLICT` and `INSERT OR IGNORE` or `REPLACE`: the join of the new rows with the stored ones, as a change.
//!
//! A change replaces no row by its key. So if another write adds a key that the join did not find, the commit fails on that
//! key, and the statement runs again.
use std::{collections::BTreeSet, mem, ops::ControlFlow, sync::Arc};

use ancho_control::state::{ConstraintKind, Table, policies::PolicyCommand};
use ancho_core::{
    dialect::folded,
    error::{Condition, Error, Result},
    row_ids,
    spec::{Writes, settings::keeps_repeats},
    tree::Tree,
    walk::{Walk, walk_expressions_mut},
};
use ancho_exec::plan::changes::{NEW_COLUMN, WriteForm};
use ancho_planner::{
    attempt::Attempt,
    catalog::{ROWS_SCHEMA, policies::WriteRules},
    refusal::PlanResult,
    write::is_sorted,
};
use ancho_sql::logical::result_types;
use arrow::array::RecordBatch;
use datafusion::{
    common::{
        TableReference,
        tree_node::{Transformed, TransformedResult},
    },
    logical_expr::{
        Expr, LogicalPlan, LogicalPlanBuilder, lit,
        sqlparser::{
            ast::{
                AccessExpr, ConflictTarget, DoUpdate, Expr as SqlExpr, Ident, Insert, OnConflictAction, OnInsert,
                Query, Spanned, SqliteOnConflict, Value, Visitor,
            },
            tokenizer::Span,
        },
    },
};

use super::{
    assigned, forbid_aggregates, generated,
    merge::typed,
    quoted,
    run::{Write, hold},
    select_of,
    splices::Splices,
    target::Target,
};
use crate::write::{
    WriteKind,
    expressions::{INPUT, matching, nullable, plan_over},
    in_columns,
    keys::SeenKeys,
    literal::is_list,
    policies::passes,
};

/// The new rows in the query. Their columns have names of their own, so that a bare name means the stored row.
const EXCLUDED: &str = "__ancho_excluded";
/// The place of a new row among all, and among those of its key.
const POSITION: &str = "__ancho_position";
const COPY: &str = "__ancho_copy";

/// What an `INSERT` does with a row whose key exists.
#[derive(Debug)]
pub(super) struct Upsert {
    target: Option<ConflictTarget>,
    action: Action,
}

#[derive(Debug)]
enum Action {
    Skip,
    Update(Box<DoUpdate>),
    /// Sets the columns that the statement gives.
    Replace,
}

impl Upsert {
    /// Takes the clause out of a statement.
    pub(super) fn take(insert: &mut Insert) -> Option<Self> {
        let (target, action) = match (insert.on.take(), insert.or.take(), mem::take(&mut insert.ignore)) {
            (Some(OnInsert::OnConflict(on)), ..) => match on.action {
                OnConflictAction::DoNothing => (on.conflict_target, Action::Skip),
                OnConflictAction::DoUpdate(update) => (on.conflict_target, Action::Update(Box::new(update))),
            },
            (_, Some(SqliteOnConflict::Replace), _) => (None, Action::Replace),
            (_, Some(_), _) | (_, _, true) => (None, Action::Skip),
            _ => return None,
        };
        Some(Self { target, action })
    }

    /// The change that the plain `insert` becomes. `named` are the columns that the statement lists.
    pub(super) async fn plan(
        &self,
        attempt: &Attempt,
        insert: Write,
        (alias, named): (&str, &[String]),
        parameters: Option<&RecordBatch>,
        runs: bool,
    ) -> PlanResult<Write> {
        let table = Arc::clone(&insert.table);
        let fields = table.schema.0.fields();
        let keys = self.keys(&table)?;
        let rules = WriteRules::of(attempt.session(), &table.name)?;
        let replaces_by_key = matches!(self.action, Action::Replace)
            && rules.is_none()
            && keys.first() == Some(&table.primary_key)
            && table.writes() != Writes::Through
            && !keeps_repeats(&table.params)
            && (named.is_empty() || named.len() == fields.len());
        if keys.is_empty() {
            return Ok(insert);
        }
        if replaces_by_key {
            return Ok(Write { kind: WriteKind::Replace, ..insert });
        }
        let aliases: Vec<String> = match self.action {
            Action::Skip => (0..keys.len()).map(|number| format!("__ancho_stored_{number}")).collect(),
            _ => vec![alias.to_owned()],
        };
        let target = Target::aliased(&table, &aliases[0]);
        let mut splices = Splices::default();
        let sql = match &self.action {
            Action::Skip => skipping(&table, &keys, &aliases)?,
            Action::Update(update) => {
                let values = assigned(&update.assignments, &table)?;
                let mut texts = Vec::new();
                for (value, field) in values.into_iter().zip(fields) {
                    let value = value.map(|value| with_excluded(value, &table)).transpose()?;
                    texts.push(value.map(|value| typed(&splices.name(value), field.data_type())));
                }
                let condition = update.selection.clone().map(|value| with_excluded(value, &table)).transpose()?;
                let condition = condition.map(|condition| splices.name(condition));
                updating(&table, &target, &keys[0], &texts, condition.as_deref())?
            }
            Action::Replace => {
                let is_given = |name: &String| named.is_empty() || named.contains(name);
                let values = fields.iter().enumerate().map(|(index, field)| is_given(field.name()).then(|| new(index)));
                updating(&table, &target, &keys[0], &values.collect::<Vec<_>>(), None)?
            }
        };
        let mut query = splices.parse(&sql)?;
        forbid_aggregates(select_of(&mut query)?, "UPDATE");
        target.unqualify(&mut query);

        let source = in_columns(insert.rows, &table.name.to_string(), fields)?;
        let session = attempt.session();
        let mut source = Box::pin(generated::computed(session, &table, source)).await?;
        if matches!(self.action, Action::Skip) && is_sorted(&source) {
            // The order decides which row is first. Below the window that numbers them, only a limit keeps a sort.
            source = LogicalPlanBuilder::from(source).limit(0, None)?.build()?;
        }
        let rows = if runs && is_list(&source) {
            let (list, _memory) = hold(attempt, source, fields).await?;
            // As in PostgreSQL, a row must pass even if it conflicts. An identity has no value yet.
            let identities = table.generation()?.identities;
            if let Some(rules) = rules.filter(|rules| !identities.keys().any(|column| rules.reads_column(column))) {
                passes(attempt, &rules, PolicyCommand::Insert, &list).await?;
            }
            let plan = plan_over(session, query, list.clone(), parameters).await?;
            narrowed(plan, &aliases, &keys, list)?
        } else {
            let plan = plan_over(session, query, RecordBatch::new_empty(nullable(fields)), parameters).await?;
            reading(plan, &source, &table)?
        };
        Ok(Write {
            table: insert.table,
            named: insert.named,
            rows: result_types::resolve(rows, session)?,
            kind: WriteKind::Change(WriteForm::Changes),
            // With several keys, whether a row is skipped depends on which earlier ones were.
            first_of: if keys.len() > 1 { keys } else { Vec::new() },
            returning: insert.returning,
        })
    }

    /// How many of the first `rows` have the same effect in one statement as in one each.
    pub(super) fn independent_rows(&self, attempt: &Attempt, table: &Table, rows: &RecordBatch) -> Result<usize> {
        match &self.action {
            // Within one statement, too, a row is skipped for those before it.
            Action::Skip => return Ok(rows.num_rows()),
            // An update could free a value for a later row.
            _ if table.constraints()?.unique().next().is_some() => return Ok(0),
            // The rows do not have their keys yet.
            _ if table.generation()?.expressions.keys().any(|column| table.primary_key.contains(column)) => {
                return Ok(0);
            }
            Action::Update(update) => {
                let mut set = assigned(&update.assignments, table)?.into_iter().zip(table.schema.0.fields());
                let mut values = update.assignments.iter().map(|assignment| &assignment.value).chain(&update.selection);
                if set.any(|(value, field)| value.is_some() && table.primary_key.contains(field.name()))
                    || values.any(|value| value.walk(&mut BeyondRow).is_break())
                {
                    return Ok(0);
                }
            }
            Action::Replace => {}
        }
        let mut seen =
            SeenKeys::new(&table.schema.0, &self.keys(table)?, &attempt.session().runtime_env().memory_pool)?;
        Ok(seen.insert(rows)?.iter().take_while(|is_new| *is_new == Some(true)).count())
    }

    /// The keys whose conflicts it handles. Only [`Action::Skip`] may have none or several.
    fn keys(&self, table: &Table) -> Result<Vec<Vec<String>>> {
        let has_primary_key = !table.primary_key.is_empty() && !keeps_repeats(&table.params);
        let mut keys = Vec::from_iter(has_primary_key.then(|| (table.key_name(), table.primary_key.clone())));
        let constraints = table.constraints()?;
        let unique = constraints
            .unique()
            .filter(|(_, constraint)| constraint.validated && constraint.kind() == ConstraintKind::Unique);
        keys.extend(unique.map(|(name, constraint)| (name.clone(), constraint.columns.clone())));
        match &self.target {
            Some(ConflictTarget::Columns(columns)) => {
                let wanted: BTreeSet<String> = columns.iter().map(folded).collect();
                keys.retain(|(_, key)| key.len() == wanted.len() && key.iter().all(|column| wanted.contains(column)));
            }
            Some(ConflictTarget::OnConstraint(name)) => {
                let wanted = name.0.last().and_then(|part| part.as_ident()).map(folded);
                keys.retain(|(name, _)| Some(name) == wanted.as_ref());
            }
            None if has_primary_key && matches!(self.action, Action::Replace) => keys.truncate(1),
            None => {}
        }
        let mut distinct = BTreeSet::new();
        keys.retain(|(_, key)| distinct.insert(key.iter().cloned().collect::<BTreeSet<String>>()));
        let skips_any = self.target.is_none() && matches!(self.action, Action::Skip);
        if let Some((name, _)) =
            constraints.unique().find(|(_, constraint)| skips_any && constraint.kind() != ConstraintKind::Unique)
        {
            return Err(Error::unsupported(format!(
                "skipping conflicts is not supported for the unique index {name}, which has an expression or WHERE; \
                 name another key with ON CONFLICT (columns), or use MERGE"
            )));
        }
        let problem = match keys.len() {
            0 if !skips_any => "no primary key or UNIQUE constraint that matches",
            2.. if !skips_any => "several keys; name one with ON CONFLICT (columns)",
            _ => return Ok(keys.into_iter().map(|(_, key)| key).collect()),
        };
        let span = self.target.as_ref().map_or_else(Span::empty, Spanned::span);
        let error = Error::invalid(format!("ON CONFLICT: table {} has {problem}", table.name))
            .with(Condition::BadPosition)
            .at(span);
        Err(match &self.target {
            Some(ConflictTarget::OnConstraint(_)) => error.with(Condition::UnknownObject),
            Some(ConflictTarget::Columns(columns))
                if columns.iter().any(|name| index_of(table, &folded(name)).is_err()) =>
            {
                error.with(Condition::UnknownColumn)
            }
            _ => error,
        })
    }
}

/// Stops at what depends on more than the new and the stored row: a subquery or a parameter.
struct BeyondRow;

impl Visitor for BeyondRow {
    type Break = ();

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        ControlFlow::Break(())
    }

    fn pre_visit_expr(&mut self, expr: &SqlExpr) -> ControlFlow<()> {
        match expr {
            SqlExpr::Value(value) if matches!(value.value, Value::Placeholder(_)) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    }
}

/// A column of the new row.
fn new(index: usize) -> String {
    format!("__ancho_new_{index}")
}

fn index_of(table: &Table, column: &str) -> Result<usize> {
    table.schema.0.index_of(column).map_err(|_| super::no_column(table, column, Span::empty()))
}

/// The expression with the columns of the new row in the place of `excluded.column`.
fn with_excluded(mut expr: SqlExpr, table: &Table) -> Result<SqlExpr> {
    let failed = walk_expressions_mut(&mut expr, |part| {
        let (qualifier, column): (&mut Ident, &mut Ident) = match part {
            SqlExpr::CompoundIdentifier(names) => match names.as_mut_slice() {
                [qualifier, column, ..] => (qualifier, column),
                _ => return ControlFlow::Continue(()),
            },
            SqlExpr::CompoundFieldAccess { root, access_chain } => match (root.as_mut(), access_chain.first_mut()) {
                (SqlExpr::Identifier(qualifier), Some(AccessExpr::Dot(SqlExpr::Identifier(column)))) => {
                    (qualifier, column)
                }
                _ => return ControlFlow::Continue(()),
            },
            _ => return ControlFlow::Continue(()),
        };
        if folded(qualifier) == "excluded" {
            let name = folded(column);
            match table.schema.0.index_of(&name) {
                Ok(index) => {
                    *qualifier = Ident::with_span(qualifier.span, EXCLUDED);
                    *column = Ident::with_span(column.span, new(index));
                }
                Err(_) => return ControlFlow::Break(super::no_column(table, name, qualifier.span)),
            }
        }
        ControlFlow::Continue(())
    });
    failed.break_value().map_or(Ok(expr), Err)
}

/// The select list that names the columns of the new rows.
fn new_columns(table: &Table) -> String {
    let fields = table.schema.0.fields().iter().enumerate();
    fields.map(|(index, field)| format!("{} AS {}", quoted(field.name()), new(index))).collect::<Vec<_>>().join(", ")
}

fn join(table: &Table, target: &Target<'_>, key: &[String]) -> Result<String> {
    let equal = |column: &String| Ok(format!("{} = {}", target.named(column), new(index_of(table, column)?)));
    let conditions = key.iter().map(equal).collect::<Result<Vec<String>>>()?;
    Ok(format!("LEFT JOIN {} ON {}", target.relation(), conditions.join(" AND ")))
}

/// The select list of a change whose new rows have these values.
fn changes(table: &Table, target: &Target<'_>, values: Vec<String>) -> String {
    let fields = values.into_iter().zip(table.schema.0.fields());
    let mut items: Vec<String> = fields.map(|(value, field)| format!("{value} AS {}", quoted(field.name()))).collect();
    items.extend(target.row_names().iter().map(ToString::to_string));
    format!("{}, TRUE AS {NEW_COLUMN}", items.join(", "))
}

/// The new rows that conflict with no stored row. With one key, only the first of each value; with several, all in order.
fn skipping(table: &Table, keys: &[Vec<String>], aliases: &[String]) -> Result<String> {
    let mut source = format!("SELECT {}, row_number() OVER () AS {POSITION} FROM {INPUT}", new_columns(table));
    let (mut joins, mut conditions) = (Vec::new(), Vec::new());
    for (key, alias) in keys.iter().zip(aliases) {
        let target = Target::aliased(table, alias);
        joins.push(join(table, &target, key)?);
        conditions.push(format!("{} IS NULL", target.named(row_ids::ROW_COLUMN)));
    }
    let mut order = format!("ORDER BY {POSITION}");
    if let [key] = keys {
        let columns = key.iter().map(|column| index_of(table, column).map(new)).collect::<Result<Vec<_>>>()?;
        let window = format!("PARTITION BY {} {}", columns.join(", "), mem::take(&mut order));
        source = format!("SELECT *, row_number() OVER ({window}) AS {COPY} FROM ({source}) AS __ancho_numbered");
        conditions.push(format!("({COPY} = 1 OR {} IS NULL)", columns.join(" IS NULL OR ")));
    }
    let values = (0..table.schema.0.fields().len()).map(new).collect();
    Ok(format!(
        "SELECT {} FROM ({source}) AS {EXCLUDED} {} WHERE {} {order}",
        changes(table, &Target::aliased(table, &aliases[0]), values),
        joins.join(" "),
        conditions.join(" AND ")
    ))
}

/// Each new row, or the stored row of its key with the columns that are `set`.
fn updating(
    table: &Table,
    target: &Target<'_>,
    key: &[String],
    set: &[Option<String>],
    condition: Option<&str>,
) -> Result<String> {
    let is_new = format!("{} IS NULL", target.named(row_ids::ROW_COLUMN));
    let value = |(index, set): (usize, &Option<String>)| {
        let updated = set.clone().unwrap_or_else(|| target.column(index).to_string());
        format!("CASE WHEN {is_new} THEN {} ELSE {updated} END", new(index))
    };
    let filter = condition.map(|condition| format!("WHERE CASE WHEN {is_new} THEN TRUE ELSE ({condition}) END"));
    Ok(format!(
        "SELECT {} FROM (SELECT {} FROM {INPUT}) AS {EXCLUDED} {} {}",
        changes(table, target, set.iter().enumerate().map(value).collect()),
        new_columns(table),
        join(table, target, key)?,
        filter.unwrap_or_default()
    ))
}

/// The plan with `source` in the place of the empty input.
fn reading(plan: LogicalPlan, source: &LogicalPlan, table: &Table) -> Result<LogicalPlan> {
    let replaced = plan.transform_up(|node| {
        if !matches!(&node, LogicalPlan::TableScan(scan) if scan.table_name.table() == INPUT) {
            return Ok(Transformed::no(node));
        }
        let columns = source.schema().columns().into_iter().zip(table.schema.0.fields());
        let columns: Vec<Expr> = columns.map(|(column, field)| Expr::Column(column).alias(field.name())).collect();
        let rows = LogicalPlanBuilder::from(source.clone()).project(columns)?.alias(TableReference::bare(INPUT))?;
        rows.build().map(Transformed::yes)
    });
    Ok(replaced.data()?)
}

/// Whether a plan is the scan of the target, which a time zone puts below a projection, and policies below filters.
fn is_stored(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::TableScan(scan) => scan.table_name.schema().is_some_and(|schema| schema.starts_with(ROWS_SCHEMA)),
        LogicalPlan::SubqueryAlias(alias) => is_stored(&alias.input),
        LogicalPlan::Filter(filter) => is_stored(&filter.input),
        LogicalPlan::Projection(projection) => {
            matches!(*projection.input, LogicalPlan::TableScan(_)) && is_stored(&projection.input)
        }
        _ => false,
    }
}

/// The plan reading only the stored rows that may have a key of `list`.
fn narrowed(plan: LogicalPlan, aliases: &[String], keys: &[Vec<String>], list: RecordBatch) -> Result<LogicalPlan> {
    let list = [list];
    let narrowed = plan.transform_up(|node| {
        let LogicalPlan::SubqueryAlias(named) = &node else { return Ok(Transformed::no(node)) };
        let found =
            aliases.iter().zip(keys).find(|(alias, _)| *alias == named.alias.table() && is_stored(&named.input));
        let Some((_, key)) = found else { return Ok(Transformed::no(node)) };
        let filter = matching(key, &list)?.unwrap_or_else(|| lit(false));
        LogicalPlanBuilder::from(node).filter(filter)?.build().map(Transformed::yes)
    });
    Ok(narrowed.data()?)
}
