//! The last aggregate, `DISTINCT` or window of a bound query, if only steps on single rows follow it.
//!
//! The view stores its keys, so a refresh replaces the stored rows of each touched key. The former rows are never
//! computed again, and so may depend on ties and on the rounding of sums.
use std::{collections::BTreeSet, sync::Arc};

use ancho_core::alter::VIEW_STATE;
use ancho_semantics::{functions::view_state::is_hashed, workarounds::correlated::has_subquery};
use arrow::datatypes::DataType;
use datafusion::{
    common::internal_err,
    error::Result,
    execution::SessionState,
    logical_expr::{Distinct, DistinctOn, Expr, ExprSchemable, LogicalPlan, Sort, SubqueryAlias, Window},
};

use super::{
    plans::{column, columns, filter, hash_of, key_name, named_like, project, types_of, with_input},
    restrict::{Keys, reads_only},
    rules::partition_keys,
    weighted::Weighted,
};
use crate::reuse::bind;

/// See the module.
#[derive(Debug, Clone)]
pub(super) struct Top {
    input: LogicalPlan,
    /// Over `input`, each with the type that the analysis gives it.
    keys: Vec<(Expr, DataType)>,
    core: Core,
    /// The nodes that follow, in the order in which rows pass them.
    steps: Vec<LogicalPlan>,
}

#[derive(Debug, Clone)]
enum Core {
    /// Groups that merge their change.
    Weighted(Weighted),
    /// Groups that are computed again, and the positions of the keys among their columns.
    Groups(Box<LogicalPlan>, Vec<usize>),
    /// Windows or `DISTINCT ON`, which are the first steps.
    Partitions,
}

impl Top {
    pub(super) fn of(query: &LogicalPlan, session: &SessionState) -> Result<Option<Self>> {
        let (mut steps, mut node) = (Vec::new(), query);
        let (input, listed) = loop {
            let [input] = node.inputs()[..] else { return Ok(None) };
            if node.expressions().iter().any(has_subquery) || node.fetch()?.is_some() {
                return Ok(None);
            }
            match node {
                LogicalPlan::Projection(_)
                | LogicalPlan::Filter(_)
                | LogicalPlan::SubqueryAlias(_)
                | LogicalPlan::Sort(_) => {}
                LogicalPlan::Window(_) if matches!(input, LogicalPlan::Window(_)) => {}
                LogicalPlan::Window(_) => {
                    steps.push(node.clone());
                    break (input, common_partition_keys(&steps, input));
                }
                LogicalPlan::Distinct(Distinct::On(first)) => {
                    steps.push(node.clone());
                    break (input, first.on_expr.clone());
                }
                LogicalPlan::Distinct(Distinct::All(_)) => break (input, columns(input)),
                LogicalPlan::Aggregate(groups)
                    if !groups.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_)))
                        && groups.group_expr.len() + groups.aggr_expr.len() == groups.schema.fields().len() =>
                {
                    break (input, groups.group_expr.iter().cloned().map(Expr::unalias).collect());
                }
                _ => return Ok(None),
            }
            steps.push(node.clone());
            node = input;
        };
        steps.reverse();
        let (count, types) = (listed.len(), types_of(&listed, input, session)?);
        let usable = listed.into_iter().zip(types).enumerate().filter(|(_, (_, own))| is_hashed(own));
        let (positions, keys): (Vec<usize>, Vec<(Expr, DataType)>) = usable.unzip();
        let core = match node {
            LogicalPlan::Window(_) | LogicalPlan::Distinct(Distinct::On(_)) => Core::Partitions,
            _ => match Weighted::of(node, input, count, &used_columns(query, &steps), session)?
                .filter(|_| keys.len() == count)
            {
                Some(weighted) => Core::Weighted(weighted),
                None => Core::Groups(Box::new(node.clone()), positions),
            },
        };
        let is_usable = !keys.is_empty() || matches!(core, Core::Weighted(_));
        Ok(is_usable.then(|| Self { input: input.clone(), keys, core, steps }))
    }

    /// The same over the session's versions of the tables. The other nodes get their inputs when they are used.
    pub(super) fn rebound(&self, session: &SessionState) -> Result<Self> {
        Ok(Self { input: bind::tables(self.input.clone(), session)?, ..self.clone() })
    }

    pub(super) fn key_count(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn weighted(&self) -> Option<&Weighted> {
        if let Core::Weighted(weighted) = &self.core { Some(weighted) } else { None }
    }

    /// Whether a group may exist without being stored.
    pub(super) fn filters(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, LogicalPlan::Filter(_)))
    }

    /// The keys, and then all else that the view's rows depend on.
    pub(super) fn inputs(&self) -> Result<LogicalPlan> {
        self.inputs_of(self.input.clone())
    }

    fn inputs_of(&self, input: LogicalPlan) -> Result<LogicalPlan> {
        let values = match &self.core {
            Core::Weighted(weighted) => weighted.values(),
            Core::Groups(groups, _) => self.read_by(std::slice::from_ref(groups.as_ref())),
            Core::Partitions => self.read_by(&self.steps),
        };
        let values = [self.named_keys(self.keys.iter().map(|(key, _)| key.clone()), &input)?, values].concat();
        project(input, values)
    }

    /// The columns of the input that these nodes read, or pass on.
    fn read_by(&self, nodes: &[LogicalPlan]) -> Vec<Expr> {
        let mut values = Vec::new();
        for node in nodes {
            values.extend(node.expressions());
            match node {
                LogicalPlan::Window(_) | LogicalPlan::Filter(_) | LogicalPlan::Sort(_) => {}
                LogicalPlan::Projection(_) | LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(Distinct::On(_)) => {
                    let schema = self.input.schema();
                    let read = values.iter().flat_map(Expr::column_refs);
                    let read = Vec::from_iter(read.filter_map(|own| schema.maybe_index_of_column(own)));
                    let all = columns(&self.input).into_iter().enumerate();
                    return all.filter_map(|(at, own)| read.contains(&at).then_some(own)).collect();
                }
                _ => break,
            }
        }
        columns(&self.input)
    }

    fn named_keys(&self, values: impl Iterator<Item = Expr>, rows: &LogicalPlan) -> Result<Vec<Expr>> {
        let named = values.zip(&self.keys).enumerate();
        named.map(|(at, (value, (_, own)))| Ok(value.cast_to(own, rows.schema())?.alias(key_name(at)))).collect()
    }

    /// The view's rows, all or those of some keys. `names` are its visible columns.
    pub(super) fn rows(&self, only: Option<&Keys>, names: &[String]) -> Result<LogicalPlan> {
        let keys = Vec::from_iter(self.keys.iter().map(|(key, _)| key.clone()));
        let input = only.map_or_else(|| Ok(self.input.clone()), |only| only.restrict(&self.input, &keys))?;
        let (rows, keys) = match &self.core {
            Core::Weighted(weighted) => return self.of_states(weighted.states(self.inputs_of(input)?, None)?, names),
            Core::Groups(groups, positions) => {
                let rows = with_input(LogicalPlan::clone(groups), input)?;
                let all = columns(&rows);
                (rows, positions.iter().map(|at| all[*at].clone()).collect())
            }
            Core::Partitions => (input, keys),
        };
        let values = [columns(&rows), self.named_keys(keys.into_iter(), &rows)?].concat();
        self.finish(project(rows, values)?, names)
    }

    /// The view's rows for groups that are given by their hidden columns.
    pub(super) fn of_states(&self, states: LogicalPlan, names: &[String]) -> Result<LogicalPlan> {
        let Some(weighted) = self.weighted() else { return internal_err!("these groups have no states") };
        self.finish(weighted.results(states)?, names)
    }

    /// Takes rows through the steps, with their hidden columns.
    fn finish(&self, mut rows: LogicalPlan, names: &[String]) -> Result<LogicalPlan> {
        let all = rows.schema().fields().iter().map(|field| field.name().clone());
        let hidden = Vec::from_iter(all.filter(|name| name.ends_with(VIEW_STATE)));
        let named = |rows: &LogicalPlan, names: &[String]| -> Result<Vec<Expr>> {
            names.iter().map(|name| column(rows, name)).collect()
        };
        for step in &self.steps {
            let carried = named(&rows, &hidden)?;
            rows = match step {
                LogicalPlan::Projection(own) => {
                    project(rows, [named_like(own.expr.clone(), step.schema()), carried].concat())?
                }
                LogicalPlan::Filter(own) => filter(rows, own.predicate.clone())?,
                LogicalPlan::SubqueryAlias(own) => {
                    LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(Arc::new(rows), own.alias.clone())?)
                }
                LogicalPlan::Sort(own) => LogicalPlan::Sort(Sort { input: Arc::new(rows), ..own.clone() }),
                LogicalPlan::Window(own) => {
                    LogicalPlan::Window(Window::try_new(own.window_expr.clone(), Arc::new(rows))?)
                }
                LogicalPlan::Distinct(Distinct::On(own)) => {
                    let (keys, values) = (own.on_expr.clone(), [own.select_expr.clone(), carried].concat());
                    LogicalPlan::Distinct(Distinct::On(DistinctOn::try_new(
                        keys,
                        values,
                        own.sort_expr.clone(),
                        Arc::new(rows),
                    )?))
                }
                other => return internal_err!("{} is no step", other.display()),
            };
        }
        let (visible, hidden) = (named(&rows, names)?, named(&rows, &hidden)?);
        let hash = hash_of(hidden[..self.keys.len()].to_vec());
        project(rows, [visible, hidden, vec![hash]].concat())
    }
}

/// The positions of those columns of an aggregate that the query's result depends on. `steps` lead from one to the other.
fn used_columns(query: &LogicalPlan, steps: &[LogicalPlan]) -> BTreeSet<usize> {
    let mut used = BTreeSet::from_iter(0..query.schema().fields().len());
    for step in steps.iter().rev() {
        let values = match step {
            LogicalPlan::Projection(own) => {
                std::mem::take(&mut used).into_iter().filter_map(|at| own.expr.get(at).cloned()).collect()
            }
            _ => step.expressions(),
        };
        for input in step.inputs() {
            let read = values.iter().flat_map(Expr::column_refs);
            used.extend(read.filter_map(|own| input.schema().maybe_index_of_column(own)));
        }
    }
    used
}

/// The keys over `input` that all window functions among `steps` are partitioned by.
fn common_partition_keys(steps: &[LogicalPlan], input: &LogicalPlan) -> Vec<Expr> {
    let windows = steps.iter().filter(|step| matches!(step, LogicalPlan::Window(_)));
    let mut keys = partition_keys(&Vec::from_iter(windows.flat_map(LogicalPlan::expressions)));
    keys.retain(|key| reads_only(key, input.schema()));
    keys
}
