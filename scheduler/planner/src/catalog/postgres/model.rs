//! The objects that one user sees in one state, with their OIDs. Tables and functions read nothing else.
use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use ancho_control::state::{
    Access, ClusterState, ForeignKey, IdentityKind, KeyAction, Owned, Sequence, TableName,
    details::{Details, IndexForm},
    functions::Function,
    is_internal_schema,
};
use ancho_core::{
    error::Result,
    postgres::{Base, PgType},
};
pub(super) use ancho_semantics::functions::quoting::quote_ident;
use arrow::datatypes::Field;
use xxhash_rust::xxh64::xxh64;

use super::{Connection, PG_CATALOG};
use crate::catalog::{DEFAULT_SCHEMA, INFORMATION_SCHEMA, guard::is_schema_listed, scope::Scope};

/// OIDs below it are PostgreSQL's own. Those of tables follow, by table ID.
pub(super) const FIRST_USER_OID: u32 = 16384;
/// Objects without an ID have hashes from here on, and below 2^31, since clients read OIDs as signed.
pub(super) const FIRST_HASHED_OID: u32 = 1 << 29;
pub(super) const PG_CATALOG_OID: u32 = 11;
const PUBLIC_OID: u32 = 2200;
pub(super) const DATABASE_OID: u32 = 5;
/// Stands for an owner that is missing, or that the user may not see.
pub(super) const DATABASE_OWNER: u32 = 6171;

pub(super) struct Catalog {
    pub state: Arc<ClusterState>,
    pub access: Access,
    pub scope: Arc<Scope>,
    pub connection: Option<Arc<Connection>>,
    pub schemas: BTreeMap<String, u32>,
    pub roles: BTreeMap<String, u32>,
    /// The owner of what has none: the user, in a cluster without users.
    pub default_owner: u32,
    /// Those that are recorded, and that the user sees.
    pub owners: BTreeMap<Owned, u32>,
    pub relations: BTreeMap<u32, Relation>,
    pub by_name: BTreeMap<TableName, u32>,
    pub constraints: BTreeMap<u32, Constraint>,
    pub functions: BTreeMap<u32, Arc<Function>>,
    /// By the OID of the table.
    pub details: BTreeMap<u32, Details>,
    pub sequences: BTreeMap<u32, ancho_control::state::FoundSequence>,
    taken: HashSet<u32>,
}

pub(super) struct Relation {
    pub oid: u32,
    pub name: TableName,
    pub kind: Kind,
    pub owner: u32,
    pub columns: Vec<Column>,
    /// The query of a table that is a materialized view.
    pub materializes: Option<String>,
    pub is_populated: bool,
    pub comment: Option<String>,
}

pub(super) enum Kind {
    Table { rows: u64, bytes: u64 },
    View(Option<String>),
    Index { table: u32, keys: Vec<usize>, is_unique: bool, is_primary: bool, form: Box<IndexForm> },
    Sequence { table: u32, column: usize, pg_type: PgType, options: Sequence },
}

pub(super) struct Column {
    pub name: String,
    pub pg_type: PgType,
    pub modifier: i32,
    pub not_null: bool,
    pub default: Option<String>,
    pub generated: Option<String>,
    pub identity: Option<(IdentityKind, Sequence)>,
    pub sequence: Option<u32>,
    /// The sequences in its default.
    pub draws_from: Vec<u32>,
    /// Its own or that of its elements. `pg_type` is text then.
    pub enum_type: Option<u32>,
    pub comment: Option<String>,
}

pub(super) struct Constraint {
    pub name: String,
    pub table: u32,
    pub columns: Vec<String>,
    /// The index of a key, or of the key that a foreign key refers to; otherwise 0.
    pub index: u32,
    pub is_validated: bool,
    pub is_enforced: bool,
    pub rule: Rule,
}

pub(super) enum Rule {
    PrimaryKey,
    Unique,
    Check(String),
    ForeignKey { parent: u32, key: ForeignKey },
}

impl Catalog {
    pub fn new(
        state: Arc<ClusterState>,
        access: Access,
        scope: Arc<Scope>,
        connection: Option<Arc<Connection>>,
    ) -> Result<Self> {
        let built_in = [(PG_CATALOG, PG_CATALOG_OID), (DEFAULT_SCHEMA, PUBLIC_OID), (INFORMATION_SCHEMA, 13000)];
        let mut catalog = Self {
            state: Arc::clone(&state),
            access,
            scope: Arc::clone(&scope),
            connection,
            schemas: built_in.into_iter().map(|(name, oid)| (name.to_owned(), oid)).collect(),
            roles: BTreeMap::from([("pg_database_owner".to_owned(), DATABASE_OWNER)]),
            default_owner: DATABASE_OWNER,
            owners: BTreeMap::new(),
            relations: BTreeMap::new(),
            by_name: BTreeMap::new(),
            constraints: BTreeMap::new(),
            functions: BTreeMap::new(),
            details: BTreeMap::new(),
            sequences: BTreeMap::new(),
            taken: HashSet::new(),
        };
        for name in state.schema_names().filter(|name| scope.sees(name) && !is_internal_schema(name)) {
            if is_schema_listed(&catalog.access, name) && !catalog.schemas.contains_key(name) {
                let oid = catalog.new_oid("schema", 0, name);
                catalog.schemas.insert(name.to_owned(), oid);
            }
        }
        catalog.add_roles();
        catalog.add_relations(&state)?;
        catalog.add_sequences();
        for function in state.functions() {
            if let Some(schema) = catalog.schemas.get(&function.name.schema).copied() {
                let name = format!("{} {}", function.parameters.len(), function.name.table);
                let oid = catalog.new_oid("function", schema, &name);
                catalog.functions.insert(oid, Arc::clone(function));
            }
        }
        Ok(catalog)
    }

    /// The hash of a name, or the next one that is free.
    pub fn new_oid(&mut self, kind: &str, parent: u32, name: &str) -> u32 {
        let mut oid = hashed_oid(kind, parent, name);
        while !self.taken.insert(oid) {
            oid += 1;
        }
        oid
    }

    pub fn namespace(&self, relation: &Relation) -> u32 {
        self.schemas.get(&relation.name.schema).copied().unwrap_or_default()
    }

    pub fn schema_owner(&self, schema: u32) -> u32 {
        let recorded = self.schema_name(schema).and_then(|name| self.owners.get(&Owned::Schema(name.clone())));
        recorded.copied().unwrap_or(if schema == PUBLIC_OID { DATABASE_OWNER } else { self.default_owner })
    }

    pub fn role_name(&self, oid: u32) -> Option<&String> {
        self.roles.iter().find(|(_, known)| **known == oid).map(|(name, _)| name)
    }

    pub fn schema_name(&self, oid: u32) -> Option<&String> {
        self.schemas.iter().find(|(_, known)| **known == oid).map(|(name, _)| name)
    }

    /// What a role of [`Self::roles`] may do.
    pub fn access_of(&self, role: &str) -> Access {
        if role == self.scope.user { self.access.clone() } else { self.state.access_of(role) }
    }

    pub fn search_path(&self, with_implicit: bool) -> Vec<&str> {
        let catalog = self.scope.path().all(|schema| schema != PG_CATALOG).then_some(PG_CATALOG);
        let implicit = self.scope.temporary.as_deref().into_iter().chain(catalog).filter(|_| with_implicit);
        implicit
            .chain(self.scope.path().filter(|_| !self.scope.has_empty_path()))
            .filter(|schema| self.schemas.contains_key(*schema))
            .collect()
    }

    pub fn find(&self, schema: &str, name: &str) -> Option<u32> {
        self.by_name.get(&TableName { schema: schema.to_owned(), table: name.to_owned() }).copied()
    }

    pub fn find_unqualified(&self, name: &str) -> Option<u32> {
        self.search_path(true).into_iter().chain(self.scope.path()).find_map(|schema| self.find(schema, name))
    }

    pub fn is_in_path(&self, relation: &Relation) -> bool {
        let first = self.search_path(true).into_iter().find_map(|schema| self.find(schema, &relation.name.table));
        first == self.by_name.get(&relation.name).copied()
    }

    /// The name of a relation, with its schema only if it needs one.
    pub fn short_name(&self, relation: &Relation) -> String {
        if self.is_in_path(relation) { quote_ident(&relation.name.table) } else { relation.full_name() }
    }

    /// `pg_dump` takes `public` without its usual comment for one whose comment was removed.
    pub fn schema_comment(&self, oid: u32) -> Option<&str> {
        self.state.schema_comment(self.schema_name(oid)?).or((oid == PUBLIC_OID).then_some("standard public schema"))
    }

    pub fn constraint_comment(&self, oid: u32) -> Option<&str> {
        let constraint = self.constraints.get(&oid)?;
        self.details.get(&constraint.table)?.constraint_comments.get(&constraint.name).map(String::as_str)
    }

    pub fn check_text(&self, constraint: &Constraint, sql: &str, is_pretty: bool) -> String {
        let deparsed = self.relations.get(&constraint.table).and_then(|table| self.deparsed(table, sql, is_pretty));
        deparsed.unwrap_or_else(|| if is_pretty { sql.to_owned() } else { format!("({sql})") })
    }

    /// The text of a column's default or generation expression.
    pub fn expression_of(&self, table: &Relation, column: &Column) -> Option<String> {
        let deparsed = column.generated.as_ref().and_then(|sql| self.deparsed(table, sql, false));
        deparsed.or_else(|| column.expression().cloned())
    }

    /// The collation that a column of strings was declared with.
    pub fn declared_collation(&self, table: &Relation, column: &Column) -> Option<&str> {
        let name = self.details.get(&table.oid)?.columns.get(&column.name)?.collation.as_deref();
        name.filter(|_| collation(column.pg_type) != 0 && column.enum_type.is_none())
    }

    pub fn constraint_definition(&self, constraint: &Constraint, is_pretty: bool) -> String {
        let columns = listed(constraint.columns.iter());
        let validity = if constraint.is_validated { "" } else { " NOT VALID" };
        let included = match self.relations.get(&constraint.index).map(|index| &index.kind) {
            Some(Kind::Index { form, .. }) if !form.included.is_empty() => {
                format!(" INCLUDE ({})", listed(form.included.iter()))
            }
            _ => String::new(),
        };
        match &constraint.rule {
            Rule::PrimaryKey => format!("PRIMARY KEY ({columns}){included}"),
            Rule::Unique => format!("UNIQUE ({columns}){included}"),
            Rule::Check(sql) => format!("CHECK ({}){validity}", self.check_text(constraint, sql, is_pretty)),
            Rule::ForeignKey { parent, key } => {
                let (parent, referenced) = (self.short_name(&self.relations[parent]), listed(key.referenced.iter()));
                format!("FOREIGN KEY ({columns}) REFERENCES {parent}({referenced}){}", clauses(key))
            }
        }
    }
}

impl Relation {
    pub fn full_name(&self) -> String {
        format!("{}.{}", quote_ident(&self.name.schema), quote_ident(&self.name.table))
    }

    pub fn is_built_in(&self) -> bool {
        self.oid < FIRST_USER_OID
    }

    /// The `attnum` of each of these columns.
    pub fn positions(&self, names: &[String]) -> Vec<usize> {
        names.iter().filter_map(|name| Some(self.columns.iter().position(|column| column.name == *name)? + 1)).collect()
    }

    pub fn column_at(&self, position: i64) -> Option<&Column> {
        self.columns.get(usize::try_from(position).ok()?.checked_sub(1)?)
    }

    /// That of a view or materialized view, as written.
    pub fn query(&self) -> Option<&String> {
        if let Kind::View(sql) = &self.kind { sql.as_ref() } else { self.materializes.as_ref() }
    }
}

impl Column {
    pub fn new(name: &str, pg_type: PgType, modifier: i32) -> Self {
        let name = name.to_owned();
        Self {
            name,
            pg_type,
            modifier,
            not_null: false,
            default: None,
            generated: None,
            identity: None,
            sequence: None,
            draws_from: Vec::new(),
            enum_type: None,
            comment: None,
        }
    }

    pub fn of(field: &Field) -> Self {
        let enum_type = ancho_core::text_types::MarkedType::enum_of(field);
        Self { enum_type, ..Self::new(field.name(), PgType::of(field), PgType::modifier(field)) }
    }

    pub fn expression(&self) -> Option<&String> {
        self.generated.as_ref().or(self.default.as_ref())
    }
}

pub(super) fn hashed_oid(kind: &str, parent: u32, name: &str) -> u32 {
    FIRST_HASHED_OID + (xxh64(format!("{kind} {name}").as_bytes(), u64::from(parent)) >> 34) as u32
}

/// The OID of a view, unless its hash is that of another object too.
pub(super) fn view_oid(name: &TableName) -> u32 {
    let schema = if name.schema == DEFAULT_SCHEMA { PUBLIC_OID } else { hashed_oid("schema", 0, &name.schema) };
    hashed_oid("view", schema, &name.table)
}

/// The letter of an action in `pg_constraint`.
pub(super) fn letter(action: KeyAction) -> char {
    match action {
        KeyAction::NoAction => 'a',
        KeyAction::Restrict => 'r',
        KeyAction::Cascade => 'c',
        KeyAction::SetNull => 'n',
        KeyAction::SetDefault => 'd',
    }
}

/// The clauses of a foreign key that differ from the defaults, in PostgreSQL's order.
fn clauses(key: &ForeignKey) -> String {
    let on = |event: &str, action: KeyAction| {
        (action != KeyAction::NoAction).then(|| format!(" ON {event} {}", action.sql()))
    };
    let written = |holds: bool, clause: &str| holds.then(|| clause.to_owned());
    [
        written(key.matches_full(), " MATCH FULL"),
        on("UPDATE", key.on_update()),
        on("DELETE", key.on_delete()),
        written(key.is_deferrable(), " DEFERRABLE"),
        written(key.is_initially_deferred(), " INITIALLY DEFERRED"),
        written(!key.is_valid(), if key.is_enforced { " NOT VALID" } else { " NOT ENFORCED" }),
    ]
    .into_iter()
    .flatten()
    .collect()
}

pub(super) fn collation(pg_type: PgType) -> u32 {
    if matches!(pg_type.base, Base::Text | Base::VarChar | Base::BpChar | Base::Name) { 100 } else { 0 }
}

fn listed<'a>(names: impl Iterator<Item = &'a String>) -> String {
    names.map(|name| quote_ident(name)).collect::<Vec<_>>().join(", ")
}
