//! Incremental refreshes of materialized views: from the changes of the inputs to the rows that the view gains and loses.
//!
//! A *change* of a plan is a plan with the same columns and a weight, which says how many copies of the row come or go.
//!
//! * `support` – which queries have a change
//! * `top` – the topmost aggregate or window, whose keys the view stores; `weighted`: aggregates that merge their change
//! * `inputs` – the present rows, the former rows and the change of each scan
//! * `rules` – the change of each kind of node; `restrict`: a plan's rows for some keys only
//! * `meaning` – tells when a query is no longer the one that the stored rows come from
//! * `edits` – which stored rows go, and which rows come
//! * `run` – runs the queries of one refresh; everything else is pure
mod edits;
mod inputs;
mod meaning;
mod plans;
mod restrict;
mod rules;
mod run;
mod support;
mod top;
mod weighted;

use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::{InputIndex, Table};
use ancho_core::{alter::VIEW_HASH, error::Error, tree::Tree};
use arrow::datatypes::{DataType, Field, FieldRef, Schema};
use datafusion::{
    common::{
        alias::AliasGenerator,
        tree_node::{Transformed, TransformedResult},
    },
    logical_expr::{Expr, LogicalPlan, expr_rewriter::unnormalize_cols},
};
use futures::future::BoxFuture;

pub use self::{
    inputs::Inputs,
    run::{Fit, Refresh},
    support::is_immutable,
};
use self::{
    meaning::meaning_of,
    plans::{Numbers, column, columns, hash_of, project, with_input},
    restrict::Keys,
    top::Top,
};
use crate::{
    attempt::Attempt,
    catalog::{
        definition::{dataset_schema, stored_schema},
        time_zone,
    },
    distribute::topology::Topology,
    optimizer::view_indexes::{LastChoice, needed},
    reads::{ReadSet, Scan},
    refusal::PlanResult,
    reuse::{bind, derived::DerivedPlans},
    scans::for_each_scan,
};

/// A query whose stored result can be refreshed incrementally, at the versions of one attempt.
#[derive(Debug, Clone)]
pub struct Incremental {
    /// Without one, the view is a multiset of rows, each found by the hash of its values.
    top: Option<Top>,
    /// The names of the visible columns.
    names: Vec<String>,
    hidden: Vec<FieldRef>,
    rows: LogicalPlan,
    /// The optimized plan whose change a refresh starts from: what the top reads, or else all rows.
    changing: LogicalPlan,
    tables: Vec<Arc<Table>>,
    meaning: String,
    shared: Arc<Shared>,
}

/// What serves all refreshes by one plan.
#[derive(Debug)]
struct Shared {
    /// It has made the aliases in `changing`, which plans that are derived later must not repeat.
    aliases: Arc<AliasGenerator>,
    plans: DerivedPlans,
    indexes: LastChoice,
}

impl Incremental {
    /// Of a bound query, whose result is stored in the columns `visible`.
    ///
    /// # Errors
    /// `Unsupported`, with the reason, if each refresh must run the whole query.
    pub fn new(attempt: &Attempt, query: &LogicalPlan, visible: &Schema, fit: Fit<'_>) -> PlanResult<Self> {
        let session = attempt.session();
        support::check_bound(query)?;
        support::check_columns(visible)?;
        let names = Vec::from_iter(visible.fields().iter().map(|field| field.name().clone()));
        let top = Top::of(query, session)?;
        let rows = match &top {
            Some(top) => top.rows(None, &names)?,
            None => {
                let values = names.iter().map(|name| column(query, name)).collect::<Result<Vec<Expr>, _>>()?;
                let hash = hash_of(values.clone());
                project(query.clone(), [values, vec![hash]].concat())?
            }
        };
        let all = rows.schema().fields();
        let state = Schema::new(all[names.len()..all.len() - 1].to_vec());
        let stored = dataset_schema(&stored_schema(&time_zone::stored(&state, session), true), &BTreeMap::new())?;
        if stored.fields().len() != state.fields().len() {
            return Err(Error::unsupported("a key of the query has a type that cannot be stored").into());
        }
        let hash = Arc::new(Field::new(VIEW_HASH, DataType::Int64, true));
        let hidden = Vec::from_iter(stored.fields().iter().cloned().chain([hash]));
        let changing = attempt.optimized(match &top {
            Some(top) => top.inputs()?,
            None => fit(rows.clone(), &[visible.fields().to_vec(), hidden.clone()].concat())?,
        })?;
        support::check_optimized(&changing)?;
        let (tables, meaning) = (tables_of(attempt, &changing)?, meaning_of(&rows)?);
        let aliases = Arc::clone(&session.execution_props().alias_generator);
        let shared = Arc::new(Shared { aliases, plans: DerivedPlans::default(), indexes: LastChoice::default() });
        Ok(Self { top, names, hidden, rows, changing, tables, meaning, shared })
    }

    /// The same for a later attempt, on whose state the bound query is valid.
    ///
    /// # Errors
    /// Only what building a plan can raise.
    pub fn rebound(&self, attempt: &Attempt) -> PlanResult<Self> {
        let session = attempt.session();
        let top = self.top.as_ref().map(|top| top.rebound(session)).transpose()?;
        let (rows, changing) =
            (bind::tables(self.rows.clone(), session)?, bind::tables(self.changing.clone(), session)?);
        let (names, hidden, tables) = (self.names.clone(), self.hidden.clone(), tables_of(attempt, &changing)?);
        Ok(Self {
            top,
            names,
            hidden,
            rows,
            changing,
            tables,
            meaning: self.meaning.clone(),
            shared: Arc::clone(&self.shared),
        })
    }

    /// An estimate of the memory of the plans that its refreshes have derived.
    #[must_use]
    pub fn derived_bytes(&self) -> usize {
        self.shared.plans.bytes()
    }

    /// Counts what a full refresh would read as read. The result depends on that, however little a refresh reads.
    ///
    /// # Errors
    /// Only what walking a plan can raise.
    pub fn record_reads(&self, reads: &ReadSet) -> PlanResult<()> {
        Ok(for_each_scan(&self.changing, |scan| {
            let Some(table) = inputs::table_of(scan) else { return };
            let (partitions, filters) =
                (Vec::from_iter(table.partitions.values()), unnormalize_cols(scan.filters.clone()));
            let projection = scan.projection.as_ref();
            reads.record(table, &Scan { partitions: &partitions, projection, filters: &filters, is_in_utc: false });
        })?)
    }

    /// The columns that the view stores behind its visible ones.
    #[must_use]
    pub fn hidden(&self) -> &[FieldRef] {
        &self.hidden
    }

    /// The bound plan of a full refresh: the visible and the hidden columns.
    ///
    /// # Errors
    /// It cannot be planned, so the view should do without hidden columns.
    pub fn rows(&self, attempt: &Attempt) -> PlanResult<LogicalPlan> {
        attempt.analyzed(self.rows.clone())?;
        Ok(self.rows.clone())
    }

    /// The tables that it reads, each once.
    #[must_use]
    pub fn tables(&self) -> &[Arc<Table>] {
        &self.tables
    }

    /// A text that differs if the same rows of the inputs may give another result, as after a new policy or function.
    #[must_use]
    pub fn meaning(&self) -> &str {
        &self.meaning
    }

    /// The indexes that its refreshes need in its tables, of which it `has` these.
    ///
    /// # Errors
    /// Only what building a plan can raise.
    pub fn indexes<'a>(
        &'a self,
        attempt: &'a Attempt,
        has: &'a [InputIndex],
    ) -> BoxFuture<'a, PlanResult<Vec<InputIndex>>> {
        Box::pin(async move {
            if self.shared.indexes.holds(&self.tables, has) {
                return Ok(has.to_vec());
            }
            let plan = self.lookups()?;
            let indexes = needed(attempt, &plan, has).await;
            self.shared.indexes.set(&self.tables, &indexes);
            Ok(indexes)
        })
    }

    /// A plan, not to be run, with a join on each key by which refreshes look rows up.
    fn lookups(&self) -> PlanResult<LogicalPlan> {
        let numbers = Numbers::default();
        let by_keys = |rows: &LogicalPlan, keys: &[Expr]| Keys::none(rows, keys, &numbers)?.restrict(rows, keys);
        let plan = inputs::with_expired(self.changing.clone())?.transform_up(|node| {
            let Some((input, keys)) = rules::keyed_input(&node) else { return Ok(Transformed::no(node)) };
            let input = by_keys(input, &keys)?;
            with_input(node, input).map(Transformed::yes)
        });
        let plan = plan.data()?;
        let recomputes = |top: &&Top| top.weighted().is_none_or(|weighted| weighted.has_extremes() || top.filters());
        Ok(match self.top.as_ref().filter(recomputes) {
            Some(top) => by_keys(&plan, &columns(&plan)[..top.key_count()])?,
            None => plan,
        })
    }
}

fn tables_of(attempt: &Attempt, plan: &LogicalPlan) -> PlanResult<Vec<Arc<Table>>> {
    let topology = attempt.session().config().get_extension::<Topology>();
    let topology = topology.ok_or_else(|| Error::internal("a view is planned outside a query"))?;
    let mut tables: Vec<Arc<Table>> = Vec::new();
    for_each_scan(plan, |scan| tables.extend(inputs::table_of(scan).cloned()))?;
    for table in &tables {
        if topology.state.tables.get(&table.id).is_none_or(|now| now.version != table.version) {
            return Err(Error::unsupported(format!("the query reads a former version of {}", table.name)).into());
        }
    }
    tables.sort_by_key(|table| table.id);
    tables.dedup_by_key(|table| table.id);
    Ok(tables)
}
