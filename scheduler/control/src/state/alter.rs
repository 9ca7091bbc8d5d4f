//! Changes of a table's columns and parameters. A change of columns is a version of its own in every partition that holds
//! rows, so that owners make it in its place between two writes; partitions without rows are simply made anew.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    alter::{ColumnChange, visible},
    durability::Durability,
    error::{Error, ErrorKind, Result},
    ids::{TableId, WriteId},
    spec::settings::{self, keeps_repeats},
    storable::is_cluster_type,
    table_options::{
        Alter, CLUSTER_BY, INDEXES, ON_CONFLICT, OptionSpec, SORT_COLUMNS, TIME_COLUMN, TableOptions,
        aggregates::{MAINTAINED_AGGREGATES, parse_views, view_list},
        index_list, is_of_snapshots,
    },
};
use arrow::datatypes::{Field, Schema as ArrowSchema, SchemaRef};
use serde::{Deserialize, Serialize};

use super::{
    apply::Applied,
    cluster::{ClusterState, ColumnSummary, CommitRecord, Schema, Table},
    command::Outcome,
    layout::check_aggregates,
    statistics::empty_columns,
    writes::{KEEP_COMMITS, merged_columns},
};
use crate::state::{Command, check_layout};

/// A change of columns that owners may still have to make.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Alteration {
    /// The version of the table that it made.
    pub version: u64,
    /// What the commits of partitions call it.
    pub write_id: WriteId,
    /// What it does.
    pub change: ColumnChange,
    /// The columns before it.
    pub before: Schema,
}

/// The first parameter that cannot be changed in place from what it is in `a` to what it is in `b`.
#[must_use]
pub fn fixed_difference<'a>(a: &'a BTreeMap<String, String>, b: &'a BTreeMap<String, String>) -> Option<&'a str> {
    // Keys that may have come to repeat cannot be made unique again.
    let detects_again = keeps_repeats(a) && !keeps_repeats(b);
    let changeable = |name: &str| match OptionSpec::find(name).map(|option| option.alter) {
        Some(Alter::Allowed) => true,
        Some(Alter::OnlyOff) => !detects_again,
        // A cold tier can be added. Once files are there, it cannot be changed or removed.
        Some(Alter::Fixed) => ancho_core::table_options::cold::is_location(name) && !super::cold::has_cold_tier(a),
        None => is_of_snapshots(name) || name == super::KEY_NAME || name == super::FIRST_POSITION,
    };
    let differs = |name: &&String| a.get(*name) != b.get(*name) && !changeable(name);
    a.keys().chain(b.keys()).find(differs).map(String::as_str)
}

impl Table {
    /// The columns that a comment or a grant may name, which include one that is being filled.
    pub(super) fn without_view_state(&self) -> SchemaRef {
        if self.dataset.is_some() { visible(&self.schema.0) } else { Arc::clone(&self.schema.0) }
    }

    /// The columns after a change, if the table can have it.
    ///
    /// # Errors
    /// Says which column stands in the way, and why.
    pub fn altered(&self, change: &ColumnChange) -> Result<SchemaRef, Error> {
        let named = |error: Error| error.context(&format!("table {}", self.name));
        let refused = |text: String| Err(named(Error::invalid(text)));
        if self.dataset.is_some() {
            return Err(named(Error::unsupported(
                "its columns are those of its source; change the source, or its declaration",
            )));
        }
        if self.load.is_some() {
            return Err(named(Error::unavailable("it is still being loaded; try again when it is")));
        }
        if let ColumnChange::List(parts) = change {
            let mut table = self.clone();
            for part in parts {
                table.schema = Schema(table.altered(part)?);
                table.follow_rename(part);
            }
            return Ok(table.schema.0);
        }
        let (name, options) = (change.name(), TableOptions::parse(&self.params));
        let is_key = self.primary_key.iter().any(|column| column == name);
        let is_time = options.time_column.as_deref() == Some(name);
        match change {
            ColumnChange::Redeclare { .. } if keeps_values(&self.schema.0, change) => {}
            ColumnChange::Drop { .. } | ColumnChange::Widen { .. } | ColumnChange::Redeclare { .. }
                if is_key || is_time =>
            {
                let what = if is_key { "in the primary key" } else { "the time column" };
                return refused(format!("column {name} is {what} and can only be renamed"));
            }
            ColumnChange::Drop { .. } => {
                let lists = [(SORT_COLUMNS, &options.sort_columns), ("CLUSTER BY", &options.cluster_by)];
                if let Some((list, _)) = lists.iter().find(|(_, columns)| columns.iter().any(|column| column == name)) {
                    return refused(format!("rows are laid down by column {name} ({list}); change that first"));
                }
                if indexed(&options, name) {
                    return refused(format!("column {name} is in an index (indexes); change that first"));
                }
            }
            ColumnChange::Widen { column } | ColumnChange::Redeclare { column } => {
                let clustered = options.cluster_by.iter().any(|clustered| clustered == name);
                if clustered && !is_cluster_type(column.data_type()) {
                    return refused(format!("rows cannot be clustered by column {name} as {}", column.data_type()));
                }
            }
            ColumnChange::Rename { to, .. } if to.is_empty() => return refused("a column's name is empty".into()),
            ColumnChange::Rename { to, .. } if to.contains(',') && lays_down(&options, name) => {
                return refused(format!("rows are laid down by column {name}, whose name cannot have a comma"));
            }
            ColumnChange::Rename { to, .. } if to.contains([',', '(', ')']) && indexed(&options, name) => {
                return refused(format!(
                    "column {name} is in an index, and its name cannot have a comma or parentheses"
                ));
            }
            ColumnChange::Add { .. } | ColumnChange::Rename { .. } | ColumnChange::List(_) => {}
        }
        let schema = change.apply(&self.schema.0).map_err(named)?;
        self.check_aggregates_after(change, &schema).map_err(named)?;
        Ok(schema)
    }

    /// Whether the maintained aggregates stay valid.
    fn check_aggregates_after(&self, change: &ColumnChange, schema: &SchemaRef) -> Result<(), Error> {
        let Some(declared) = self.params.get(MAINTAINED_AGGREGATES) else { return Ok(()) };
        match change {
            ColumnChange::Drop { name } if parse_views(declared).unwrap_or_default().iter().any(|v| v.uses(name)) => {
                Err(Error::invalid(format!("column {name} is in {MAINTAINED_AGGREGATES}; change that first")))
            }
            ColumnChange::Rename { name, to } => check_aggregates(schema, Some(&renamed_views(declared, name, to))),
            _ => check_aggregates(schema, Some(declared)),
        }
    }

    /// The change that a commit of this id made.
    #[must_use]
    pub fn alteration(&self, write_id: WriteId) -> Option<&Alteration> {
        self.alterations.iter().find(|alteration| alteration.write_id == write_id)
    }

    pub(super) fn remember_alteration(&mut self, alteration: Alteration) {
        if self.alterations.len() >= KEEP_COMMITS {
            self.alterations.drain(..=self.alterations.len() - KEEP_COMMITS);
        }
        self.alterations.push(alteration);
    }

    /// Gives a renamed column its new name in the key, the options and an automatic layout.
    pub fn follow_rename(&mut self, part: &ColumnChange) {
        if let ColumnChange::Rename { name, to } = part {
            self.rename_column(name, to);
        }
    }

    fn rename_column(&mut self, name: &str, to: &str) {
        self.primary_key.iter_mut().filter(|column| *column == name).for_each(|column| to.clone_into(column));
        self.partition_spec.rename_column(name, to);
        let naming_columns = [TIME_COLUMN, SORT_COLUMNS, CLUSTER_BY].into_iter().filter_map(OptionSpec::find);
        for option in naming_columns.flat_map(|option| option.names) {
            if let Some(list) = self.params.get_mut(*option) {
                let renamed = list.split(',').map(|column| if column.trim() == name { to } else { column.trim() });
                *list = renamed.collect::<Vec<_>>().join(",");
            }
        }
        let mut indexes = TableOptions::parse(&self.params).indexes;
        if !indexes.is_empty() {
            indexes.iter_mut().flatten().filter(|column| *column == name).for_each(|column| to.clone_into(column));
            self.params.insert(INDEXES.to_owned(), index_list(&indexes));
        }
        if let Some(declared) = self.params.get_mut(MAINTAINED_AGGREGATES) {
            *declared = renamed_views(declared, name, to);
        }
    }
}

/// Whether a change only declares a column anew, in the type that it has.
#[must_use]
pub fn keeps_values(schema: &ArrowSchema, part: &ColumnChange) -> bool {
    let has_type = |column: &Field| {
        schema.field_with_name(column.name()).is_ok_and(|stored| stored.data_type() == column.data_type())
    };
    matches!(part, ColumnChange::Redeclare { column } if has_type(column))
}

/// What a change of one column does to the statistics of a partition.
enum SummaryChange {
    Add { has_value: bool },
    Drop(usize),
    Retype(usize),
}

impl SummaryChange {
    fn of(schema: &ArrowSchema, part: &ColumnChange) -> Option<Self> {
        let index = schema.index_of(part.name()).ok();
        match part {
            ColumnChange::Add { .. } => Some(Self::Add { has_value: part.has_initial_value() }),
            ColumnChange::Drop { .. } => index.map(Self::Drop),
            ColumnChange::Redeclare { .. } if keeps_values(schema, part) => None,
            ColumnChange::Widen { .. } | ColumnChange::Redeclare { .. } => index.map(Self::Retype),
            ColumnChange::Rename { .. } | ColumnChange::List(_) => None,
        }
    }

    fn apply(&self, columns: &mut Vec<ColumnSummary>, rows: u64) {
        match *self {
            Self::Add { has_value } => {
                columns
                    .push(ColumnSummary { nulls: Some(if has_value { 0 } else { rows }), ..ColumnSummary::default() });
            }
            Self::Drop(index) => drop(columns.remove(index)),
            // The texts of another type may be others.
            Self::Retype(index) => {
                if let Some(column) = columns.get_mut(index) {
                    *column = ColumnSummary { nulls: column.nulls, ..ColumnSummary::default() };
                }
            }
        }
    }
}

fn renamed_views(declared: &str, name: &str, to: &str) -> String {
    let mut views = parse_views(declared).unwrap_or_default();
    if !views.iter().any(|view| view.uses(name)) {
        return declared.to_owned();
    }
    views.iter_mut().for_each(|view| view.rename(name, to));
    view_list(&views)
}

fn indexed(options: &TableOptions, name: &str) -> bool {
    options.indexes.iter().flatten().any(|column| column == name)
}

fn lays_down(options: &TableOptions, name: &str) -> bool {
    options.sort_columns.iter().chain(&options.cluster_by).any(|column| column == name)
}

impl ClusterState {
    /// Changes the columns of a table whose columns have not been changed since `schema_version`.
    pub(super) fn alter_columns(
        &mut self,
        id: TableId,
        schema_version: u64,
        change: ColumnChange,
        write_id: WriteId,
        at_ms: u64,
    ) -> Applied {
        let table = self.existing_table(id)?;
        if table.alteration(write_id).is_some() {
            return Ok(Outcome::Done);
        }
        if table.schema_version != schema_version {
            return Err(Error::conflict(format!(
                "the columns of table {} were changed meanwhile; nothing was changed, try again",
                table.name
            )));
        }
        table.altered(&change)?;
        for part in change.parts() {
            self.follow_column(id, &part);
            if let Some(table) = self.tables.get_mut(&id).map(Arc::make_mut) {
                table.follow_rename(&part);
            }
        }
        if self.alter_drafted_columns(id, &change, write_id)? {
            return Ok(Outcome::Done);
        }
        self.record_alteration(id, change, write_id, at_ms).map(|()| Outcome::Done)
    }

    /// Lets what is stored outside a table follow a column that is renamed or dropped.
    pub(super) fn follow_column(&mut self, id: TableId, part: &ColumnChange) {
        self.alter_comments(id, part);
        self.alter_foreign_keys(id, part);
        if let Some(name) = self.tables.get(&id).map(|table| table.name.clone()) {
            self.alter_column_grants(&name, part);
            if let ColumnChange::Rename { name: column, to } = part {
                self.rename_column_in_policies(&name, column, to);
            }
        }
    }

    /// Makes a change of columns the next version of a table and of its partitions. Names elsewhere stay as they are.
    pub(super) fn record_alteration(
        &mut self,
        id: TableId,
        change: ColumnChange,
        write_id: WriteId,
        at_ms: u64,
    ) -> Result<()> {
        let Some(table) = self.tables.get_mut(&id).map(Arc::make_mut) else {
            return Err(Error::internal(format!("table with id {id} vanished while it was altered")));
        };
        let (mut schema, mut summaries) = (Arc::clone(&table.schema.0), Vec::new());
        for part in change.parts() {
            summaries.extend(SummaryChange::of(&schema, &part));
            schema = part.apply(&schema)?;
        }
        for partition in table.partitions.values_mut() {
            if partition.version == 0 {
                partition.columns = empty_columns(&schema);
                continue;
            }
            for summary in &summaries {
                summary.apply(&mut partition.columns, partition.rows);
            }
            partition.journal_change(write_id, &change);
            partition.version += 1;
            let (version, table_version) = (partition.version, table.version + 1);
            partition.remember(CommitRecord { version, write_id, table_version, at_ms });
        }
        table.version += 1;
        table.schema_version += 1;
        let before = std::mem::replace(&mut table.schema, Schema(schema));
        table.remember_alteration(Alteration { version: table.version, write_id, change, before });
        table.columns = merged_columns(table);
        let changed: Vec<_> = table.partitions.values().filter(|p| p.version > 0).map(|p| p.id).collect();
        self.log_commit(id, at_ms, changed.into_iter());
        Ok(())
    }

    /// Gives a table other parameters, as far as these may change, and a dataset the definition that they are from.
    pub(super) fn set_params(
        &mut self,
        id: TableId,
        schema_version: u64,
        params: BTreeMap<String, String>,
        definition: Option<String>,
    ) -> Applied {
        let table = self.existing_table(id)?;
        if table.schema_version != schema_version {
            return Err(Error::conflict(format!(
                "the columns of table {} were changed meanwhile; nothing was changed, try again",
                table.name
            )));
        }
        self.journal_location(&params).map_err(|e| e.context(&format!("table {}", table.name)))?;
        if let Some(fixed) = fixed_difference(&table.params, &params) {
            return Err(Error::unsupported(format!(
                "table {}: {fixed} is decided when the table is made; make it anew to change it",
                table.name
            )));
        }
        if let Some(link) =
            self.links_to(id).find(|link| keeps_repeats(&params) && link.key.references(&table.primary_key))
            && !keeps_repeats(&table.params)
        {
            return Err(link.depends_on("an enforced primary key", "drop the foreign key first"));
        }
        self.change_write_mode(id, definition.as_deref())?;
        let Some(table) = self.tables.get_mut(&id).map(Arc::make_mut) else {
            return Err(Error::internal(format!("table with id {id} vanished while it was altered")));
        };
        if let (Some(dataset), Some(definition)) = (&mut table.dataset, definition) {
            dataset.definition = definition;
        }
        if keeps_repeats(&params) != keeps_repeats(&table.params) {
            // As after a change of columns, writes under way run again: none that replaces rows by key may follow one that does not.
            table.schema_version += 1;
        }
        if table.params != params {
            table.params = params;
            table.params_version += 1;
            self.keep_journals_as_backup(id);
        }
        Ok(Outcome::Done)
    }
}

/// The command that gives a table other parameters, where they may change and are others.
///
/// # Errors
/// They contradict each other or the columns, or one of them is decided when a table is made.
pub fn adjusted(
    table: &Table,
    params: BTreeMap<String, String>,
    definition: Option<String>,
) -> Result<Option<Command>> {
    let of_snapshots = settings::snapshot_problem(&params, table.dataset.is_some());
    if let Some((option, problem)) = settings::contradictions(&params).into_iter().chain(of_snapshots).next() {
        return Err(Error::invalid(format!("table option {option}: {problem}")));
    }
    if let Some(fixed) = fixed_difference(&table.params, &params) {
        return Err(Error::new(
            ErrorKind::Unsupported,
            format!("table {}: {fixed} is decided when the table is made; make it anew to change it", table.name),
        ));
    }
    if table.primary_key.is_empty() && keeps_repeats(&params) {
        return Err(Error::invalid(format!("table {}: pk_conflict_detection = none needs a PRIMARY KEY", table.name)));
    }
    if table.primary_key.is_empty() && params.contains_key(ON_CONFLICT) {
        return Err(Error::invalid(format!("table {}: {ON_CONFLICT} needs a PRIMARY KEY", table.name)));
    }
    check_layout(&table.name, &table.schema.0, &params)?;
    // Set again, they bring what is missing into the object store.
    let changed = params != table.params || definition.is_some() || table.durability() == Durability::ObjectStore;
    let schema_version = table.schema_version;
    Ok(changed.then_some(Command::SetParams { table: table.id, schema_version, params, definition }))
}
