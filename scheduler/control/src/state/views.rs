//! Views: named queries. They refer to tables by name, so they survive the reload or replacement of a table.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_core::{
    error::{Condition, Error, Result},
    limits::{too_complex, too_large},
};
use serde::{Deserialize, Serialize};

use super::{
    cluster::{ClusterState, Schema, TableName},
    comments::Comments,
    schemas::{check_move, no_schema},
    tables::check_name,
};

/// Most levels of views over views.
const MAX_VIEW_DEPTH: usize = 32;
const MAX_VIEWS: usize = 10_000;
const MAX_QUERY_BYTES: usize = 256 << 10;
/// Of the queries of all views, which every scheduler keeps in memory.
const MAX_TOTAL_BYTES: usize = 32 << 20;

/// A view.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct View {
    /// No table has the same.
    pub name: TableName,
    /// Its query, as written.
    pub sql: String,
    /// Its columns, with the types that they had when it was created.
    pub columns: Schema,
    /// If the query has a `*`, the query's own name for each column. Otherwise empty: columns go by position.
    pub outputs: Vec<String>,
    /// The schema of each unqualified name in the query, unless that is `public`.
    pub bindings: BTreeMap<String, String>,
    /// The tables and views that the query names.
    pub reads: BTreeSet<TableName>,
    /// On it and its columns.
    #[serde(default)]
    pub comments: Comments,
}

/// What becomes of the views that read a dropped table or view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DropBehavior {
    /// They stay, and fail until the name exists again.
    Keep,
    /// The drop is refused if there is one.
    Restrict,
    /// They are dropped too.
    Cascade,
}

impl ClusterState {
    /// The view of this name.
    #[must_use]
    pub fn view(&self, name: &TableName) -> Option<&Arc<View>> {
        self.objects.views.get(&name.schema)?.get(&name.table)
    }

    /// All views, including temporary ones.
    pub fn views(&self) -> impl Iterator<Item = &Arc<View>> {
        self.objects.views.values().flat_map(BTreeMap::values)
    }

    /// The view of this name.
    ///
    /// # Errors
    /// `NotFound`; `Invalid` if it is a table.
    pub fn existing_view(&self, name: &TableName) -> Result<&Arc<View>> {
        self.view(name).ok_or_else(|| match self.has_relation(name) {
            true if self.is_materialized_view(name) => {
                Error::invalid(format!("{name} is a materialized view; write MATERIALIZED VIEW"))
                    .with(Condition::WrongObjectType)
            }
            true => Error::invalid(format!("{name} is a table, not a view")).with(Condition::WrongObjectType),
            false => Error::not_found(format!("view {name} does not exist")),
        })
    }

    /// The views among `names` and all that they read, each after those that it reads.
    ///
    /// # Errors
    /// They are nested too deeply.
    pub fn views_below<'a>(&self, names: impl IntoIterator<Item = &'a TableName>) -> Result<Vec<Arc<View>>> {
        let mut levels: Vec<Vec<&Arc<View>>> = Vec::new();
        let mut level: Vec<&Arc<View>> = names.into_iter().filter_map(|name| self.view(name)).collect();
        while !level.is_empty() {
            if levels.len() == MAX_VIEW_DEPTH {
                return Err(too_deep());
            }
            let read: BTreeSet<&TableName> = level.iter().copied().flat_map(|view| &view.reads).collect();
            let next = read.into_iter().filter_map(|name| self.view(name)).collect();
            levels.push(std::mem::replace(&mut level, next));
        }
        let mut seen = BTreeSet::new();
        Ok(levels.into_iter().rev().flatten().filter(|view| seen.insert(view.name.clone())).cloned().collect())
    }

    /// The other views, plain or materialized, that read one of `names`, directly or through views.
    #[must_use]
    pub fn dependent_views(&self, names: &BTreeSet<TableName>) -> BTreeSet<TableName> {
        let materialized = self.materialized_reads();
        let plain = self.views().map(|view| (&view.name, &view.reads));
        let mut readers: BTreeMap<&TableName, Vec<&TableName>> = BTreeMap::new();
        for (view, reads) in plain.chain(materialized.iter().map(|(view, reads)| (*view, reads))) {
            reads.iter().for_each(|read| readers.entry(read).or_default().push(view));
        }
        let (mut found, mut open) = (BTreeSet::new(), Vec::from_iter(names));
        while let Some(name) = open.pop() {
            for reader in readers.remove(name).unwrap_or_default() {
                if !names.contains(reader) && found.insert(reader.clone()) {
                    open.push(reader);
                }
            }
        }
        found
    }

    /// The views that go with the tables or views `names`.
    ///
    /// # Errors
    /// `Invalid` if there is one and `behavior` is `Restrict`.
    pub fn views_dropped_with(&self, names: &[TableName], behavior: DropBehavior) -> Result<BTreeSet<TableName>> {
        if behavior == DropBehavior::Keep {
            return Ok(BTreeSet::new());
        }
        let existing = names.iter().filter(|name| self.has_relation(name)).cloned().collect();
        let dependents = self.dependent_views(&existing);
        if let Some(view) = dependents.first().filter(|_| behavior == DropBehavior::Restrict) {
            return Err(Error::invalid(format!("view {view} depends on it; drop that first, or write CASCADE")));
        }
        Ok(dependents)
    }

    /// The error for a statement about tables that names a view.
    pub(super) fn check_no_view(&self, name: &TableName) -> Result<()> {
        match self.view(name) {
            None => Ok(()),
            Some(_) => Err(Error::invalid(format!(
                "{name} is a view, not a table; views are read-only, and changed by CREATE OR REPLACE, ALTER and DROP VIEW"
            )).with(Condition::WrongObjectType)),
        }
    }

    pub(super) fn create_view(&mut self, mut view: View, or_replace: bool, if_not_exists: bool) -> Result<()> {
        if if_not_exists && self.has_relation(&view.name) {
            return Ok(());
        }
        self.check_view_name(&view.name, or_replace)?;
        self.check_reads(&view.name, &view.reads)?;
        self.check_calls(&view.bindings)?;
        if view.sql.len() > MAX_QUERY_BYTES {
            return Err(too_large(format!("the query of a view exceeds the limit of {MAX_QUERY_BYTES} bytes")));
        }
        let others = self.views().filter(|other| other.name != view.name);
        let (count, bytes) = others.fold((1, view.sql.len()), |(n, bytes), other| (n + 1, bytes + other.sql.len()));
        if count > MAX_VIEWS || bytes > MAX_TOTAL_BYTES {
            let mib = MAX_TOTAL_BYTES >> 20;
            return Err(too_large(format!(
                "the cluster has reached the limit of {MAX_VIEWS} views or {mib} MiB of them"
            )));
        }
        if let Some(former) = self.view(&view.name) {
            view.comments = former.comments.for_columns(&view.columns.0);
        }
        self.insert_view(view);
        Ok(())
    }

    pub(super) fn drop_views(&mut self, names: &[TableName], if_exists: bool, behavior: DropBehavior) -> Result<()> {
        for name in names {
            if !if_exists || self.has_relation(name) {
                self.existing_view(name)?;
            }
        }
        for name in self.views_dropped_with(names, behavior)?.iter().chain(names) {
            self.remove_any_view(name);
        }
        Ok(())
    }

    pub(super) fn rename_view(&mut self, name: &TableName, to: TableName, if_exists: bool) -> Result<()> {
        if if_exists && !self.has_relation(name) {
            return Ok(());
        }
        let view = View::clone(self.existing_view(name)?);
        check_move(name, &to)?;
        self.check_view_name(&to, false)?;
        self.check_reads(&to, &view.reads)?;
        self.remove_view(name);
        self.rename_grants(name, &to);
        self.insert_view(View { name: to, ..view });
        Ok(())
    }

    pub(super) fn insert_view(&mut self, view: View) {
        let schema = self.objects_mut().views.entry(view.name.schema.clone()).or_default();
        schema.insert(view.name.table.clone(), Arc::new(view));
    }

    pub(super) fn remove_view(&mut self, name: &TableName) {
        let views = &mut self.objects_mut().views;
        let Some(schema) = views.get_mut(&name.schema) else { return };
        schema.remove(&name.table);
        if schema.is_empty() {
            views.remove(&name.schema);
        }
    }

    fn check_view_name(&self, name: &TableName, may_replace: bool) -> Result<()> {
        check_name(name)?;
        if !self.has_schema(&name.schema) {
            return Err(no_schema(&name.schema));
        }
        self.check_no_sequence(name)?;
        // Hidden tables count: each takes its name when it is loaded.
        if self.awaited(name).is_some() || self.tables.values().any(|table| table.name == *name) {
            let error = Error::already_exists(format!("table {name} exists; drop it first, or choose another name"))
                .naming(&name);
            return Err(if may_replace { error.with(Condition::WrongObjectType) } else { error });
        }
        if !may_replace && self.view(name).is_some() {
            return Err(
                Error::already_exists(format!("view {name} exists; drop it first, or replace it")).naming(&name)
            );
        }
        Ok(())
    }

    /// Checks that a view of this name may read these tables and views.
    fn check_reads(&self, name: &TableName, reads: &BTreeSet<TableName>) -> Result<()> {
        if let Some(read) = reads.iter().find(|read| read.is_temporary() && read.schema != name.schema) {
            return Err(Error::invalid(format!(
                "view {name} cannot read the temporary table or view {}; write CREATE TEMP VIEW",
                read.table
            )));
        }
        let mut level: BTreeSet<&TableName> = reads.iter().collect();
        for _ in 0..MAX_VIEW_DEPTH {
            if level.contains(name) {
                return Err(Error::invalid(format!("view {name} would read itself; use WITH RECURSIVE for recursion")));
            }
            let views: Vec<&Arc<View>> = level.into_iter().filter_map(|read| self.view(read)).collect();
            if views.is_empty() {
                return Ok(());
            }
            level = views.into_iter().flat_map(|view| &view.reads).collect();
        }
        Err(too_deep())
    }
}

fn too_deep() -> Error {
    too_complex(format!("the limit of {MAX_VIEW_DEPTH} levels of views over views is exceeded"))
}
