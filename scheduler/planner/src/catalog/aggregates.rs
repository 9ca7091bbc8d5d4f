//! The maintained aggregates that a table declares, and which of them could answer a scan with some filter.
//!
//! A view's filter is planned like a query's `WHERE`, so that both are simplified alike. The match only decides whether a
//! view is used: the scan's own predicates say which rows count.
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use ancho_control::state::Table;
use ancho_core::{
    dialect::SqlDialect,
    error::{Error, Result},
    ids::TableId,
    table_options::aggregates::{MAINTAINED_AGGREGATES, parse_views},
    tree::Tree,
};
use ancho_exec::plan::aggregate_scan::{Candidate, RollUp};
use ancho_semantics::dialect::floats::canonicalize_keys;
use ancho_sql::passes;
use arrow::datatypes::{DataType, SchemaRef};
use datafusion::{
    common::{DFSchema, tree_node::TreeNodeRecursion},
    execution::SessionState,
    logical_expr::{
        Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, TableProviderFilterPushDown, TableSource, Volatility,
        expr_rewriter::unnormalize_cols, lit, utils::split_conjunction,
    },
};
use parking_lot::Mutex;

use super::scope::Scope;

/// With more, all are planned again.
const MAX_TABLES: usize = 1024;

/// The planned views of tables, shared by all sessions of a scheduler.
#[derive(Debug, Default)]
pub(crate) struct PlannedAggregates(Mutex<HashMap<(TableId, Option<Arc<str>>), Arc<Planned>>>);

#[derive(Debug)]
struct Planned {
    declared: String,
    schema: SchemaRef,
    /// With the conjuncts of their filters.
    views: Vec<(Candidate, Vec<Expr>)>,
}

impl Planned {
    /// A view that cannot be planned is never used.
    fn new(session: &SessionState, declared: &str, schema: &SchemaRef) -> Self {
        let views = parse_views(declared).unwrap_or_default().into_iter().filter_map(|view| {
            let conjuncts = match &view.filter {
                Some(sql) => conjuncts(session, sql, schema).ok()??,
                None => Vec::new(),
            };
            let (label, is_filtered) = (view.to_string(), !conjuncts.is_empty());
            Some((Candidate { label, view: view.bind(schema).ok()?, is_filtered }, conjuncts))
        });
        Self { declared: declared.to_owned(), schema: Arc::clone(schema), views: views.collect() }
    }
}

/// The table's views whose filter has exactly these conjuncts, and those that lack only conjuncts on their keys.
pub(super) fn candidates(session: &SessionState, table: &Table, filters: &[Expr]) -> (Vec<Candidate>, Vec<RollUp>) {
    let Some(declared) = table.params.get(MAINTAINED_AGGREGATES) else { return (Vec::new(), Vec::new()) };
    let (config, schema) = (session.config(), &table.schema.0);
    let key = (table.id, config.get_extension::<Scope>().and_then(|scope| scope.time_zone.clone()));
    let cache = config.get_extension::<PlannedAggregates>().unwrap_or_default();
    let known = cache.0.lock().get(&key).cloned();
    let planned = known.filter(|known| known.declared == *declared && known.schema == *schema).unwrap_or_else(|| {
        let planned = Arc::new(Planned::new(session, declared, schema));
        // A hint may have disabled the rules that simplify filters.
        if config.get_extension::<Hinted>().is_none() {
            let mut tables = cache.0.lock();
            if tables.len() >= MAX_TABLES {
                tables.clear();
            }
            tables.insert(key, Arc::clone(&planned));
        }
        planned
    });
    let wanted: Vec<&Expr> = filters.iter().flat_map(split_conjunction).collect();
    let rolls_up = config.get_extension::<WithoutRollUps>().is_none_or(|tables| !tables.0.contains(&table.id));
    let (mut same, mut roll_ups) = (Vec::new(), Vec::new());
    for (candidate, own) in planned.views.iter().filter(|(_, own)| own.iter().all(|e| wanted.contains(&e))) {
        let is_key = |name: &String| candidate.view.group_by.iter().any(|key| schema.field(*key).name() == name);
        let others: Vec<&Expr> = wanted.iter().copied().filter(|e| !own.contains(e)).collect();
        if others.is_empty() {
            same.push(candidate.clone());
        }
        // With a group for each row, a scan is cheaper.
        let is_unique = !table.primary_key.is_empty() && table.primary_key.iter().all(is_key);
        if rolls_up && !is_unique && others.iter().flat_map(|e| e.column_refs()).all(|column| is_key(&column.name)) {
            roll_ups.extend(roll_up(session, candidate, own, schema));
        }
    }
    (same, roll_ups)
}

fn roll_up(session: &SessionState, candidate: &Candidate, own: &[Expr], schema: &SchemaRef) -> Option<RollUp> {
    let mut filter = Vec::new();
    if !own.is_empty() {
        let columns = DFSchema::try_from(Arc::clone(schema)).ok()?;
        for conjunct in own {
            filter.push(session.create_physical_expr(conjunct.clone(), &columns).ok()?);
        }
    }
    Some(RollUp { candidate: candidate.clone(), filter })
}

/// In the session of one plan: the tables that it reads faster by an index.
#[derive(Debug)]
pub(crate) struct WithoutRollUps(pub(crate) BTreeSet<TableId>);

/// In a session whose statement has disabled some rules.
#[derive(Debug)]
pub(crate) struct Hinted;

/// Checks the filters of the views that these table options declare.
///
/// # Errors
/// `Invalid`, naming the view: its filter cannot be planned, is not boolean, or does not always give the same result.
pub fn check_filters(session: &SessionState, schema: &SchemaRef, params: &BTreeMap<String, String>) -> Result<()> {
    let Some(declared) = params.get(MAINTAINED_AGGREGATES) else { return Ok(()) };
    for (index, view) in parse_views(declared).map_err(Error::invalid)?.iter().enumerate() {
        let Some(sql) = &view.filter else { continue };
        conjuncts(session, sql, schema).map_err(|error| {
            Error::invalid(format!("{MAINTAINED_AGGREGATES}[{index}].filter_sql `{sql}`: {}", error.message))
        })?;
    }
    Ok(())
}

/// The filters that a scan gets for this `WHERE`; `None` if no row can pass it.
fn conjuncts(session: &SessionState, sql: &str, schema: &SchemaRef) -> Result<Option<Vec<Expr>>> {
    let scan = LogicalPlanBuilder::scan("t", Arc::new(Columns(Arc::clone(schema))), None)?;
    // Sessions of both dialects share the result.
    let filter = passes::condition(session, SqlDialect::Ancho, sql, scan.plan())?;
    if let Some(other) = filter.get_type(scan.schema().as_ref()).ok().filter(|found| *found != DataType::Boolean) {
        return Err(Error::invalid(format!("it must be boolean, and is of type {other}")));
    }
    if filter.exists(|part| Ok(!is_fixed(part)))? {
        return Err(Error::invalid("it must depend only on the row: now() and random() are not supported"));
    }
    let plan = passes::run_on_plan(scan.filter(filter)?.project([lit(1_i64)])?.build()?)?;
    let mut found = None;
    canonicalize_keys(session.optimize(&plan)?)?.apply(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            found = Some(unnormalize_cols(scan.filters.iter().flat_map(split_conjunction).cloned()));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

fn is_fixed(part: &Expr) -> bool {
    !matches!(part, Expr::ScalarFunction(call) if call.func.signature().volatility != Volatility::Immutable)
}

/// Stands in for a table, which may not exist yet.
struct Columns(SchemaRef);

impl TableSource for Columns {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.0)
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> datafusion::error::Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }
}
