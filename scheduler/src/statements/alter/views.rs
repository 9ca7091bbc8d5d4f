//! The views that a change of their table concerns: they go with a column that is dropped with `CASCADE`,
//! follow a rename, and keep a column from being converted.
use std::{collections::BTreeSet, sync::Arc};

use ancho_control::state::{
    ClusterState, Command, DropBehavior, KEY_NAME, ObjectChange, Schema, Table, TableName, View, definitions::Step,
};
use ancho_core::{
    alter::ColumnChange,
    dialect::{SqlDialect, folded},
    error::{Condition, Error, Result},
    release::ClusterVersion,
    spec::query::StoredQuery,
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::{
    collations::OnlyDefining,
    names::Names,
    views::{ViewQuery, with_columns},
};
use futures::{FutureExt, future::BoxFuture};

use super::{parse::Action, plan::DROPPED, view_text};
use crate::{context::StatementContext, datasets::queries::plan::as_view, statements::constraints::names::name_key};

/// The views of any kind that name a table or view.
fn readers(state: &ClusterState, name: &TableName) -> Result<Vec<View>> {
    let mut all = Vec::new();
    for dependent in state.dependent_views(&BTreeSet::from([name.clone()])) {
        all.extend(Some(view_of(state, &dependent)?).filter(|view| view.reads.contains(name)));
    }
    Ok(all)
}

/// A view, or the plain one with the query of a materialized view.
fn view_of(state: &ClusterState, name: &TableName) -> Result<View> {
    match state.table(name).and_then(|table| table.dataset.as_ref()) {
        Some(dataset) => Ok(View { name: name.clone(), ..as_view(&dataset.spec()?)? }),
        None => state.existing_view(name).map(|view| View::clone(view)),
    }
}

/// A table, if the name of its primary key comes from its own.
fn with_unnamed_key<'a>(state: &'a ClusterState, name: &TableName) -> Option<&'a Arc<Table>> {
    let table = state.table(name).filter(|table| table.dataset.is_none())?;
    (!table.primary_key.is_empty() && !table.params.contains_key(KEY_NAME)).then_some(table)
}

impl StatementContext {
    /// Until tables can be swapped, programs of the dialect `ancho` do that by renames.
    fn views_follow(&self, state: &ClusterState) -> bool {
        state.cluster_version() >= ClusterVersion::V5 || self.dialect().is_postgresql()
    }

    /// Renames a table or a view of any kind. Views follow, and a primary key keeps its name.
    pub(crate) fn rename_relation<'a>(&'a self, command: Command, caller: &'a Caller) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let names = match &command {
                Command::RenameTable { name, to, .. } => Some((name, to)),
                Command::ChangeObjects(change) => match change.as_ref() {
                    ObjectChange::RenameView { name, to, .. } => Some((name, to)),
                    _ => None,
                },
                _ => None,
            };
            let state = self.state().await?;
            let has_more = |name: &TableName| {
                let is_read = !state.dependent_views(&BTreeSet::from([name.clone()])).is_empty();
                state.has_relation(name) && (is_read || with_unnamed_key(&state, name).is_some())
            };
            let Some((name, to)) = names.filter(|(name, _)| self.views_follow(&state) && has_more(name)) else {
                return self.define(command, caller).await;
            };
            let command = &command;
            let steps = |engine: Self| {
                let steps = async move {
                    if let Some(table) = with_unnamed_key(&*engine.state().await?, name) {
                        engine.define(name_key(table, table.key_name()), &caller.unnamed()).await?;
                    }
                    engine.define(command.clone(), &caller.unnamed()).await?;
                    let state = engine.state().await?;
                    for view in readers(&state, name)? {
                        engine.replace_view(view_text::with_relation(&view, name, to)?).await?;
                    }
                    Ok::<u64, Error>(0)
                };
                steps.boxed()
            };
            self.atomically(caller, steps).await
        })
    }

    /// Its owner, grants and comments stay, whoever renames what it reads.
    async fn replace_view(&self, view: View) -> Result<()> {
        let state = self.state().await?;
        if let Some((table, dataset)) = state.table(&view.name).and_then(|table| Some((table, table.dataset.as_ref()?)))
        {
            let (View { sql, outputs, bindings, reads, .. }, mut spec) = (view, dataset.spec()?);
            let reads = reads.into_iter().map(|name| (name.schema, name.table)).collect();
            spec.set_query(&StoredQuery { sql, reads, bindings, outputs, ..spec.query().unwrap_or_default() })?;
            let (id, params, definition) = (table.id, table.params.clone(), Some(spec.definition()));
            let command = Command::SetParams { table: id, schema_version: table.schema_version, params, definition };
            return self.defer(Step::Alter { table: id, command: Box::new(command) }).await;
        }
        let change = ObjectChange::CreateView { view, or_replace: true, if_not_exists: false };
        self.defer(Step::Apply(Box::new(Command::ChangeObjects(Box::new(change))))).await
    }

    /// Whether [`Self::update_views`] may have something to do.
    pub(super) fn concerns_views(&self, state: &ClusterState, table: &Table, actions: &[Action], copies: bool) -> bool {
        let concerns = |action: &Action| match action {
            Action::RenameColumn { .. } => self.views_follow(state),
            Action::ChangeType { .. } => copies,
            Action::DropColumn { .. } => true,
            _ => false,
        };
        actions.iter().any(concerns) && !state.dependent_views(&BTreeSet::from([table.name.clone()])).is_empty()
    }

    /// Changes or drops views as steps of the transaction, before the actions change `table`.
    pub(super) fn update_views<'a>(
        &'a self,
        state: &'a Arc<ClusterState>,
        table: &'a Table,
        actions: &'a [Action],
        copies: bool,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if !self.concerns_views(state, table, actions, copies) {
                return Ok(());
            }
            // With the renames so far, as the views have them.
            let mut table = table.clone();
            for action in actions {
                match action {
                    Action::RenameColumn { name, to } if table.schema.0.index_of(name).is_ok() => {
                        let state = with_table(&*self.state().await?, table.clone());
                        for view in readers(&state, &table.name)?.iter().filter(|_| self.views_follow(&state)) {
                            // A view that lacks a column may be waiting for this one to take its name.
                            if let Some(edited) = view_text::with_column(&state, view, &table, (name, to))?
                                && !self.lacks_column(&state, &view.name).boxed().await
                            {
                                self.replace_view(edited).await?;
                            }
                        }
                        // A column that the statement drops may have had the name.
                        table = renamed(&table, to, &format!("{DROPPED}_{to}")).unwrap_or(table);
                        table = renamed(&table, name, to)?;
                    }
                    Action::DropColumn { name, cascades, .. } if table.schema.0.index_of(name).is_ok() => {
                        self.drop_users(&table, name, *cascades).boxed().await?;
                    }
                    // A view goes on working over a wider type.
                    Action::ChangeType { column, .. } if copies => {
                        let name = folded(&column.name);
                        if let Some(view) = self.users_of(&table, &name).boxed().await?.first() {
                            let text = format!(
                                "column {name} cannot be converted while view {view} uses it; drop the view first"
                            );
                            return Err(Error::unsupported(text));
                        }
                    }
                    _ => {}
                }
            }
            Ok(())
        })
    }

    /// The views that work with a column, and not without it.
    async fn users_of(&self, table: &Table, column: &str) -> Result<BTreeSet<TableName>> {
        let state = self.state().await?;
        let views = state.dependent_views(&BTreeSet::from([table.name.clone()]));
        if views.is_empty() || table.schema.0.index_of(column).is_err() {
            return Ok(BTreeSet::new());
        }
        let (with, without) = (with_table(&state, table.clone()), with_table(&state, renamed(table, column, DROPPED)?));
        let mut users = BTreeSet::new();
        for view in views {
            if self.lacks_column(&without, &view).boxed().await && self.plan_view(&with, &view).boxed().await.is_ok() {
                users.insert(view);
            }
        }
        Ok(users)
    }

    /// Drops the views that use a column, and those over them.
    async fn drop_users(&self, table: &Table, column: &str, cascades: bool) -> Result<()> {
        let (state, mut users) = (self.state().await?, self.users_of(table, column).await?);
        if let Some(view) = users.first().filter(|_| !cascades) {
            let text = format!("view {view} depends on column {column}; drop it first, or write CASCADE");
            return Err(Error::invalid(text).with(Condition::HasDependents));
        }
        users.extend(state.dependent_views(&users));
        for name in users {
            self.request.notices.add(format!("drop cascades to view {name}"));
            let command = if state.is_materialized_view(&name) {
                Command::DropTable { name, if_exists: true }
            } else {
                let drop = ObjectChange::DropViews { names: vec![name], if_exists: true, behavior: DropBehavior::Keep };
                Command::ChangeObjects(Box::new(drop))
            };
            self.define(command, &Caller::default()).boxed().await?;
        }
        Ok(())
    }

    async fn lacks_column(&self, state: &Arc<ClusterState>, view: &TableName) -> bool {
        self.plan_view(state, view).boxed().await.is_err_and(|error| error.has_condition(Condition::UnknownColumn))
    }

    /// Binds the query of a view of any kind, whoever may read it.
    pub(super) async fn plan_view(&self, state: &Arc<ClusterState>, name: &TableName) -> Result<()> {
        let view = view_of(state, name)?;
        let query = ViewQuery::parse(&view.sql, &Names::View(&view))?;
        let dialect = Arc::new(SqlDialect::of_stored(&view.sql).0);
        let attempt =
            self.as_cluster().announcing(state)?.with_extension(dialect).with_extension(Arc::new(OnlyDefining));
        with_columns(attempt.logical(query.statement, None).boxed().await?, &view).map(drop)
    }
}

fn renamed(table: &Table, name: &str, to: &str) -> Result<Table> {
    let (rename, mut table) = (ColumnChange::Rename { name: name.to_owned(), to: to.to_owned() }, table.clone());
    table.schema = Schema(rename.apply(&table.schema.0)?);
    table.follow_rename(&rename);
    Ok(table)
}

/// A state for binding only, in which a table has another definition.
fn with_table(state: &ClusterState, table: Table) -> Arc<ClusterState> {
    let mut state = state.clone();
    state.tables.insert(table.id, Arc::new(table));
    Arc::new(state)
}
