//! What clients declare for good: the locations in specs and table options, and who owns a new table or view.
use std::collections::BTreeMap;

use ancho_control::state::{Command, NewTable, ObjectChange, TableName};
use ancho_core::{
    error::Result,
    identity::{ADMIN, Role},
    release::ClusterVersion,
    snapshot::{SnapshotLocation, address::Address},
    source::Location,
    spec::{ClusterSpec, settings::snapshot_location},
    table_options::{ON_CONFLICT, SNAPSHOTS_LOCATION, SNAPSHOTS_PARAMS, cold::names_store},
};
use futures::FutureExt;

use crate::{
    cold_tier::probe,
    context::StatementContext,
    files::Use,
    write::load::{Begun, TableLoad},
};

impl StatementContext {
    /// Checks a location that the request's user names. `what` is the statement, option or key that has it.
    pub(crate) async fn check_location(&self, purpose: Use, what: &str, location: &Location) -> Result<()> {
        self.local_files.check(self.is_admin(), purpose, what, location).await
    }

    pub(crate) async fn check_snapshot_location(&self, what: &str, location: &SnapshotLocation) -> Result<()> {
        self.check_location(Use::Declaration, what, &location.as_source().from).await?;
        let state = self.node().linearizable().await?;
        if let Location::File(path) = location.as_source().from
            && let Ok(real) = std::fs::canonicalize(path)
        {
            state.check_not_original(&Address::new(&format!("file://{}", real.display()), ""))?;
        }
        state.check_not_original(&location.address())
    }

    /// Checks all locations of a spec, before any part of it is applied.
    pub(crate) async fn check_spec(&self, spec: &ClusterSpec) -> Result<()> {
        if let Some(location) = &spec.snapshots {
            self.check_snapshot_location("runtime.state.location", location).await?;
        }
        for dataset in &spec.datasets {
            self.check_location(Use::Declaration, &format!("dataset {}", dataset.name), &dataset.source.from).await?;
            self.check_table_options(&BTreeMap::new(), &dataset.table_params()).await?;
        }
        Ok(())
    }

    /// Checks the options that say where snapshots, journals and cold files go, if they change.
    async fn check_table_options(&self, old: &BTreeMap<String, String>, new: &BTreeMap<String, String>) -> Result<()> {
        if new.contains_key(ON_CONFLICT) && !old.contains_key(ON_CONFLICT) {
            self.state().await?.require(ClusterVersion::V5, "the table option on_conflict")?;
        }
        for (option, value) in new.iter().filter(|(option, value)| old.get(*option) != Some(*value)) {
            let checked = ancho_core::source::Secret::new(value).check_urls();
            checked
                .map_err(|problem| ancho_core::error::Error::invalid(format!("table option {option}: {problem}")))?;
        }
        let of_cold_tier = old.keys().chain(new.keys()).find(|key| names_store(key) && old.get(*key) != new.get(*key));
        if let Some(option) = of_cold_tier {
            self.access(&self.node().state())?.require_role(Role::Admin, &format!("table option {option}"))?;
            let state = self.node().state();
            Address::of_cold_tier(new).map_or(Ok(()), |address| state.check_not_original(&address))?;
            self.caller().await_store(probe::check_store(&state, new).boxed()).boxed().await?;
        }
        let changed = [SNAPSHOTS_LOCATION, SNAPSHOTS_PARAMS].into_iter().find(|key| old.get(*key) != new.get(*key));
        let Some(option) = changed else { return Ok(()) };
        let what = format!("table option {option}");
        self.access(&self.node().state())?.require_role(Role::Admin, &what)?;
        match snapshot_location(new) {
            Ok(Some(location)) => self.check_snapshot_location(&what, &location).await,
            // A location that cannot be read is never used.
            Ok(None) | Err(_) => Ok(()),
        }
    }

    /// Checks the table options that a command sets. If it creates something that gets an owner,
    /// returns the owner and the name.
    pub(crate) async fn check_definition(&self, command: &Command) -> Result<Option<(String, TableName)>> {
        let created = match command {
            Command::CreateTable(table) => {
                self.check_table_options(&BTreeMap::new(), &table.params).await?;
                &table.name
            }
            Command::SetParams { table, params, .. } => {
                let state = self.node().state();
                let table = state.tables.get(table);
                let old = table.map(|table| table.params.clone());
                self.check_table_options(&old.unwrap_or_default(), params).await?;
                if let Some(table) = table {
                    self.caller().await_store(probe::check_same_store(&state, table, params).boxed()).boxed().await?;
                }
                return Ok(None);
            }
            Command::ChangeObjects(change) => match change.as_ref() {
                ObjectChange::CreateView { view, .. } => &view.name,
                _ => return Ok(None),
            },
            _ => return Ok(None),
        };
        Ok(self.owner_of(created)?.map(|user| (user, created.clone())))
    }

    /// Creates a table that a client's statement fills.
    pub(crate) async fn begin_table(&self, table: NewTable) -> Result<Begun> {
        self.check_table_options(&BTreeMap::new(), &table.params).await?;
        if let Some(transaction) = self.transaction() {
            return self.begin_pending(transaction, table).boxed().await;
        }
        let owner = self.owner_of(&table.name)?;
        TableLoad::begin_for(self.node(), table, self.load_renewal(), owner).await
    }

    /// Who owns what the statement creates.
    pub(crate) fn owner_of(&self, created: &TableName) -> Result<Option<String>> {
        let state = self.local_state();
        let access = self.access(&state)?;
        let creator = state.creator_in(&access, &created.schema);
        // What the admins own has no recorded owner, but it may have default privileges.
        let is_recorded = creator != ADMIN || !state.default_grants().is_empty();
        Ok((is_recorded && !created.is_temporary()).then(|| creator.to_owned()))
    }
}
