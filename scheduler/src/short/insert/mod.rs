//! The short path of `INSERT … VALUES`: a template makes the rows, and [group commit](super::group) writes them.
//!
//! Whatever is wrong with a statement, this path declines before anything is changed, and the ordinary one says what.
mod bound;
mod values;

use std::sync::Arc;

use ancho_control::state::{ClusterState, Table, policies::PolicyCommand};
use ancho_core::{
    dialect::SqlDialect,
    error::Result,
    sql_text::{Shape, Text},
};
use ancho_frontend::{
    caller::Caller,
    request::RequestContext,
    service::{PreparedStatement, StatementKind},
    split::encoded_bytes,
};
use ancho_planner::{
    catalog::{federation::writable, policies::WriteRules},
    options::PlanOptions,
    reuse::basis::Basis,
};
use arrow::{
    array::{ArrayRef, RecordBatch},
    datatypes::Schema,
};

use super::{
    Examined, Runner,
    group::{Groups, Terms},
};
use crate::{
    context::StatementContext,
    permit::Need,
    statements::{
        dml::{
            insert::{List, plan_apart},
            template::{Miss, RowTemplate},
        },
        statement::Statement,
    },
    write::{WriteKind, draws::Draws, foreign_keys::checks_of, key_rule, policies::RowCheck},
};

/// Larger parameters are not converted on a network thread.
const MAX_PARAMETER_BYTES: usize = 64 << 10;

#[derive(Debug)]
struct Template {
    /// Its parameters are those of the statement, followed by the literals.
    rows: RowTemplate,
    needs: Vec<Need>,
    has_constraints: bool,
    /// The policies that restrict the user.
    check: Option<RowCheck>,
}

impl Template {
    fn literals(&self, shape: &Shape) -> Option<Vec<ArrayRef>> {
        let wanted = self.rows.parameters.fields().get(shape.placeholders..)?;
        if wanted.len() != shape.literals.len() {
            return None;
        }
        shape.literals.iter().zip(wanted).map(|(literal, field)| values::array(literal, field.data_type())).collect()
    }
}

/// The queues of one scheduler.
#[derive(Debug, Default)]
pub(crate) struct Inserts {
    groups: Arc<Groups>,
}

impl Inserts {
    /// Announces a statement whose shape has run before. `None` for the ordinary path.
    pub(crate) async fn prepare(
        &self,
        runner: &Runner,
        context: &RequestContext,
        shape: &Shape,
    ) -> Option<Result<PreparedStatement>> {
        let known = runner.cached::<Template>(context, shape)?;
        let template = known.plan.as_ref()?;
        let literals = template.literals(shape)?;
        if !literals.iter().zip(shape.placeholders..).all(|(value, at)| template.rows.converts(at, value.data_type())) {
            return None;
        }
        let state = match context.before_deadline(runner.engine.node().linearizable()).await {
            Ok(state) => state,
            Err(error) => return Some(Err(error)),
        };
        writable(&state, &template.rows.table).ok()?;
        if !known.basis.holds_on(&state) || !StatementContext::permits(context, &template.needs, &state) {
            return None;
        }
        context.notices.add_all(&known.notices);
        let parameters = Arc::new(Schema::new(template.rows.parameters.fields().get(..shape.placeholders)?.to_vec()));
        Some(Ok(PreparedStatement { schema: Arc::new(Schema::empty()), parameters, kind: StatementKind::Update }))
    }

    /// Runs a statement with at most one bound row. `None` for the ordinary path: then nothing was changed, and
    /// `draws` has the identity values that were drawn, if any.
    pub(crate) async fn update(
        &self,
        runner: &Runner,
        shape: &Shape,
        parameters: Option<&RecordBatch>,
        draws: &mut Option<Arc<Draws>>,
        caller: &Caller,
    ) -> Option<Result<i64>> {
        let context = caller.context();
        if parameters.map_or(0, RecordBatch::num_columns) != shape.placeholders
            || parameters.is_some_and(|row| row.num_rows() != 1 || encoded_bytes(row) > MAX_PARAMETER_BYTES)
        {
            return None;
        }
        let found = runner.template(context, shape, |engine, sql, state| async move {
            Box::pin(planned(&engine, &sql, &state)).await
        });
        let (template, state) = match found.await {
            Ok(found) => found?,
            Err(error) => return Some(Err(error)),
        };
        if !StatementContext::permits(context, &template.needs, &state)
            || parameters.is_some_and(|row| !template.rows.takes(row))
            || (caller.may_repeat() && state.written.find(caller.request()).is_some())
        {
            return None;
        }
        let table = writable(&state, &template.rows.table).ok()?;
        let mut values = parameters.map_or_else(Vec::new, |row| row.columns().to_vec());
        values.extend(template.literals(shape)?);
        let rows = match template.rows.rows(&values, 1, None) {
            Ok(rows) => rows,
            Err(Miss::Unfit) => return None,
            Err(Miss::NeedsSession) => {
                let (template, state) = (Arc::clone(&template), Arc::clone(&state));
                let in_session = move |engine: StatementContext| async move {
                    let attempt = engine.attempt(&state, PlanOptions::default())?;
                    Ok(template.rows.rows(&values, 1, Some(attempt.session())).ok())
                };
                Box::pin(runner.plan(context, &shape.sql, in_session)).await.ok()??
            }
        };
        if template.check.as_ref().is_some_and(|check| !check.accepts(&rows)) {
            return None;
        }
        *draws = table.generates().then(Arc::default);
        // Under policies no row replaces a hidden one.
        let replaces = template.check.is_none() && key_rule::replaces(&state, &table, context.settings.dialect());
        let terms = Terms { has_constraints: template.has_constraints, replaces };
        let written = self.groups.insert(runner, (&table, terms), rows, draws.clone(), caller).await?;
        Some(written.map(|rows| i64::try_from(rows).unwrap_or(i64::MAX)))
    }
}

async fn planned(
    engine: &StatementContext,
    sql: &str,
    state: &Arc<ClusterState>,
) -> Result<Option<Examined<Template>>> {
    let known = |named, template: Option<Template>| Some((Basis::of(state, engine.scope(), named)?, template));
    let statement = engine.parse(&Text::new(sql), state)?;
    let Statement::Insert(insert) = &statement else { return Ok(known(Vec::new(), None)) };
    if !List::of(insert).is_some_and(|list| list.is_simple && !list.handles_conflicts) {
        return Ok(known(Vec::new(), None));
    }
    engine.admit(&statement).await?;
    let attempt = engine.attempt(state, PlanOptions::default())?;
    let write = Box::pin(plan_apart(&attempt, state, insert, None)).await?.plain;
    let needs = StatementContext::needs_of(&statement, state)?;
    let has_constraints = write.table.generates()
        || crate::write::labels::has_enums(&write.table.schema.0)
        || !write.table.constraints()?.named.is_empty();
    let replaces = replaces_unique_values(state, &write.table, engine.dialect())?;
    let rules = WriteRules::of(attempt.session(), &write.table.name)?;
    let check = match &rules {
        Some(rules) => Box::pin(RowCheck::of(attempt.session(), rules, PolicyCommand::Insert, &write.table)).await,
        None => None,
    };
    let is_unchecked = rules.is_some() && check.is_none();
    let is_linked = !checks_of(state, &write.table, WriteKind::Append).is_empty();
    let rows = if replaces || is_unchecked || is_linked { None } else { RowTemplate::of(attempt.session(), &write) };
    Ok(known(vec![write.table.name.clone()], rows.map(|rows| Template { rows, needs, has_constraints, check })))
}

/// Whether a new row can replace one that holds a unique value. A write is checked as a whole, so inserts that fail
/// one by one could then succeed together.
fn replaces_unique_values(state: &ClusterState, table: &Table, dialect: SqlDialect) -> Result<bool> {
    Ok(key_rule::replaces(state, table, dialect) && has_unique(table)?)
}

fn has_unique(table: &Table) -> Result<bool> {
    Ok(table.constraints()?.unique().next().is_some())
}
