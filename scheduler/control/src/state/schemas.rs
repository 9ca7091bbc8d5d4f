//! Schemas, including the temporary ones of sessions, and the command that changes schemas, views and comments.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_core::{
    durability::{DURABILITY, Durability},
    error::{Condition, Error, Result},
    ids::TableId,
    release::ClusterVersion,
    spec::results_cache::ResultsCacheOptions,
    table_options::{cold::is_location, is_of_snapshots},
};
use serde::{Deserialize, Serialize};

use super::{
    apply::Applied,
    cluster::{ClusterState, TableName},
    command::Outcome,
    comments::{CommentTarget, Comments},
    definitions::is_pending_schema,
    tables::check_name,
    views::{DropBehavior, View},
};

/// What a session calls its temporary schema. The stored names of all temporary schemas begin with it.
pub const TEMPORARY_SCHEMA: &str = "pg_temp";
const PUBLIC: &str = "public";
/// Schemas of tables that the cluster makes for itself. They need no entry.
const INTERNAL: [&str; 3] = ["pinned", "recovered", super::outbox::OUTBOX_SCHEMA];
const MAX_SCHEMAS: usize = 10_000;

/// Schemas, views and comments.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Objects {
    /// `public` has an entry only once it got a comment.
    pub(super) schemas: BTreeMap<String, SchemaEntry>,
    /// By schema and name.
    pub(super) views: BTreeMap<String, BTreeMap<String, Arc<View>>>,
    pub(super) comments: BTreeMap<TableId, Comments>,
    /// The swaps of each table, oldest first.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) layouts: BTreeMap<TableId, Vec<super::relayout::LayoutChange>>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) foreign_keys: BTreeMap<TableId, BTreeMap<String, super::ForeignKey>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) results_cache: Option<ResultsCacheOptions>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) source_catalogs: BTreeMap<String, Arc<super::source_catalogs::SourceCatalog>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) functions: super::functions::Functions,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) sequences: super::generation::FreeSequences,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) enums: super::enums::Enums,
}

/// A schema.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SchemaEntry {
    pub(super) comment: Option<String>,
    lease: Option<SchemaLease>,
}

/// What keeps a temporary schema alive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaLease {
    /// The scheduler of its session.
    pub scheduler: u64,
    /// Grows while that scheduler runs.
    pub renewals: u64,
}

/// A change of schemas, views or comments.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ObjectChange {
    /// Creates a schema.
    CreateSchema { name: String, if_not_exists: bool },
    /// Creates the temporary schema of a session on `scheduler`, unless it exists.
    CreateTemporarySchema { name: String, scheduler: u64 },
    /// Renews the leases of a scheduler's temporary schemas.
    RenewTemporarySchemas { scheduler: u64 },
    /// Drops schemas, all or none; with `cascade` also what they contain, and the views that read it.
    DropSchemas { names: Vec<String>, if_exists: bool, cascade: bool },
    /// Creates or replaces a view.
    CreateView { view: View, or_replace: bool, if_not_exists: bool },
    /// Drops views, all or none.
    DropViews { names: Vec<TableName>, if_exists: bool, behavior: DropBehavior },
    /// Renames a view.
    RenameView { name: TableName, to: TableName, if_exists: bool },
    /// Two tables exchange their names. `if_exists` concerns the first.
    ExchangeTables { name: TableName, other: TableName, if_exists: bool },
    /// Sets or removes a comment.
    Comment { target: CommentTarget, text: Option<String>, if_exists: bool },
}

impl ObjectChange {
    /// What `system.writes` lists the request under.
    pub(super) fn subject(&self) -> TableName {
        let schema = |name: Option<&String>| TableName { schema: name.cloned().unwrap_or_default(), table: "*".into() };
        match self {
            Self::CreateSchema { name, .. }
            | Self::CreateTemporarySchema { name, .. }
            | Self::Comment { target: CommentTarget::Schema(name), .. } => schema(Some(name)),
            Self::RenewTemporarySchemas { .. } => schema(None),
            Self::DropSchemas { names, .. } => schema(names.first()),
            Self::CreateView { view, .. } => view.name.clone(),
            Self::DropViews { names, .. } => names.first().cloned().unwrap_or_else(|| schema(None)),
            Self::RenameView { name, .. }
            | Self::ExchangeTables { name, .. }
            | Self::Comment {
                target: CommentTarget::Table(name) | CommentTarget::View(name) | CommentTarget::Column(name, _),
                ..
            } => name.clone(),
        }
    }
}

/// Whether a schema belongs to a session.
#[must_use]
pub fn is_temporary_schema(name: &str) -> bool {
    name.starts_with(TEMPORARY_SCHEMA)
}

/// Whether a schema holds tables that the cluster makes for itself, which statements cannot name.
#[must_use]
pub fn is_internal_schema(name: &str) -> bool {
    INTERNAL.contains(&name) || name.starts_with("__ancho")
}

impl TableName {
    /// Whether it is in the temporary schema of a session.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        is_temporary_schema(&self.schema)
    }

    /// The name for errors, without the hidden schema of an uncommitted table or of a relayout's copy.
    #[must_use]
    pub fn shown(&self) -> String {
        let is_hidden = is_pending_schema(&self.schema) || self.schema.starts_with(super::relayout::COPY_SCHEMA);
        if is_hidden { self.table.clone() } else { self.to_string() }
    }

    fn needs_schema(&self) -> bool {
        self.schema != PUBLIC && !INTERNAL.contains(&self.schema.as_str())
    }
}

impl Objects {
    pub(super) fn is_empty(&self) -> bool {
        self.schemas.is_empty()
            && self.views.is_empty()
            && self.comments.is_empty()
            && self.layouts.is_empty()
            && self.foreign_keys.is_empty()
            && self.results_cache.is_none()
            && self.source_catalogs.is_empty()
            && self.functions.is_empty()
            && self.sequences.is_empty()
            && self.enums.is_empty()
    }
}

impl ClusterState {
    /// Whether tables can be created in this schema.
    #[must_use]
    pub fn has_schema(&self, name: &str) -> bool {
        name == PUBLIC || self.objects.schemas.contains_key(name)
    }

    /// The schemas that can hold tables, `public` first. Temporary ones are included.
    pub fn schema_names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(PUBLIC).chain(
            self.objects.schemas.keys().map(String::as_str).filter(|name| *name != PUBLIC && !is_pending_schema(name)),
        )
    }

    /// The temporary schemas and their leases.
    pub fn temporary_schemas(&self) -> impl Iterator<Item = (&str, SchemaLease)> {
        self.objects.schemas.iter().filter_map(|(name, entry)| Some((name.as_str(), entry.lease?)))
    }

    /// Whether a table, a view or a declared dataset has this name.
    #[must_use]
    pub fn has_relation(&self, name: &TableName) -> bool {
        self.view(name).is_some() || self.table(name).is_some() || self.awaited(name).is_some()
    }

    /// The settings of the results cache, if it is on.
    #[must_use]
    pub fn results_cache(&self) -> Option<ResultsCacheOptions> {
        self.objects.results_cache
    }

    pub(super) fn objects_mut(&mut self) -> &mut Objects {
        Arc::make_mut(&mut self.objects)
    }

    /// The objects that outlive their sessions.
    pub(super) fn permanent_objects(&self) -> Arc<Objects> {
        let mut objects = Arc::clone(&self.objects);
        if self.temporary_schemas().next().is_some() {
            let kept = Arc::make_mut(&mut objects);
            kept.schemas.retain(|name, _| !is_temporary_schema(name));
            kept.views.retain(|name, _| !is_temporary_schema(name));
            kept.sequences.retain(|_, stored| !is_temporary_schema(&stored.0));
            kept.foreign_keys.retain(|id, _| self.tables.get(id).is_some_and(|table| !table.name.is_temporary()));
            kept.comments.retain(|id, _| self.tables.get(id).is_some_and(|table| !table.name.is_temporary()));
        }
        objects
    }

    /// Creates the schema of a table that a restore found on a disk.
    pub(super) fn adopt_schema(&mut self, table: &TableName) {
        if table.needs_schema() && !table.is_temporary() {
            self.objects_mut().schemas.entry(table.schema.clone()).or_default();
        }
    }

    pub(super) fn change_objects(&mut self, change: ObjectChange) -> Applied {
        match change {
            ObjectChange::CreateSchema { name, if_not_exists } => self.create_schema(name, if_not_exists, None)?,
            ObjectChange::CreateTemporarySchema { name, scheduler } => {
                self.create_schema(name, true, Some(SchemaLease { scheduler, renewals: 0 }))?;
            }
            ObjectChange::RenewTemporarySchemas { scheduler } => {
                let leases = self.objects_mut().schemas.values_mut().filter_map(|entry| entry.lease.as_mut());
                leases.filter(|lease| lease.scheduler == scheduler).for_each(|lease| lease.renewals += 1);
            }
            ObjectChange::DropSchemas { names, if_exists, cascade } => self.drop_schemas(&names, if_exists, cascade)?,
            ObjectChange::CreateView { view, or_replace, if_not_exists } => {
                self.create_view(view, or_replace, if_not_exists)?;
            }
            ObjectChange::DropViews { names, if_exists, behavior } => self.drop_views(&names, if_exists, behavior)?,
            ObjectChange::RenameView { name, to, if_exists } => self.rename_view(&name, to, if_exists)?,
            ObjectChange::ExchangeTables { name, other, if_exists } => {
                self.exchange_tables(&name, &other, if_exists)?
            }
            ObjectChange::Comment { target, text, if_exists } => self.set_comment(target, text, if_exists)?,
        }
        Ok(Outcome::Done)
    }

    fn create_schema(&mut self, name: String, if_not_exists: bool, lease: Option<SchemaLease>) -> Result<()> {
        check_name(&TableName { schema: name.clone(), table: "*".into() })?;
        let is_reserved = is_internal_schema(&name) || name == "temp" || is_temporary_schema(&name) != lease.is_some();
        if is_reserved && !(is_pending_schema(&name) && lease.is_some()) {
            return Err(Error::invalid(format!("schema {name} is reserved; choose another name")));
        }
        if self.has_schema(&name) {
            let exists = Error::already_exists(format!("schema {name} already exists"))
                .naming(&name)
                .with(Condition::DuplicateSchema);
            return if if_not_exists { Ok(()) } else { Err(exists) };
        }
        if self.objects.schemas.len() >= MAX_SCHEMAS {
            return Err(Error::invalid(format!("the cluster has reached the limit of {MAX_SCHEMAS} schemas")));
        }
        self.objects_mut().schemas.insert(name, SchemaEntry { comment: None, lease });
        Ok(())
    }

    fn drop_schemas(&mut self, names: &[String], if_exists: bool, cascade: bool) -> Result<()> {
        for name in names {
            if [PUBLIC, "system", "information_schema"].contains(&name.as_str())
                || (is_internal_schema(name) && !is_pending_schema(name))
            {
                return Err(Error::invalid(format!("schema {name} is built in and cannot be dropped")));
            }
            if !if_exists && !self.has_schema(name) {
                return Err(no_schema(name));
            }
        }
        let tables: Vec<_> = self.tables.values().filter(|table| names.contains(&table.name.schema)).cloned().collect();
        let members = tables.iter().map(|table| &table.name).chain(self.views().map(|view| &view.name));
        let awaited: Vec<TableName> = self.awaited.keys().map(|name| TableName::of_dataset(name)).collect();
        let members: BTreeSet<TableName> =
            members.chain(&awaited).filter(|name| names.contains(&name.schema)).cloned().collect();
        let functions = self.functions().iter().filter(|function| names.contains(&function.name.schema));
        let functions: BTreeSet<_> = functions.map(|function| function.signature()).collect();
        let others = self.types_and_sequences_in(names)?;
        if let Some(first) =
            members.first().or(functions.first().map(|own| &own.name)).or(others.first()).filter(|_| !cascade)
        {
            return Err(Error::invalid(format!(
                "schema {} is not empty: it contains {}; drop what it contains, or add CASCADE",
                first.schema, first.table
            ))
            .with(Condition::HasDependents));
        }
        for table in tables.iter().filter(|table| table.dataset.is_some()) {
            self.check_delivered(table.id, "dropped")?;
        }
        for name in &members {
            self.forget_dataset(name);
        }
        for view in self.dependent_views(&members).iter().chain(&members) {
            self.remove_any_view(view);
        }
        for table in tables {
            self.retire_table(table.id);
        }
        self.remove_functions(functions);
        self.remove_types_and_sequences(names);
        self.objects_mut().schemas.retain(|name, _| !names.contains(name));
        Ok(())
    }

    /// Checks that a table may get this name, as far as schemas and views are concerned.
    pub(super) fn check_table_name(&self, name: &TableName) -> Result<()> {
        if self.cluster_version() < ClusterVersion::V2 || INTERNAL.contains(&name.schema.as_str()) {
            return Ok(());
        }
        if !self.has_schema(&name.schema) {
            return Err(no_schema(&name.schema));
        }
        if self.view(name).is_some() {
            return Err(Error::already_exists(format!("view {name} exists; drop it first, or choose another name"))
                .naming(&name));
        }
        self.check_no_sequence(name)?;
        // Snapshots are filed under the printed name.
        let printed = name.to_string();
        let prints_alike = |other: &TableName| {
            other.schema != name.schema && !INTERNAL.contains(&other.schema.as_str()) && other.to_string() == printed
        };
        if printed.contains('.') && self.tables.values().any(|table| prints_alike(&table.name)) {
            return Err(Error::already_exists(format!("a table of another schema is also called {printed}")));
        }
        Ok(())
    }
}

pub(super) fn no_schema(name: &str) -> Error {
    Error::not_found(format!("schema {name} does not exist")).with(Condition::UnknownSchema)
}

/// A temporary table or view stays in its schema, and no other enters it.
pub(super) fn check_move(from: &TableName, to: &TableName) -> Result<()> {
    if from.schema != to.schema && (from.is_temporary() || to.is_temporary()) {
        return Err(Error::invalid(format!("{} cannot be moved into or out of a temporary schema", from.table)));
    }
    Ok(())
}

/// Refuses the options that would put a temporary table into an object store.
pub(super) fn check_temporary_options(name: &TableName, params: &BTreeMap<String, String>) -> Result<()> {
    if !name.is_temporary() {
        return Ok(());
    }
    let journaled = Durability::of(params, false) == Durability::ObjectStore;
    let stored = params.keys().map(String::as_str).find(|key| is_of_snapshots(key) || is_location(key));
    match stored.or(journaled.then_some(DURABILITY)) {
        None => Ok(()),
        Some(option) => Err(Error::invalid(format!(
            "table option {option}: temporary table {} is never kept in an object store",
            name.table
        ))),
    }
}
