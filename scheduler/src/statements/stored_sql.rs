//! Stored SQL whose value differs between 0.3.0 and today.
//!
//! From cluster version 5 on, stored text [names its release](SqlDialect). Any other has the meaning of 0.3.0. Binding a text
//! in both meanings tells whether that matters.
use std::sync::Arc;

use ancho_control::state::{ClusterState, ConstraintKind, Table, details::Expression, functions::Function};
use ancho_core::{dialect::SqlDialect, error::Result, partition::PartitionSpec, release::ClusterVersion};
use ancho_planner::{
    catalog::{files, functions, names::Names, views::ViewQuery},
    distribute::topology::Topology,
};
use arrow::datatypes::{Field, Schema};
use datafusion::{execution::SessionState, logical_expr::LogicalPlan};
use futures::future::BoxFuture;

use super::show_create::identifier;
use crate::write::expressions::{assigned_to, of_one_row};

/// What a text is bound as.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Place<'a> {
    Query(&'a Names<'a>),
    Body(&'a Function),
    /// An expression over a row with these columns.
    Row(&'a Schema),
    /// The same as the value of a column.
    Value(&'a Schema, &'a Field),
}

impl<'a> Place<'a> {
    /// What the cluster may store for a valid text. Nodes of 0.3.0 may evaluate it until the upgrade is finalized.
    ///
    /// # Errors
    /// They would give it another value.
    pub(crate) fn storable(self, session: &'a SessionState, sql: String) -> BoxFuture<'a, Result<String>> {
        Box::pin(async move {
            let topology = session.config().get_extension::<Topology>();
            let Some(topology) = topology.filter(|topology| topology.state.cluster_version() < ClusterVersion::V5)
            else {
                return Ok(sql);
            };
            let former = SqlDialect::shown(&sql).into_owned();
            if SqlDialect::names_release(&former) || (former != sql && self.differs(session, &former, &sql).await) {
                require_release(&topology.state)?;
            }
            Ok(former)
        })
    }

    /// Stored text as a statement must write it to get the same values.
    pub(super) async fn printed(self, session: &SessionState, stored: &str) -> String {
        let (dialect, text) = SqlDialect::of_stored(stored);
        let named = |dialect: SqlDialect| match self {
            Self::Query(_) | Self::Body(_) => dialect.query(text),
            Self::Row(_) | Self::Value(..) => dialect.expression(text),
        };
        let is_affected = dialect.is_former() && self.differs(session, stored, &named(dialect.current())).await;
        if is_affected { named(dialect) } else { SqlDialect::shown(stored).into_owned() }
    }

    /// Also if that cannot be told.
    async fn differs(self, session: &SessionState, former: &str, current: &str) -> bool {
        let Ok(former) = self.bound(session, former).await else { return true };
        !self.bound(session, current).await.is_ok_and(|current| current == former)
    }

    fn bound<'b>(self, session: &'b SessionState, sql: &'b str) -> BoxFuture<'b, Result<LogicalPlan>>
    where
        'a: 'b,
    {
        Box::pin(async move {
            match self {
                Self::Query(names) => {
                    let mut session = Box::new(session.clone());
                    session.config_mut().set_extension(Arc::new(SqlDialect::of_stored(sql).0));
                    let statement = ViewQuery::parse(sql, names)?.statement;
                    files::plan(&session, statement).await
                }
                Self::Body(function) => {
                    functions::bound(session, &Function { sql: sql.to_owned(), ..function.clone() })
                }
                Self::Row(row) => of_one_row(session, row, &[sql]).await.map(LogicalPlan::Projection),
                Self::Value(row, column) => {
                    assigned_to(session, row, &[(column, sql)]).await.map(LogicalPlan::Projection)
                }
            }
        })
    }
}

fn require_release(state: &ClusterState) -> Result<()> {
    state.require(ClusterVersion::V5, "storing an expression that had another value in 0.3.0")
}

/// # Errors
/// Nodes of 0.3.0 may still have to compute these partitions, and would find others.
pub(super) fn check_partitioning(state: &ClusterState, spec: &PartitionSpec) -> Result<()> {
    if spec.names_release() { require_release(state) } else { Ok(()) }
}

/// The table with each expression as a statement must write it. It is only to be printed.
pub(super) async fn printable(session: &SessionState, table: &Table) -> Result<Table> {
    let (mut constraints, mut generation, row) = (table.constraints()?, table.generation()?, &*table.schema.0);
    for column in row.fields() {
        if let Some(sql) = constraints.defaults.get_mut(column.name()) {
            *sql = Place::Value(row, column).printed(session, sql).await;
        }
        if let Some(generated) = generation.expressions.get_mut(column.name()) {
            generated.sql = Place::Value(row, column).printed(session, &generated.sql).await;
        }
    }
    for (name, constraint) in &mut constraints.named {
        match (constraint.kind(), constraints.details.indexes.get_mut(name)) {
            (ConstraintKind::Check(sql), _) => constraint.check = Some(Place::Row(row).printed(session, sql).await),
            (ConstraintKind::UniqueKeys(keys), Some(index)) if !SqlDialect::names_release(keys) => {
                let dialect = SqlDialect::of_stored(keys).0;
                let parts = Vec::from_iter(index.keys.iter_mut().map(|key| &mut key.value).chain(&mut index.predicate));
                for part in parts {
                    let stored = dialect.stored_expression(&part.sql(identifier));
                    let printed = Place::Row(row).printed(session, &stored).await;
                    if printed != stored {
                        *part = Expression(vec![printed]);
                    }
                }
            }
            _ => {}
        }
    }
    let mut printable = table.clone();
    printable.partition_spec.expressions = table.partition_spec.printed(&table.schema.0);
    constraints.store(&mut printable.params)?;
    generation.store(&mut printable.params).map(|()| printable)
}
