//! Grants in PostgreSQL's terms: access lists, and the views of privileges in `information_schema`.
use std::collections::{BTreeMap, BTreeSet};

use ancho_control::state::{EVERYONE, Privilege, Securable, default_grants::NewObjects};
use ancho_core::identity::ADMIN;

use super::{
    access_lists::PRIVILEGES,
    model::{Catalog, Column, Kind, Relation, hashed_oid, quote_ident},
    provider::{Rows, row},
};
use crate::catalog::{CATALOG, DEFAULT_SCHEMA};

const ALL_OF_TABLES: &str = "arwdDxt";
const OF_TABLES: [(Privilege, char); 5] = [
    (Privilege::Insert, 'a'),
    (Privilege::Select, 'r'),
    (Privilege::Update, 'w'),
    (Privilege::Delete, 'd'),
    (Privilege::Truncate, 'D'),
];
const OF_SEQUENCES: [(Privilege, char); 3] =
    [(Privilege::Select, 'r'), (Privilege::Update, 'w'), (Privilege::Usage, 'U')];
const OF_SCHEMAS: [(Privilege, char); 2] = [(Privilege::Usage, 'U'), (Privilege::Create, 'C')];

/// By grantee.
type Held<'a> = BTreeMap<&'a str, BTreeSet<Privilege>>;
/// Grantees with the letters of their privileges.
type Items<'a> = Vec<(&'a str, String)>;

/// The grants to the roles that the user sees.
pub(super) struct Granted<'a> {
    catalog: &'a Catalog,
    objects: BTreeMap<&'a Securable, Held<'a>>,
    /// By the relation's OID and the column.
    columns: BTreeMap<(u32, &'a str), Held<'a>>,
}

fn letters(held: &BTreeSet<Privilege>, known: &[(Privilege, char)]) -> String {
    known.iter().filter(|(privilege, _)| held.contains(privilege)).map(|(_, letter)| *letter).collect()
}

fn letters_of_table(held: &BTreeSet<Privilege>) -> String {
    let has_all = OF_TABLES.iter().all(|(privilege, _)| held.contains(privilege));
    if has_all { ALL_OF_TABLES.to_owned() } else { letters(held, &OF_TABLES) }
}

impl<'a> Granted<'a> {
    pub fn of(catalog: &'a Catalog) -> Self {
        let is_shown = |grantee: &str| grantee == EVERYONE || catalog.roles.contains_key(grantee);
        let mut all = Self { catalog, objects: BTreeMap::new(), columns: BTreeMap::new() };
        for (grantee, object, privilege) in catalog.state.grants() {
            if is_shown(grantee) && privilege != Privilege::Owner {
                all.objects.entry(object).or_default().entry(grantee).or_default().insert(privilege);
            }
        }
        for (table, grant) in catalog.state.column_grants().filter(|(_, grant)| is_shown(&grant.grantee)) {
            if let Some(oid) = catalog.by_name.get(table) {
                let held = all.columns.entry((*oid, grant.column.as_str())).or_default();
                held.entry(grant.grantee.as_str()).or_default().insert(grant.privilege);
            }
        }
        all
    }

    fn name_of(&self, owner: u32) -> &'a str {
        self.catalog.role_name(owner).map_or("", String::as_str)
    }

    /// The owner comes first, with everything.
    fn items(
        &self,
        object: &Securable,
        owner: u32,
        all: &str,
        letters: &dyn Fn(&BTreeSet<Privilege>) -> String,
    ) -> Items<'a> {
        let owner = self.name_of(owner);
        let others = self.objects.get(object).into_iter().flatten().filter(|(grantee, _)| **grantee != owner);
        let others = others.map(|(grantee, held)| (*grantee, letters(held))).filter(|(_, held)| !held.is_empty());
        [(owner, all.to_owned())].into_iter().chain(others).collect()
    }

    fn of_relation(&self, relation: &Relation) -> Items<'a> {
        let object = Securable::Table(relation.name.clone());
        match relation.kind {
            Kind::Index { .. } => Vec::new(),
            _ if relation.is_built_in() => Vec::new(),
            Kind::Sequence { .. } => self.items(&object, relation.owner, "rwU", &|held| letters(held, &OF_SEQUENCES)),
            _ => self.items(&object, relation.owner, ALL_OF_TABLES, &letters_of_table),
        }
    }

    fn of_column(&self, relation: &Relation, column: &'a Column) -> Items<'a> {
        let held = self.columns.get(&(relation.oid, column.name.as_str())).into_iter().flatten();
        held.map(|(grantee, held)| (*grantee, letters(held, &OF_TABLES))).collect()
    }

    fn list(&self, items: &Items<'_>, owner: u32) -> Vec<String> {
        let name = |grantee: &str| if grantee == EVERYONE { String::new() } else { quote_ident(grantee) };
        items.iter().map(|(grantee, held)| format!("{}={held}/{}", name(grantee), name(self.name_of(owner)))).collect()
    }

    /// `relacl`, which is NULL while only the owner has privileges.
    pub fn relation_list(&self, relation: &Relation) -> Option<Vec<String>> {
        let items = self.of_relation(relation);
        (items.len() > 1).then(|| self.list(&items, relation.owner))
    }

    pub fn column_list(&self, relation: &Relation, column: &'a Column) -> Option<Vec<String>> {
        let items = self.of_column(relation, column);
        (!items.is_empty()).then(|| self.list(&items, relation.owner))
    }

    pub fn schema_list(&self, name: &str, owner: u32) -> Option<Vec<String>> {
        let mut items =
            self.items(&Securable::Schema(name.to_owned()), owner, "UC", &|held| letters(held, &OF_SCHEMAS));
        if items.len() == 1 && name != DEFAULT_SCHEMA {
            return None;
        }
        // Everyone sees this schema.
        if name == DEFAULT_SCHEMA && items.iter().all(|(grantee, _)| *grantee != EVERYONE) {
            items.insert(1, (EVERYONE, "U".to_owned()));
        }
        Some(self.list(&items, owner))
    }

    /// Grantee, privilege and `is_grantable`, where the user has the privileges of the owner or the grantee.
    fn listed(
        &self,
        view: &str,
        items: &Items<'a>,
        owner: &str,
        wanted: &str,
    ) -> BTreeSet<(&'a str, &'static str, &'static str)> {
        let (catalog, mut all) = (self.catalog, BTreeSet::new());
        for (grantee, held) in items {
            let is_public = *grantee == EVERYONE;
            let is_own = if is_public { !view.starts_with("role_") } else { catalog.is_enabled(grantee) };
            if is_own || catalog.is_enabled(owner) {
                let names =
                    PRIVILEGES.into_iter().filter(|(letter, _)| held.contains(*letter) && wanted.contains(*letter));
                let (shown, option) =
                    (if is_public { "PUBLIC" } else { *grantee }, if *grantee == owner { "YES" } else { "NO" });
                all.extend(names.map(|(_, name)| (shown, name, option)));
            }
        }
        all
    }
}

/// The rows of `pg_default_acl`, for the roles and schemas that the user sees.
pub(super) fn defaults(catalog: &Catalog, rows: &mut Rows) {
    let (granted, mut all) = (Granted::of(catalog), BTreeMap::<&NewObjects, Held<'_>>::new());
    for grant in catalog.state.default_grants() {
        if grant.grantee == EVERYONE || catalog.roles.contains_key(&grant.grantee) {
            all.entry(&grant.on).or_default().entry(grant.grantee.as_str()).or_default().insert(grant.privilege);
        }
    }
    for (on, held) in all {
        let schema = on.schema.as_ref().map_or(Some(0), |schema| catalog.schemas.get(schema).copied());
        let role = catalog.roles.get(&on.creator).copied().or((on.creator == ADMIN).then_some(catalog.default_owner));
        let (Some(role), Some(schema)) = (role, schema) else { continue };
        let (kind, of_owner) = if on.are_sequences { ('S', "rwU") } else { ('r', ALL_OF_TABLES) };
        // The list for all schemas replaces the built-in one, and that of a schema adds to it.
        let own = on.schema.is_none().then(|| granted.name_of(role));
        let mut items: Items<'_> = own.map(|creator| (creator, of_owner.to_owned())).into_iter().collect();
        for (grantee, held) in held.into_iter().filter(|(grantee, _)| Some(*grantee) != own) {
            items.push((
                grantee,
                if on.are_sequences { letters(&held, &OF_SEQUENCES) } else { letters_of_table(&held) },
            ));
        }
        row!(rows, oid: hashed_oid("default privileges", schema, &format!("{kind} {}", on.creator)), defaclrole: role,
            defaclnamespace: schema, defaclobjtype: kind, defaclacl: granted.list(&items, role));
    }
}

pub(super) fn fill(view: &str, catalog: &Catalog, rows: &mut Rows) {
    let granted = Granted::of(catalog);
    for relation in catalog.relations.values().filter(|relation| relation.materializes.is_none()) {
        let (schema, name, owner) = (&relation.name.schema, &relation.name.table, granted.name_of(relation.owner));
        let items = granted.of_relation(relation);
        match (view, matches!(relation.kind, Kind::Sequence { .. })) {
            ("table_privileges" | "role_table_grants", false) => {
                for (grantee, privilege, option) in granted.listed(view, &items, owner, ALL_OF_TABLES) {
                    row!(rows, grantor: owner, grantee: grantee, table_catalog: CATALOG, table_schema: schema,
                        table_name: name, privilege_type: privilege, is_grantable: option,
                        with_hierarchy: if privilege == "SELECT" { "YES" } else { "NO" });
                }
            }
            ("column_privileges" | "role_column_grants", false) => {
                for column in relation.columns.iter().filter(|column| catalog.sees_column(relation, column)) {
                    let items = [items.clone(), granted.of_column(relation, column)].concat();
                    for (grantee, privilege, option) in granted.listed(view, &items, owner, "arwx") {
                        row!(rows, grantor: owner, grantee: grantee, table_catalog: CATALOG, table_schema: schema,
                            table_name: name, column_name: &column.name, privilege_type: privilege,
                            is_grantable: option);
                    }
                }
            }
            ("usage_privileges" | "role_usage_grants", true) => {
                for (grantee, privilege, option) in granted.listed(view, &items, owner, "U") {
                    row!(rows, grantor: owner, grantee: grantee, object_catalog: CATALOG, object_schema: schema,
                        object_name: name, object_type: "SEQUENCE", privilege_type: privilege, is_grantable: option);
                }
            }
            _ => {}
        }
    }
}

impl Catalog {
    /// Whether the user has a privilege on a column, or on all of its table.
    pub fn sees_column(&self, relation: &Relation, column: &Column) -> bool {
        relation.is_built_in()
            || !matches!(relation.kind, Kind::Table { .. } | Kind::View(_))
            || self.access.sees_column(&relation.name, &column.name)
    }
}
