//! What the ordinary planner makes of a shape, and the values that a statement gives it.
use std::sync::Arc;

use ancho_control::state::{ClusterState, Table, TableName};
use ancho_core::{
    error::Result,
    sql_text::{List, Shape, Text},
};
use ancho_frontend::{request::RequestContext, split::encoded_bytes};
use ancho_planner::{
    catalog::postgres::with_origins,
    catalog::table_name,
    lookup::{LookupPlan, has_aggregates, has_keys},
    options::PlanOptions,
    reuse::basis::Basis,
};
use arrow::{
    array::RecordBatch,
    datatypes::{Schema, SchemaRef},
};
use datafusion::{
    common::ScalarValue,
    sql::{parser::Statement as DfStatement, resolve::resolve_table_references},
};

use super::MAX_LIGHT_BYTES;
use crate::{
    context::StatementContext,
    permit::Need,
    short::{
        Examined, Runner,
        template::{Parameters, Restricted},
        values::Values,
    },
    statements::statement::Statement,
};

#[derive(Debug)]
pub(super) struct Template {
    pub(super) plan: LookupPlan,
    /// The columns of the result.
    pub(super) schema: SchemaRef,
    /// The types of the statement's own placeholders.
    pub(super) wanted: SchemaRef,
    needs: Vec<Need>,
    /// The types of all its [`Parameters`].
    parameters: SchemaRef,
}

impl Restricted for Template {
    fn needs(&self) -> &[Need] {
        &self.needs
    }
}

/// What a shape may turn out to be.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Lookup,
    Aggregate,
}

impl Template {
    /// The template that the user may run, with the newest state, on which it holds.
    pub(super) async fn of(
        runner: &Runner,
        context: &RequestContext,
        shape: &Shape,
    ) -> Result<Option<(Arc<Self>, Arc<ClusterState>)>> {
        let kind = if shape.aggregated.is_some() { Kind::Aggregate } else { Kind::Lookup };
        let found = runner.permitted_template(context, shape, move |engine, text, parameters, state| async move {
            Ok(examine(&engine, &text, (kind, parameters), &state).await)
        });
        Ok(found.await?.filter(|(found, state)| found.suits(state)))
    }

    fn suits(&self, state: &ClusterState) -> bool {
        self.plan.scan.as_ref().is_none_or(|scan| state.tables.get(&scan.table).is_some_and(|table| scan.suits(table)))
    }

    /// Whether it announces a statement as the ordinary path would, which may refuse other values even before they run.
    pub(super) fn announces(&self, shape: &Shape, bound: Option<&RecordBatch>) -> bool {
        match bound {
            // It has the type of an item, not that of the list.
            _ if shape.list.as_ref().is_some_and(List::is_bound) => false,
            None if shape.placeholders > 0 => Values::of_literals(shape, &self.parameters).is_some(),
            _ => self.values(shape, bound).is_some_and(|rows| rows.len() == 1),
        }
    }

    /// The values of all parameters, for each bound row. `None` for NULL, and for a value of another type.
    pub(super) fn values(&self, shape: &Shape, bound: Option<&RecordBatch>) -> Option<Vec<Values>> {
        let literals = Values::of_literals(shape, &self.parameters)?;
        let is_accepted = |values: &Values| {
            !values.all.iter().any(ScalarValue::is_null) && self.plan.accepts_list(&values.all, &values.items)
        };
        let Some(bound) = bound else {
            return (shape.placeholders == 0 && is_accepted(&literals)).then(|| vec![literals]);
        };
        let given = bound.schema_ref().fields().iter().map(|field| field.data_type());
        let fits = match shape.list {
            None => given.eq(self.wanted.fields().iter().map(|field| field.data_type())),
            // The items are converted on a network thread.
            Some(_) => {
                bound.num_columns() == shape.placeholders
                    && bound.num_rows() == 1
                    && encoded_bytes(bound) <= MAX_LIGHT_BYTES
            }
        };
        if !fits {
            return None;
        }
        let of_row = |row: usize| literals.after_row(shape, (bound, row), &self.parameters).filter(is_accepted);
        (0..bound.num_rows()).map(of_row).collect()
    }
}

/// `None` if nothing lasting was found out: a name is missing, or the user may not read it.
async fn examine(
    engine: &StatementContext,
    text: &str,
    (kind, given): (Kind, Parameters),
    state: &Arc<ClusterState>,
) -> Option<Examined<Template>> {
    let Ok(parsed) = engine.parse(&Text::new(text), state) else { return Some((Basis::default(), None)) };
    let needs = StatementContext::needs_of(&parsed, state).ok()?;
    let Statement::Query(statement) = parsed else { return Some((Basis::default(), None)) };
    let Some(named) = names(&statement) else { return Some((Basis::default(), None)) };
    if !StatementContext::permits(&engine.request, &needs, state) {
        return None;
    }
    let basis = Basis::of(state, engine.scope(), named)?;
    let table = match basis.own_tables(state)[..] {
        [] => None,
        [table] if kind == Kind::Lookup && has_keys(table) => Some(table),
        [table] if kind == Kind::Aggregate && has_aggregates(table) && given.count == 0 => Some(table),
        _ => return Some((basis, None)),
    };
    let template = plan(engine, statement, (kind, given, needs), state, table).await;
    Some((basis, template))
}

/// `None` if one is that of a system table.
fn names(statement: &DfStatement) -> Option<Vec<TableName>> {
    let (references, _) = resolve_table_references(statement, true).ok()?;
    references.iter().map(|reference| table_name(reference).ok()).collect()
}

async fn plan(
    engine: &StatementContext,
    statement: DfStatement,
    (kind, given, needs): (Kind, Parameters, Vec<Need>),
    state: &Arc<ClusterState>,
    table: Option<&Arc<Table>>,
) -> Option<Template> {
    let attempt = engine.attempt(state, PlanOptions::default()).ok()?;
    let unbound = attempt.logical_for(statement, None, true).await.ok()?;
    let parameters = given.types_in(&unbound)?;
    let plan = match kind {
        Kind::Lookup => {
            LookupPlan::of(attempt.session(), unbound.clone(), &parameters, table)?.with_list(given.listed)?
        }
        Kind::Aggregate => Box::pin(LookupPlan::of_aggregate(attempt.session(), unbound.clone(), table?)).await?,
    };
    let wanted = Arc::new(Schema::new(parameters.fields()[..given.placeholders].to_vec()));
    let schema = with_origins(attempt.announced(&unbound).ok()?, &unbound, attempt.session(), None);
    Some(Template { plan, schema, wanted, needs, parameters })
}
