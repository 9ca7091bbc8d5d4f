//! What applying or refreshing a dataset does to its table. No I/O.
use ancho_control::state::{Dataset, Table, fixed_difference};
use ancho_core::{
    error::{Error, Result},
    spec::{DISABLED_MODE, DatasetSpec, ReadyState},
};
use arrow::datatypes::SchemaRef;

use super::{append, cdc, source::mismatch, widening};

/// What becomes of one dataset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    /// It is new.
    Created,
    /// Its source or filters changed, its columns and partitions did not: its rows are loaded anew.
    Refreshed,
    /// Only settings changed that have no bearing on which rows it has: they are exchanged.
    Adjusted,
    /// Its columns or partitions changed: it is made anew.
    Replaced,
    /// It gets the rows that are new in its source.
    Appended,
    /// It gets the changes that are new in its source.
    Followed,
    /// The columns of its source changed, and it is to stay as it is then.
    Blocked,
    /// Nothing is to be done.
    Unchanged,
}

impl Change {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Refreshed => "refreshed",
            Self::Adjusted => "adjusted",
            Self::Replaced => "replaced",
            Self::Unchanged => "unchanged",
            Self::Appended => "appended",
            Self::Followed => "followed",
            Self::Blocked => "blocked",
        }
    }
}

/// An apply or a refresh, and what it found.
#[derive(Debug, Clone, Copy)]
pub(super) struct Request<'a> {
    /// As it is stored, without a `refresh_sql` that was set at run time.
    pub(super) spec: &'a DatasetSpec,
    /// The rows are loaded also if the declaration has not changed.
    pub(super) refresh: bool,
    pub(super) former: Option<&'a Table>,
    /// The source's columns that the table must have.
    pub(super) columns: &'a SchemaRef,
    /// The source has directory columns that the table lacks.
    pub(super) has_more_columns: bool,
    /// `refresh_sql` selects other columns than when the table was loaded.
    pub(super) reselects: bool,
    /// A partition of the table takes no writes now.
    pub(super) unserved: bool,
}

impl Request<'_> {
    /// # Errors
    /// The table is no dataset, or it appends and would have to be replaced.
    pub(super) fn decide(&self) -> Result<Change> {
        let (spec, Some(table)) = (self.spec, self.former) else { return Ok(Change::Created) };
        let dataset = declared(table)?;
        if table.load.is_some() {
            // Its load may be broken off, and is not ours to end: it is made anew beside it.
            return Ok(Change::Created);
        }
        let switches = dataset.spec().is_ok_and(|was| was.is_streamed() || stores_rows(&was) != stores_rows(spec));
        if spec.acceleration.recreate || switches {
            return Ok(Change::Replaced);
        }
        let same = dataset.definition == spec.definition();
        let alike = is_made_for(table, spec, self.columns);
        // An appended table may have rows that its source has not.
        let reselects = self.reselects && !spec.appends();
        if !alike && (reselects || (stores_rows(spec) && was_never_loaded(table))) {
            return Ok(Change::Replaced);
        }
        let is_blocked = if is_disabled(spec) && stores_rows(spec) {
            mismatch(&table.schema.0, self.columns).is_some()
        } else {
            // A widened `numeric` is no change of the source's columns.
            spec.keeps_columns
                && mismatch(&widening::columns(spec, &table.schema.0, self.columns), self.columns).is_some()
        };
        if is_blocked {
            return Ok(Change::Blocked);
        }
        if !self.loads() {
            // Cached responses belong to the table, so a new one empties the cache of every scheduler.
            let empties_cache = spec.refresh().caching.is_some() && (self.refresh || !same);
            return Ok(match (alike && !empties_cache, same) {
                (false, _) => Change::Replaced,
                (true, false) => Change::Adjusted,
                (true, true) => Change::Unchanged,
            });
        }
        if spec.appends() {
            let refusal = || append::refusal(spec, "columns, key, partitions or fixed parameters changed");
            return alike.then_some(Change::Appended).ok_or_else(refusal);
        }
        Ok(match alike {
            // A source whose columns changed is loaded anew even if its declaration did not change.
            false => Change::Replaced,
            true if cdc::applied(table, spec).is_some() => Change::Followed,
            true => self.full_load(dataset, same),
        })
    }

    /// Why `table` is [replaced](Change::Replaced), for the log.
    pub(super) fn rebuild_reason(&self, table: &Table) -> String {
        let acceleration = &self.spec.acceleration;
        let params = self.spec.table_params_for(self.columns);
        let reasons = [
            (acceleration.recreate, "it has `mode: file_create`"),
            (table.primary_key != acceleration.primary_key, "`primary_key` changed"),
            (!table.partition_spec.declares(&acceleration.partition_by), "`partition_by` changed"),
            (self.has_more_columns || mismatch(&table.schema.0, self.columns).is_some(), "its columns changed"),
            (fixed_difference(&table.params, &params).is_some(), "a parameter changed that cannot change in place"),
            (self.unserved, "a partition is unavailable"),
        ];
        let found = Vec::from_iter(reasons.into_iter().filter_map(|(holds, reason)| holds.then_some(reason)));
        if found.is_empty() { "its mode changed".to_owned() } else { found.join("; ") }
    }

    fn full_load(&self, dataset: &Dataset, same: bool) -> Change {
        let is_current = !self.refresh && !self.spec.follows_changes() && dataset.refreshed_at_ms.is_some();
        match same {
            true if is_current => Change::Unchanged,
            false if is_current && loads_alike(dataset, self.spec) => Change::Adjusted,
            true if self.refresh && self.unserved => Change::Replaced,
            // It adds the directory columns that the table lacks, unless the spec keeps its columns.
            _ if self.has_more_columns && (self.refresh || !self.spec.keeps_columns) => Change::Replaced,
            _ => Change::Refreshed,
        }
    }

    /// Whether rows are read now. A dataset that is ready before its first load leaves that to the refresh scheduler.
    pub(super) fn loads(&self) -> bool {
        let is_deferred = !self.refresh
            && self.spec.refresh().ready_state != ReadyState::OnLoad
            && self.former.is_none_or(|table| table.load.is_some() || was_never_loaded(table));
        stores_rows(self.spec) && !is_disabled(self.spec) && !is_deferred
    }
}

/// Otherwise its table only has the columns, and queries read the source.
pub(super) fn stores_rows(spec: &DatasetSpec) -> bool {
    spec.refresh().stores_rows()
}

/// Its table has the rows that statements write, or that it had before.
pub(super) fn is_disabled(spec: &DatasetSpec) -> bool {
    spec.acceleration.refresh_mode == DISABLED_MODE
}

pub(super) fn was_never_loaded(table: &Table) -> bool {
    table.version == 0 && table.dataset.as_ref().is_some_and(|dataset| dataset.refreshed_at_ms.is_none())
}

/// The dataset that a table was made for.
pub(super) fn declared(table: &Table) -> Result<&Dataset> {
    table.dataset.as_ref().ok_or_else(|| {
        Error::already_exists(format!(
            "table {} was made by CREATE TABLE; drop it or name the dataset otherwise",
            table.name
        ))
    })
}

/// Whether a table is as it would be made for a dataset whose source has these columns.
pub(super) fn is_made_for(table: &Table, spec: &DatasetSpec, schema: &SchemaRef) -> bool {
    mismatch(&table.schema.0, schema).is_none()
        && table.partition_spec.declares(&spec.acceleration.partition_by)
        && table.primary_key == spec.acceleration.primary_key
        && fixed_difference(&table.params, &spec.table_params_for(schema)).is_none()
}

/// Whether the dataset would get the same rows as declared by `spec`.
pub(super) fn loads_alike(dataset: &Dataset, spec: &DatasetSpec) -> bool {
    dataset.spec().is_ok_and(|former| former.loads_alike(spec))
}
