//! What the catalog says about a replicated table and its publication, and whether its changes can be followed.
use ancho_common::error::{Error, Result};
use serde::Deserialize;
use tokio_postgres::{Client, types::Type};

use crate::postgres::{catalog::get, connection::timed};

/// From PostgreSQL 15 on, a publication can have a table by way of its schema.
const SCHEMA_ENTRIES: &str = "(SELECT pg_catalog.array_agg(oid ORDER BY oid) FROM pg_catalog.pg_publication_namespace \
    WHERE pnpubid = p.oid AND pnnspid = c.relnamespace)";

/// The query for a [`Definition`].
#[derive(Debug)]
pub(super) struct Lookup {
    sql: String,
    /// Quoted for SQL.
    pub table: String,
    pub publication: String,
}

impl Lookup {
    pub(super) fn new(server_version: i32, table: &str, publication: &str) -> Self {
        let entries = if server_version >= 150_000 { SCHEMA_ENTRIES } else { "NULL" };
        let sql = include_str!("table.sql").replace("/* schema entries */ NULL", entries);
        Self { sql, table: table.to_owned(), publication: publication.to_owned() }
    }

    /// `None` if nothing has the table's name.
    pub(super) async fn read(&self, client: &Client) -> Result<Option<Definition>> {
        let rows =
            timed(client.query_typed(&self.sql, &[(&self.table, Type::TEXT), (&self.publication, Type::TEXT)])).await?;
        let Some(row) = rows.first() else { return Ok(None) };
        serde_json::from_str(get::<&str>(row, 0)?)
            .map(Some)
            .map_err(|error| Error::internal(format!("read the definition of {}: {error}", self.table)))
    }
}

/// The result of `table.sql`.
#[derive(Debug, Clone, Default, Deserialize)]
pub(super) struct Definition {
    pub oid: u32,
    /// `pg_class.relkind`.
    pub kind: char,
    /// From PostgreSQL 18 on. Generated columns of the replica identity then have to be published.
    pub can_publish_generated: bool,
    pub readable: bool,
    pub row_security: bool,
    /// Other tables inherit from it, without being partitions.
    pub inherited: bool,
    pub columns: Vec<Attribute>,
    pub unique_keys: Vec<UniqueKey>,
    /// The table itself, or its leaf partitions.
    pub heaps: Vec<Heap>,
    pub publication: Option<Publication>,
}

#[derive(Debug, Clone, Default, Deserialize)]
pub(super) struct Attribute {
    pub name: String,
    /// A column that is dropped and added again has a new one.
    pub number: i16,
    pub type_oid: u32,
    pub type_modifier: i32,
    pub generated: bool,
    /// It is generated and not virtual.
    pub stored: bool,
    /// The transaction that last altered it.
    pub version: String,
}

#[derive(Debug, Clone, Deserialize)]
pub(super) struct UniqueKey {
    primary: bool,
    deferrable: bool,
    columns: Vec<String>,
}

#[derive(Debug, Clone, Default, Deserialize)]
pub(super) struct Heap {
    pub name: String,
    pub oid: u32,
    /// It changes when the rows are truncated or rewritten.
    pub file: u32,
    pub logged: bool,
    /// The columns of the replica identity; `None` for all.
    pub identity: Option<Vec<String>>,
}

#[derive(Debug, Clone, Default, Deserialize)]
pub(super) struct Publication {
    /// It changes when the publication is altered, or the table removed from it and added again.
    pub version: String,
    pub all_operations: bool,
    /// It includes stored generated columns.
    pub has_generated: bool,
    pub has_table: bool,
    /// It has a row filter or a column list for the table.
    pub filtered: bool,
}

impl Definition {
    /// The numbers of the primary key's columns; none without one.
    pub(super) fn key_numbers(&self) -> Vec<i16> {
        let primary = self.unique_keys.iter().find(|unique| unique.primary);
        let is_in_key = |column: &&Attribute| primary.is_some_and(|key| key.columns.contains(&column.name));
        self.columns.iter().filter(is_in_key).map(|column| column.number).collect()
    }

    /// Checks that the log identifies each changed row by `key`, or by the primary key if that is empty.
    pub(super) fn check_table(&self, table: &str, key: &[String]) -> Result<()> {
        let unsupported = |why: &str| {
            Err(Error::unsupported(format!("`refresh_mode: changes` is not supported for {table}, which {why}")))
        };
        match self.kind {
            'r' | 'p' => {}
            'v' | 'm' => return unsupported("is a view; replicate its tables, or use `full` or `append`"),
            _ => return unsupported("is not a regular or partitioned table"),
        }
        if self.inherited {
            return unsupported("has child tables by inheritance");
        }
        if let Some(heap) = self.heaps.iter().find(|heap| !heap.logged) {
            return unsupported(&format!("keeps rows outside of the log: {} is unlogged or foreign", heap.name));
        }
        if self.row_security {
            return unsupported("has row-level security that replication would bypass; use a role with BYPASSRLS");
        }
        if !self.readable {
            return Err(Error::invalid(format!("the user lacks the SELECT privilege on {table}")));
        }
        let primary = self.unique_keys.iter().find(|unique| unique.primary);
        let key = match (key, primary) {
            ([], Some(primary)) => primary.columns.as_slice(),
            ([], None) => {
                return Err(Error::invalid(format!("{table} has no primary key; add one, or set `primary_key`")));
            }
            _ => key,
        };
        for name in key {
            match self.columns.iter().find(|column| column.name == *name) {
                None => return Err(Error::invalid(format!("{table} has no column `{name}` for the key"))),
                Some(column) if column.generated => {
                    return unsupported(&format!("has the generated column `{name}` in its key"));
                }
                Some(_) => {}
            }
        }
        // Two rows can share such a key within a transaction, and one would overwrite the other.
        if self.unique_keys.iter().any(|unique| unique.deferrable && covers(key, &unique.columns)) {
            return unsupported("has a deferrable key");
        }
        match self.heaps.iter().find(|heap| heap.identity.as_ref().is_some_and(|identity| !covers(identity, key))) {
            None => Ok(()),
            Some(Heap { name, .. }) => Err(Error::invalid(format!(
                "the replica identity of {name} does not cover the key ({}); run `ALTER TABLE {name} REPLICA IDENTITY \
                 FULL`, or `… USING INDEX` with a unique index on the key",
                key.join(", ")
            ))),
        }
    }

    /// Why the server rejects updates and deletes of the table while its publication, or one that we create, has it.
    pub(super) fn blocked_writes(&self) -> Option<String> {
        let has_stored = self.publication.as_ref().is_none_or(|publication| publication.has_generated);
        let is_unpublished =
            |column: &&Attribute| self.can_publish_generated && column.generated && !(column.stored && has_stored);
        self.heaps.iter().filter(|heap| heap.logged).find_map(|Heap { name, identity, .. }| {
            if identity.as_ref().is_some_and(Vec::is_empty) {
                return Some(format!("{name} has no replica identity"));
            }
            let identifies = |column: &&Attribute| identity.as_ref().is_none_or(|names| names.contains(&column.name));
            let column = self.columns.iter().filter(is_unpublished).find(identifies)?;
            let kind = if column.stored { "unpublished" } else { "virtual" };
            Some(format!("the replica identity of {name} has the {kind} generated column `{}`", column.name))
        })
    }

    /// Checks that the publication `name` has all changes of the table.
    pub(super) fn check_publication(&self, table: &str, name: &str) -> Result<()> {
        let problem = match &self.publication {
            None => "does not exist".to_owned(),
            Some(Publication { has_table: false, .. }) if self.kind == 'p' => {
                format!("does not include {table} with `publish_via_partition_root = true`")
            }
            Some(Publication { has_table: false, .. }) => format!("does not include {table}"),
            Some(Publication { all_operations: false, .. }) => {
                "must publish insert, update, delete and truncate".to_owned()
            }
            Some(Publication { filtered: true, .. }) => format!("has a row filter or a column list for {table}"),
            Some(_) => return Ok(()),
        };
        Err(Error::invalid(format!("the publication `{name}` {problem}")))
    }
}

fn covers(columns: &[String], others: &[String]) -> bool {
    others.iter().all(|name| columns.contains(name))
}
