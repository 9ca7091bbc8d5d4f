//! Rewrites the locations in a catalog that was found in a copy of its store. Pure.
//!
//! The proposer of a restore does this, so the log holds the result. Objects name each other only by relative keys.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_core::{
    cold_tier::ColdSettings,
    error::{Error, Result},
    ids::TableId,
    recovery::Inventory,
    snapshot::{
        SnapshotLocation,
        address::{Address, cold_tier_options},
    },
    spec::{DatasetSpec, settings::snapshot_location},
    table_options::{SNAPSHOTS_LOCATION, SNAPSHOTS_PARAMS, TableOptions, cold::is_of_cold_tier},
};

use super::tables::Definition;
use crate::state::{catalog::Catalog, cluster::Table, snapshots::Snapshots};

type Params = BTreeMap<String, String>;

#[derive(Debug)]
struct Rule {
    from: Address,
    /// The operator names only a URL.
    on_any_server: bool,
    to: Address,
    /// How `to` is reached; `None` for the way in which the old location was.
    params: Option<Params>,
}

enum Fate {
    Kept,
    /// As [`Rule::to`] and [`Rule::params`].
    Moved(String, Option<Params>),
    /// It is the original's, and there is no copy of it.
    Left,
}

/// Where the locations of a catalog go, and what became of them.
#[derive(Debug, Default)]
pub struct Relocation {
    rules: Vec<Rule>,
    /// The original may still run, so locations without a rule are not used.
    is_copy: bool,
    /// The locations that were moved or left.
    original: BTreeSet<Address>,
    left: BTreeSet<String>,
    /// Tables that lose their cold tier, with its URL.
    without_cold_tier: BTreeMap<TableId, String>,
    problem: Option<String>,
}

impl Relocation {
    /// Without rules. A copy gives up every location that has none; otherwise those stay in use.
    #[must_use]
    pub fn new(is_copy: bool) -> Self {
        Self { is_copy, ..Self::default() }
    }

    /// Moves the store, and what lies below it on the same server.
    pub fn move_store(&mut self, from: Address, to: Address, params: Params) {
        let params = (from != to).then_some(params);
        self.rules.push(Rule { from, on_any_server: false, to, params });
    }

    /// Moves what lies at or below a URL. Without `params` it is reached as before.
    pub fn move_url(&mut self, from: &str, to: &str, params: Option<Params>) {
        self.rules.push(Rule { from: Address::new(from, ""), on_any_server: true, to: Address::new(to, ""), params });
    }

    /// The URLs with snapshots or journals that the restored cluster does without.
    pub fn left(&self) -> impl Iterator<Item = &String> {
        self.left.iter()
    }

    /// The tables that lose their cold tier, with its URL.
    #[must_use]
    pub fn without_cold_tier(&self) -> &BTreeMap<TableId, String> {
        &self.without_cold_tier
    }

    /// Rewrites a catalog, and the definitions of tables that executors bring along.
    ///
    /// # Errors
    /// `Invalid` if a new location is not valid, or an executor needs a cold tier that is abandoned.
    pub fn apply(&mut self, catalog: &mut Catalog, inventories: &mut [Inventory]) -> Result<()> {
        self.snapshots(&mut catalog.cluster.snapshots);
        for table in catalog.tables.values_mut().chain(catalog.backups.tables.values_mut()) {
            self.table(Arc::make_mut(table));
        }
        let backups = &mut catalog.backups;
        backups.tables.retain(|_, table| table.is_journaled());
        backups.positions.retain(|id, _| backups.tables.contains_key(id));
        // The restore does not depend on dropped tables, so what they lack is no loss.
        let reported = (self.left.clone(), self.without_cold_tier.clone());
        catalog.undo.dropped.retain(|id, dropped| {
            self.table(Arc::make_mut(&mut dropped.table));
            dropped.snapshots.retain_mut(|snapshot| self.location(&mut Arc::make_mut(snapshot).location));
            dropped.table.is_journaled() || catalog.tables.contains_key(id)
        });
        (self.left, self.without_cold_tier) = reported;
        for awaited in catalog.cluster.awaited.values_mut() {
            self.dataset(&mut awaited.definition, &mut awaited.from);
        }
        for source in Arc::make_mut(&mut catalog.cluster.objects).source_catalogs.values_mut() {
            self.dataset(&mut Arc::make_mut(source).spec.template, &mut String::new());
        }
        for json in inventories.iter_mut().flat_map(|disk| disk.definitions.values_mut()) {
            let Ok(mut definition) = serde_json::from_str::<Definition>(json) else { continue };
            self.table(&mut definition.table);
            *json = serde_json::to_string(&definition).map_err(|e| Error::internal(e.to_string()))?;
        }
        if let Some(problem) = &self.problem {
            return Err(Error::invalid(format!("a location cannot be relocated: {problem}")));
        }
        for replica in inventories.iter().flat_map(|disk| &disk.replicas) {
            if let Some(url) = replica.table.and_then(|table| self.without_cold_tier.get(&table)) {
                return Err(Error::invalid(format!(
                    "an executor holds table {}, which has files in the cold tier {url}; name a copy of that with \
                     --relocate, or add --take-over if the original cluster is gone for good",
                    replica.table_name
                )));
            }
        }
        if self.is_copy {
            // None of these processes has run in the copy, so it does not wait for them.
            catalog.cluster.executors.values_mut().for_each(|executor| executor.incarnation.clear());
            catalog.cluster.original.get_or_insert_default().extend(self.original.iter().cloned());
        }
        Ok(())
    }

    /// The longest rule decides.
    fn rule_for(&self, address: &Address) -> Option<Fate> {
        let rules = self.rules.iter().filter(|rule| rule.on_any_server || rule.from.shares_server(address));
        let matching = rules.filter_map(|rule| Some((rule, address.below(&rule.from)?)));
        let (rule, rest) = matching.min_by_key(|(_, rest)| rest.len())?;
        let url = format!("{}{rest}", rule.to.url());
        let changes_scheme = url.split(':').next() != address.url().split(':').next();
        let params = rule.params.clone().or_else(|| changes_scheme.then(Params::new));
        Some(if url == address.url() && params.is_none() { Fate::Kept } else { Fate::Moved(url, params) })
    }

    fn fate(&mut self, address: Address) -> Fate {
        let fate = self.rule_for(&address).unwrap_or(if self.is_copy { Fate::Left } else { Fate::Kept });
        if !matches!(fate, Fate::Kept) {
            self.original.insert(address);
        }
        fate
    }

    /// Returns whether it can still be used.
    pub(in crate::state) fn location(&mut self, location: &mut SnapshotLocation) -> bool {
        let moved = match self.fate(location.address()) {
            Fate::Kept => return true,
            Fate::Left => {
                self.left.insert(location.to_string());
                return false;
            }
            Fate::Moved(url, Some(params)) => SnapshotLocation::parse(&url, &params),
            Fate::Moved(url, None) => location.at(&url),
        };
        match moved {
            Ok(moved) => *location = moved,
            Err(problem) => self.problem = Some(problem),
        }
        true
    }

    fn snapshots(&mut self, snapshots: &mut Snapshots) {
        snapshots.location.take_if(|location| !self.location(location));
        snapshots.dropped.retain(|_, dropped| self.location(&mut dropped.location));
        snapshots.published.retain(|_, published| {
            published.retain_mut(|snapshot| self.location(&mut Arc::make_mut(snapshot).location));
            !published.is_empty()
        });
    }

    /// A journal without a copy is removed.
    pub(in crate::state) fn table(&mut self, table: &mut Table) {
        for partition in table.partitions.values_mut() {
            partition.journal.take_if(|journal| !self.location(&mut Arc::make_mut(journal).location));
        }
        let before = table.params.clone();
        self.snapshot_options(&mut table.params);
        if let Some(url) = self.cold_options(&mut table.params) {
            self.without_cold_tier.insert(table.id, url);
        }
        table.params_version += u64::from(table.params != before);
        if let Some(dataset) = &mut table.dataset {
            self.dataset(&mut dataset.definition, &mut dataset.from);
        }
    }

    /// A refresh takes the table's options from the definition.
    fn dataset(&mut self, definition: &mut String, from: &mut String) {
        let mut spec = match DatasetSpec::from_definition(definition) {
            Ok(spec) => spec,
            Err(error) => {
                self.problem = Some(format!("the definition of the dataset from {from} cannot be read: {error}"));
                return;
            }
        };
        let before = spec.clone();
        self.snapshot_options(&mut spec.acceleration.snapshots);
        self.snapshot_options(&mut spec.acceleration.params);
        self.cold_options(&mut spec.acceleration.params);
        // Without a rule, what a mirror follows is a source like any other: it is only read.
        if spec.source.is_published()
            && let Ok(mut location) = SnapshotLocation::of(&spec.source)
            && matches!(self.rule_for(&location.address()), Some(Fate::Moved(..)))
        {
            self.location(&mut location);
            (spec.source, *from) = (location.as_source(), location.to_string());
        }
        if spec != before {
            *definition = spec.definition();
        }
    }

    /// Without its own location, a table uses the cluster's.
    fn snapshot_options(&mut self, params: &mut Params) {
        let Ok(Some(location)) = snapshot_location(params) else { return };
        match self.fate(location.address()) {
            Fate::Kept => {}
            Fate::Left => {
                self.left.insert(location.to_string());
                params.retain(|name, _| name != SNAPSHOTS_LOCATION && name != SNAPSHOTS_PARAMS);
            }
            Fate::Moved(url, access) => {
                params.insert(SNAPSHOTS_LOCATION.to_owned(), url);
                if let Some(access) = access {
                    params.remove(SNAPSHOTS_PARAMS);
                    let json = serde_json::to_string(&access).ok().filter(|_| !access.is_empty());
                    params.extend(json.map(|json| (SNAPSHOTS_PARAMS.to_owned(), json)));
                }
                if let Err((_, problem)) = snapshot_location(params) {
                    self.problem = Some(problem);
                }
            }
        }
    }

    /// Returns the URL of a cold tier that is removed. Snapshots and journals have their own copies of its files.
    fn cold_options(&mut self, params: &mut Params) -> Option<String> {
        let ((option, family), address) = cold_tier_options(params).zip(Address::of_cold_tier(params))?;
        match self.fate(address.clone()) {
            Fate::Kept => None,
            Fate::Moved(url, access) if url.starts_with("s3://") => {
                params.insert(option.to_owned(), url.clone());
                if let Some(access) = access {
                    params.retain(|name, _| !name.starts_with(family));
                    for (name, value) in access {
                        params.insert(format!("{family}{}", name.trim_start_matches("s3_")), value);
                    }
                }
                match ColdSettings::of(&TableOptions::parse(params)) {
                    Ok(Some(_)) => {}
                    Ok(None) => self.problem = Some(format!("{url} is not valid as {option}")),
                    Err((option, problem)) => self.problem = Some(format!("{option}: {problem}")),
                }
                None
            }
            Fate::Moved(..) | Fate::Left => {
                params.retain(|name, _| !is_of_cold_tier(name));
                Some(address.url().to_owned())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::{error::ErrorKind, snapshot::StoredObject, spec::ClusterSpec};
    use uuid::Uuid;

    use super::*;
    use crate::state::{
        Awaited, ClusterState, Command, Dropped, NewTable, Restore, TableName,
        testing::{Cluster, new_table},
    };

    const COLD: &str = "cayenne_datalake_location";
    const DATASET: &str = "datasets: [{name: d, from: 'file:///in/d.csv', acceleration: {enabled: true, \
        snapshots_location: 's3://old/state/d', params: {cayenne_datalake_location: 's3://old/cold'}}}]";

    fn params(pairs: &[(&str, &str)]) -> Params {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn at(url: &str) -> SnapshotLocation {
        SnapshotLocation::parse(url, &Params::new()).unwrap()
    }

    /// Everything is in the bucket `old`, and the store at `state`.
    fn catalog() -> Catalog {
        let mut cluster = Cluster::with_executors(&["a"]);
        cluster.ok(Command::SetSnapshotLocation { location: at("s3://old/state/snapshots") });
        let manifest = StoredObject { key: "m".into(), bytes: 1, sha256: String::new() };
        for (name, option) in [
            ("inside", (SNAPSHOTS_LOCATION, "s3://old/state/own/")),
            ("beside", (SNAPSHOTS_LOCATION, "s3://old/state2")),
            ("cold_inside", (COLD, "s3://old/state/cold")),
            ("cold_beside", (COLD, "s3://old/cold")),
        ] {
            let params = params(&[option, ("durability", "object_store")]);
            let location = cluster.0.snapshots.location_for(&params).unwrap();
            let table = cluster.create(NewTable { params, ..new_table(name, 1, &["a"]) });
            cluster.load_all();
            cluster.ok(cluster.journaled(table, &location, 0, &manifest));
            let dropped = Dropped { location, folder: name.into(), retention: Default::default(), readers: None };
            cluster.0.snapshots.dropped.insert(TableId(100 + table.0), dropped);
        }
        let definition = ClusterSpec::parse(DATASET).unwrap().datasets[0].definition();
        cluster.0.awaited.insert("d".into(), Awaited { definition, from: String::new() });
        Catalog::of(&cluster.0)
    }

    /// The restored state, and how many partitions it lacks.
    fn restored(is_copy: bool, more: &[(&str, &str)]) -> Result<(ClusterState, usize)> {
        let (mut catalog, mut relocation) = (catalog(), Relocation::new(is_copy));
        relocation.move_store(at("s3://old/state").address(), at("s3://new").address(), params(&[("s3_region", "eu")]));
        more.iter().for_each(|(from, to)| relocation.move_url(from, to, None));
        relocation.apply(&mut catalog, &mut [])?;
        let restore =
            Restore { timeline: Uuid::new_v4(), catalog: Some(catalog), trusts_journals: false, inventories: vec![] };
        let mut state = ClusterState::default();
        let report = state.restore(restore, 0)?;
        Ok((state, report.missing.len()))
    }

    fn option<'a>(state: &'a ClusterState, table: &str, name: &str) -> Option<&'a str> {
        state.table(&TableName::public(table)).unwrap().params.get(name).map(String::as_str)
    }

    #[test]
    fn a_copy_names_no_location_of_the_original() {
        let relocated = [("s3://old/state2/", "file:///own"), ("s3://old/cold", "s3://drill")];
        for (more, missing, cold) in [(&relocated[..0], 1, None), (&relocated[..], 0, Some("s3://drill"))] {
            let (mut state, lacks) = restored(true, more).unwrap();
            assert_eq!((lacks, option(&state, "cold_beside", COLD)), (missing, cold));
            assert_eq!(option(&state, "inside", SNAPSHOTS_LOCATION), Some("s3://new/own"));
            assert_eq!(option(&state, "cold_inside", "cayenne_datalake_s3_region"), Some("eu"));
            for table in state.tables.values() {
                let location = state.snapshots.location_for(&table.params).unwrap();
                assert!(table.partitions.values().flat_map(|p| &p.journal).all(|journal| journal.location == location));
            }
            assert!(Catalog::of(&state).is_copy() && state.check_owns_source("d").is_err());
            for url in ["s3://old/state/snapshots/", "s3://old/state2", "s3://old/cold"] {
                assert_eq!(state.check_not_original(&at(url).address()).unwrap_err().kind, ErrorKind::Invalid);
            }
            assert!(state.check_not_original(&Address::new("s3://old/cold", "https://alias.test")).is_err());
            state.check_not_original(&at("s3://new/snapshots").address()).unwrap();
            state.take_over_from_original().unwrap();
            let json = serde_json::to_string(&state).unwrap();
            assert!(!json.contains("//old") && !json.contains("\"old\""), "{json}");
        }
    }

    #[test]
    fn a_successor_keeps_the_locations_outside_the_store() {
        let (state, missing) = restored(false, &[]).unwrap();
        assert_eq!((missing, state.is_copy()), (0, false));
        assert_eq!(option(&state, "cold_beside", COLD), Some("s3://old/cold"));
        assert_eq!(option(&state, "cold_inside", COLD), Some("s3://new/cold"));
        let error = restored(false, &[("s3://old/state2", "s3://a/*")]).unwrap_err();
        assert!(error.kind == ErrorKind::Invalid && error.message.contains("pattern"), "{error}");
    }

    #[test]
    fn stored_addresses_are_read() {
        let stored = r#"[{"url":"file:///a/b"},{"url":"s3://lake/a","server":"https://s3.test"}]"#;
        let expected = [Address::new("file:///a/.//b/", ""), Address::new("s3://lake/a/", "https://s3.test/")];
        assert_eq!(serde_json::from_str::<Vec<Address>>(stored).unwrap(), expected);
    }
}
