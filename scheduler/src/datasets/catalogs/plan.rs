//! Which datasets a catalog needs for the tables of its source. No I/O.
use std::collections::{BTreeMap, BTreeSet};

use ancho_control::state::{
    ClusterState, TableName,
    source_catalogs::{CatalogPhase, CatalogTable},
};
use ancho_core::{
    error::{Error, Result},
    spec::{CatalogSpec, DatasetSpec},
};
use ancho_sources::discovery::{ListedTable, Listing, Obstacle};

use crate::datasets::{apply::protected, comparisons::settle_mapping, decision::stores_rows};

/// Each is in every copy of the cluster state.
const MAX_TABLES: usize = 2000;
const MAX_TEXT_BYTES: usize = 2000;

#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// By `from`.
    pub(crate) tables: BTreeMap<String, CatalogTable>,
    /// The datasets to apply, by `from`.
    pub(super) wanted: BTreeMap<String, DatasetSpec>,
    pub(super) unwanted: Vec<String>,
    /// Datasets that are dropped, or lose their stream, if the next listing agrees. A migration may be under way.
    doubted: BTreeSet<String>,
}

impl Plan {
    pub(super) fn new(state: &ClusterState, spec: &CatalogSpec, listing: &Listing, last: &Self) -> Result<Self> {
        let (template, own) = (spec.template()?, state.datasets_of_catalog(&spec.name));
        let mut plan = Self::default();
        for (name, table) in names(spec, listing, selected(spec, &template, listing)?, &own) {
            let source = format!("{}.{}", table.schema, table.name);
            let mut entry = CatalogTable {
                source,
                dataset: name.clone(),
                identity: last.identity_of(table),
                ..CatalogTable::default()
            };
            let (stored, table_name) = (own.get(&name), TableName::of_dataset(&name));
            if spec.declared.contains(&name) {
                entry.phase = CatalogPhase::Skipped;
                entry.problem = Some(format!("the spec declares the dataset {name} itself"));
            } else if stored.is_none() && state.has_relation(&table_name) {
                entry.phase = CatalogPhase::Skipped;
                entry.problem = Some(format!("Ancho has another table or view named {name}"));
                entry.remedy = Some("drop or rename that, or give the catalog a `schema`".to_owned());
            } else if let Some(obstacle) = &table.unreadable {
                entry.phase = if stored.is_some() { CatalogPhase::Failed } else { CatalogPhase::Skipped };
                note(&mut entry, obstacle.clone());
            } else {
                let mut dataset = template.for_table(&name, &table.from);
                if let Some(obstacle) = table.unstreamable.as_ref().filter(|_| dataset.is_streamed())
                    && (!stored.is_some_and(DatasetSpec::is_streamed) || plan.confirms(&name, last))
                {
                    dataset = spec.fallback(dataset);
                    note(&mut entry, Obstacle::new(not_streamed(spec, &obstacle.problem), obstacle.remedy.as_str()));
                }
                settle_mapping(state, &mut dataset);
                let definition = protected(state, &dataset)?.definition();
                let loaded = state.table(&table_name).filter(|table| table.load.is_none());
                if loaded.and_then(|table| table.dataset.as_ref()).is_some_and(|now| now.definition == definition) {
                    entry.phase = CatalogPhase::Applied;
                    entry.warnings = last.tables.get(&table.from).map(|was| was.warnings.clone()).unwrap_or_default();
                } else {
                    plan.wanted.insert(table.from.clone(), dataset);
                }
            }
            plan.tables.insert(table.from.clone(), entry);
        }
        for dataset in own.values().filter(|dataset| !spec.declared.contains(&dataset.name)) {
            plan.keep_or_drop(dataset, listing, last);
        }
        Ok(plan)
    }

    /// For a new leader.
    pub(super) fn reported(tables: BTreeMap<String, CatalogTable>) -> Self {
        Self { tables, ..Self::default() }
    }

    /// A table that takes the name of another one has none while its former entry lasts. The dataset of that name may
    /// still have the other's rows, and must not get its grants.
    fn identity_of(&self, table: &ListedTable) -> Option<String> {
        let is_replaced = self.tables.get(&table.from).is_some_and(|was| was.identity != table.identity);
        let has_moved_in = is_replaced && self.tables.values().any(|other| other.identity == table.identity);
        table.identity.clone().filter(|_| !has_moved_in)
    }

    fn confirms(&mut self, dataset: &str, last: &Self) -> bool {
        self.doubted.insert(dataset.to_owned());
        last.doubted.contains(dataset)
    }

    fn keep_or_drop(&mut self, dataset: &DatasetSpec, listing: &Listing, last: &Self) {
        let (name, from) = (&dataset.name, from_of(dataset));
        // An empty listing may be that of a server that is being restored.
        let is_conclusive = listing.is_exhaustive && !listing.tables.is_empty();
        if let Some(entry) = self.tables.get(from) {
            if entry.dataset != *name && entry.phase == CatalogPhase::Applied {
                self.unwanted.push(name.clone());
            }
            return;
        }
        // A renamed table keeps its grants until there is a dataset to pass them to.
        let was = last.tables.get(from);
        let awaits_copy =
            was.and_then(|was| was.successor(&self.tables)).is_some_and(|new| new.phase != CatalogPhase::Applied);
        if listing.tables.iter().any(|table| table.from == from)
            || (is_conclusive && self.confirms(name, last) && !awaits_copy)
        {
            self.unwanted.push(name.clone());
        } else {
            let entry = CatalogTable {
                source: was.map_or(from, |was| was.source.as_str()).to_owned(),
                dataset: name.clone(),
                phase: CatalogPhase::Missing,
                problem: Some("the source no longer lists it".to_owned()),
                remedy: (!is_conclusive).then(|| "if it is gone for good, drop its table in Ancho".to_owned()),
                warnings: Vec::new(),
                identity: was.and_then(|was| was.identity.clone()),
            };
            self.tables.insert(from.to_owned(), entry);
        }
    }
}

fn selected<'a>(spec: &CatalogSpec, template: &DatasetSpec, listing: &'a Listing) -> Result<Vec<&'a ListedTable>> {
    let (selects, takes_views) = (spec.selector(), !stores_rows(template));
    let is_selected = |table: &&ListedTable| {
        selects(&table.schema, &table.name) && (!table.is_view || takes_views || spec.lists(&table.schema, &table.name))
    };
    let tables: Vec<&ListedTable> = listing.tables.iter().filter(is_selected).collect();
    match tables.len() {
        0..=MAX_TABLES => Ok(tables),
        count => Err(Error::invalid(format!(
            "{count} tables are selected, and the limit of a catalog is {MAX_TABLES}; use `include` or `exclude`"
        ))),
    }
}

/// Where several tables come to one name, the later ones get a number. A table keeps the name that it has.
fn names<'a>(
    spec: &CatalogSpec,
    listing: &Listing,
    mut tables: Vec<&'a ListedTable>,
    own: &BTreeMap<String, DatasetSpec>,
) -> BTreeMap<String, &'a ListedTable> {
    let plain = |table: &ListedTable| {
        spec.name_for(Some(table.schema.as_str()).filter(|schema| *schema != listing.default_schema), &table.name)
    };
    tables.sort_by_cached_key(|table| (!plain(table).ends_with(table.name.as_str()), table.from.clone()));
    let mut named = BTreeMap::new();
    for table in tables {
        let plain = plain(table);
        let is_numbered = |name: &str| {
            name.rsplit_once('_').is_some_and(|(stem, number)| stem == plain && number.parse::<u32>().is_ok())
        };
        let mut similar = own.range(plain.clone()..).take_while(|(name, _)| name.starts_with(&plain));
        let kept = similar.find(|(name, was)| from_of(was) == table.from && (**name == plain || is_numbered(name)));
        let (mut name, mut number) = (kept.map_or(&plain, |(name, _)| name).clone(), 1);
        while kept.is_none() && (own.contains_key(&name) || named.contains_key(&name)) {
            number += 1;
            name = format!("{plain}_{number}");
        }
        named.insert(name, table);
    }
    named
}

fn from_of(dataset: &DatasetSpec) -> &str {
    dataset.source.remote().map_or("", |remote| remote.from.as_str())
}

pub(super) fn not_streamed(spec: &CatalogSpec, cause: &str) -> String {
    format!("copied every {} instead of streamed: {cause}", spec.fallback_interval)
}

pub(super) fn note(entry: &mut CatalogTable, Obstacle { mut problem, mut remedy }: Obstacle) {
    problem.truncate(problem.floor_char_boundary(MAX_TEXT_BYTES));
    if remedy.len() > MAX_TEXT_BYTES {
        // Whole statements stay. The rest shows once these have run.
        remedy.truncate(remedy[..remedy.floor_char_boundary(MAX_TEXT_BYTES)].rfind(';').map_or(0, |end| end + 1));
    }
    (entry.problem, entry.remedy) = (Some(problem), Some(remedy).filter(|remedy| !remedy.is_empty()));
}
