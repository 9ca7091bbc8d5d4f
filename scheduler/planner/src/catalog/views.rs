//! Inlines views.
//!
//! Each view is planned by itself, so no table or column of the statement around it can capture one of its names. The
//! plan then replaces the scan of the view, before any rewrite of logical plans runs.
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use ancho_control::state::{ClusterState, TableName, View};
use ancho_core::{
    dialect::SqlDialect,
    error::{Condition, Error, Result},
    limits::{too_complex, watch},
};
use ancho_macros::async_trait;
use ancho_sql::{
    ast::{clauses, duplicate_columns},
    parse::parse_unlocated,
    passes,
};
use arrow::datatypes::SchemaRef;
use datafusion::{
    catalog::Session,
    common::{Column, tree_node::TreeNodeRecursion},
    datasource::TableProvider,
    error::Result as DfResult,
    execution::SessionState,
    logical_expr::{
        Expr, LogicalPlan, Projection, TableType,
        sqlparser::ast::{SelectItem, SetExpr, Statement as Sql},
    },
    physical_plan::ExecutionPlan,
    sql::parser::Statement,
};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::{
    files,
    functions::{self, Lookup},
    guard::Guard,
    names::{Names, Relations},
    policies::Reached,
};
use crate::reads::ReadSet;

/// Most operators of a plan with views. Each use of a view counts as a copy of it.
const MAX_OPERATORS: usize = 20_000;
/// Most levels of those operators.
const MAX_DEPTH: usize = 2_000;
/// DataFusion's check of a plan visits an operator twice for each subquery expression around it.
const MAX_VISITS: usize = 2_500_000;
/// Views with more SQL than this may be too deep for a thread's own stack.
const SMALL_BYTES: usize = 1000;
const LARGE_STACK: usize = 256 << 20;

/// The query of a view, ready to be planned.
#[derive(Debug, Clone)]
pub struct ViewQuery {
    /// With qualified names, ready for the binder.
    pub statement: Statement,
    /// The tables and views that it names.
    pub reads: BTreeSet<TableName>,
    /// See [`View::bindings`].
    pub bindings: BTreeMap<String, String>,
    /// Its select list has a `*`, so its columns change with those of its tables.
    pub has_wildcard: bool,
}

impl ViewQuery {
    /// Parses the text after `AS`.
    ///
    /// # Errors
    /// It is no query, or is beyond a limit.
    pub fn parse(sql: &str, names: &Names<'_>) -> Result<Self> {
        SqlDialect::of_stored(sql).0.parse(|| Self::parse_in_dialect(sql, names))
    }

    fn parse_in_dialect(sql: &str, names: &Names<'_>) -> Result<Self> {
        let no_query = || Error::invalid("a view must be a query that changes nothing");
        let Statement::Statement(mut sql) = parse_unlocated(sql, |parser| Ok(parser.parse_statement()?))? else {
            return Err(no_query());
        };
        passes::run_on_statement(&mut sql)?;
        if matches!(names, Names::View(_)) {
            clauses::restore_cross_joins(&mut sql);
        }
        let Relations { counts, bindings } = names.qualify(&mut sql)?;
        let Sql::Query(query) = &*sql else { return Err(no_query()) };
        let mut first = query.body.as_ref();
        let has_wildcard = loop {
            first = match first {
                SetExpr::Query(inner) => inner.body.as_ref(),
                SetExpr::SetOperation { left, .. } => left.as_ref(),
                SetExpr::Select(select) if select.into.is_none() => {
                    break select.projection.is_empty() || select.projection.iter().any(is_wildcard);
                }
                SetExpr::Values(_) => break false,
                _ => return Err(no_query()),
            };
        };
        Ok(Self { statement: Statement::Statement(sql), reads: counts.into_keys().collect(), bindings, has_wildcard })
    }
}

fn is_wildcard(item: &SelectItem) -> bool {
    matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..))
}

/// The views that one session has planned, as an extension of it.
#[derive(Debug)]
pub(super) struct PlannedViews {
    pub(super) state: Arc<ClusterState>,
    planned: Mutex<HashMap<TableName, Arc<ViewTable>>>,
    /// Those that are being planned. Only through a policy can a view lead back to itself.
    open: Mutex<Vec<TableName>>,
    are_large: AtomicBool,
}

impl PlannedViews {
    pub(super) fn new(state: Arc<ClusterState>) -> Self {
        Self { state, planned: Mutex::default(), open: Mutex::default(), are_large: AtomicBool::new(false) }
    }

    pub(super) fn get(&self, schema: &str, table: &str) -> Option<Arc<dyn TableProvider>> {
        let planned = self.planned.lock();
        if planned.is_empty() {
            return None;
        }
        let view = planned.get(&TableName { schema: schema.to_owned(), table: table.to_owned() })?;
        Some(Arc::clone(view) as Arc<dyn TableProvider>)
    }

    async fn plan(&self, session: &SessionState, view: &Arc<View>) -> Result<()> {
        let mut statement = ViewQuery::parse(&view.sql, &Names::View(view))?.statement;
        self.check_copies(&relations(&mut statement)?)?;
        let tag = format!("_view{}", self.planned.lock().len());
        let unguarded = Guard::for_view(session, &self.state, &view.name);
        let session = unguarded.as_deref().unwrap_or(session);
        let in_dialect = with_dialect(session, SqlDialect::of_stored(&view.sql).0);
        let session = in_dialect.as_deref().unwrap_or(session);
        let in_public = functions::has_calls(&view.bindings).then(|| Lookup::Public.apply(session)).flatten();
        let session = in_public.as_deref().unwrap_or(session);
        self.reserve_for_calls(session, &mut statement).await;
        self.plan_for_policies(session, &mut statement).await?;
        let plan = with_columns(files::plan_tagged(session, statement, &tag, false).await?, view)?;
        let (operators, schema) = (check_size(&plan)?, Arc::clone(plan.schema().inner()));
        let table = ViewTable { schema, plan: Some(plan), operators, ..ViewTable::described(view) };
        self.planned.lock().insert(view.name.clone(), Arc::new(table));
        Ok(())
    }

    /// Plans the views among `names`, and those below them. Returns whether there are any.
    async fn plan_below(&self, session: &SessionState, names: &[&TableName]) -> Result<bool> {
        let below = self.state.views_below(names.iter().copied())?;
        if below.iter().map(|view| view.sql.len()).sum::<usize>() > SMALL_BYTES {
            self.are_large.store(true, Ordering::Relaxed);
            reserve_stack().await;
        }
        for view in &below {
            if let Some(reads) = session.config().get_extension::<ReadSet>() {
                reads.record_view(view);
            }
            if self.planned.lock().contains_key(&view.name) {
                continue;
            }
            watch::checkpoint()?;
            if self.open.lock().contains(&view.name) {
                let text = format!("infinite recursion detected in a policy that reads view {}", view.name);
                return Err(Error::invalid(text).with(Condition::PolicyRecursion));
            }
            self.open.lock().push(view.name.clone());
            let planned = Box::pin(self.plan(session, view)).await;
            self.open.lock().retain(|open| *open != view.name);
            planned.map_err(|error| error.context(&format!("view {}", view.name)))?;
        }
        Ok(!below.is_empty())
    }

    /// Plans the views that the policies of a statement's tables read.
    fn plan_for_policies<'a>(
        &'a self,
        session: &'a SessionState,
        statement: &mut Statement,
    ) -> BoxFuture<'a, Result<bool>> {
        let reads = Reached::by(session, statement).reads;
        Box::pin(async move { self.plan_below(session, &Vec::from_iter(&reads)).await })
    }

    /// The bodies of functions make a statement deeper than its text, as views do.
    async fn reserve_for_calls(&self, session: &SessionState, statement: &mut Statement) {
        let Statement::Statement(sql) = statement else { return };
        let called = functions::called(session, sql);
        let are_nested = called.iter().any(|function| !function.bindings.is_empty());
        if are_nested || called.iter().map(|function| function.sql.len()).sum::<usize>() > SMALL_BYTES {
            self.are_large.store(true, Ordering::Relaxed);
            reserve_stack().await;
        }
    }

    /// Checks the size that a plan will have, before anything walks over it.
    fn check_copies(&self, counts: &BTreeMap<TableName, usize>) -> Result<()> {
        let planned = self.planned.lock();
        let copies = counts.iter().filter_map(|(name, count)| Some(planned.get(name)?.operators * count));
        within(copies.sum(), MAX_OPERATORS, OPERATORS)
    }
}

/// `None` if that is the session's own.
fn with_dialect(session: &SessionState, dialect: SqlDialect) -> Option<Box<SessionState>> {
    (SqlDialect::of(session.config()) != dialect).then(|| {
        let mut session = Box::new(session.clone());
        session.config_mut().set_extension(Arc::new(dialect));
        session
    })
}

fn relations(statement: &mut Statement) -> Result<BTreeMap<TableName, usize>> {
    match statement {
        Statement::Statement(sql) => Ok(Names::Public.qualify(sql)?.counts),
        _ => Ok(BTreeMap::new()),
    }
}

/// Plans the views that a statement reads, so that the session's catalog has them. Returns whether there are any.
pub(super) async fn prepare(session: &SessionState, statement: &mut Statement) -> Result<bool> {
    let Some(views) = session.config().get_extension::<PlannedViews>() else { return Ok(false) };
    views.reserve_for_calls(session, statement).await;
    if views.state.views().next().is_none() {
        return Ok(false);
    }
    let counts = relations(statement)?;
    let has_views = views.plan_below(session, &Vec::from_iter(counts.keys())).await?;
    views.plan_for_policies(session, statement).await?;
    views.check_copies(&counts)?;
    Ok(has_views)
}

/// Whether the views that the session has inlined need more stack than the text of its statement suggests.
#[must_use]
pub fn are_large(session: &SessionState) -> bool {
    session.config().get_extension::<PlannedViews>().is_some_and(|views| views.are_large.load(Ordering::Relaxed))
}

/// Continues the statement on a stack for large views.
pub(crate) async fn reserve_stack() {
    watch::require_stack(LARGE_STACK);
    tokio::task::yield_now().await;
}

/// The plan with exactly the columns that the view was created with.
pub fn with_columns(plan: LogicalPlan, view: &View) -> Result<LogicalPlan> {
    let (schema, wanted) = (Arc::clone(plan.schema()), view.columns.0.fields());
    let shown = duplicate_columns::shown(schema.as_arrow());
    let position = |index: usize| match view.outputs.get(index) {
        None => (shown.fields().len() == wanted.len()).then_some(index),
        Some(output) => {
            let namesakes = view.outputs[..index].iter().filter(|earlier| *earlier == output).count();
            (0..shown.fields().len()).filter(|at| shown.field(*at).name() == output).nth(namesakes)
        }
    };
    let mut columns = Vec::with_capacity(wanted.len());
    for (index, field) in wanted.iter().enumerate() {
        let Some(position) = position(index) else {
            let text = format!("its query no longer has column {}; replace the view", field.name());
            return Err(Error::invalid(text).with(Condition::UnknownColumn));
        };
        let column = Column::from(schema.qualified_field(position));
        let is_named = column.name == *field.name();
        columns.push(if is_named { Expr::Column(column) } else { Expr::Column(column).alias(field.name()) });
    }
    Ok(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(plan))?))
}

const OPERATORS: &str = "operators; each use of a view counts as a copy of it";

/// The number of operators of a plan with views.
pub(super) fn check_size(plan: &LogicalPlan) -> Result<usize> {
    let mut size = Size::default();
    size.add(plan, 1, 1)?;
    Ok(size.operators)
}

#[derive(Default)]
struct Size {
    operators: usize,
    visits: usize,
}

impl Size {
    fn add(&mut self, node: &LogicalPlan, depth: usize, visits: usize) -> Result<()> {
        self.operators += 1;
        self.visits += visits;
        within(self.operators, MAX_OPERATORS, OPERATORS)?;
        within(self.visits, MAX_VISITS, "planning steps for nested subqueries; use joins")?;
        within(depth, MAX_DEPTH, "levels of operators")?;
        node.apply_subqueries(|subquery| {
            self.add(subquery, depth + 1, visits * 2)?;
            Ok(TreeNodeRecursion::Continue)
        })?;
        node.inputs().into_iter().try_for_each(|input| self.add(input, depth + 1, visits))
    }
}

fn within(value: usize, limit: usize, what: &str) -> Result<()> {
    if value <= limit {
        return Ok(());
    }
    Err(too_complex(format!("with its views expanded, the query exceeds the limit of {limit} {what}")))
}

/// A view in the catalog. Without a plan it can only be listed and described.
#[derive(Debug)]
pub(super) struct ViewTable {
    view: Arc<View>,
    definition: String,
    schema: SchemaRef,
    plan: Option<LogicalPlan>,
    operators: usize,
}

impl ViewTable {
    pub(super) fn described(view: &Arc<View>) -> Self {
        let definition = SqlDialect::shown(&view.sql).into_owned();
        Self { view: Arc::clone(view), definition, schema: Arc::clone(&view.columns.0), plan: None, operators: 0 }
    }
}

#[async_trait]
impl TableProvider for ViewTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::View
    }

    fn get_table_definition(&self) -> Option<&str> {
        Some(&self.definition)
    }

    fn get_logical_plan(&self) -> Option<Cow<'_, LogicalPlan>> {
        self.plan.as_ref().map(Cow::Borrowed)
    }

    async fn scan(
        &self,
        _: &dyn Session,
        _: Option<&Vec<usize>>,
        _: &[Expr],
        _: Option<usize>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let error = Error::unsupported(format!("view {} cannot be read in this place", self.view.name));
        Err(error.into())
    }
}
