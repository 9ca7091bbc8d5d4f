//! What the catalog says about a replicated table and its publication, and whether its changes can be followed.
use ancho_core::error::{Error, Result};
use serde::Deserialize;
use tokio_postgres::types::Type;

use super::server::Server;
use crate::postgres::{
    catalog::{covers, get, is_keyed_by_identity},
    connection::timed,
};

/// From PostgreSQL 15 on, a publication can have a table by way of its schema.
const SCHEMA_ENTRIES: &str = "(SELECT pg_catalog.array_agg(oid ORDER BY oid) FROM pg_catalog.pg_publication_namespace \
    WHERE pnpubid = p.oid AND pnnspid = c.relnamespace)";
const IN_SCHEMA: &str =
    "EXISTS (SELECT FROM pg_catalog.pg_publication_namespace WHERE pnpubid = p.oid AND pnnspid = a.relnamespace)";

/// The definitions of tables, whose names are quoted for SQL; `None` if nothing has the name.
pub(super) async fn read_all(server: &Server, tables: &[&str], publication: &str) -> Result<Vec<Option<Definition>>> {
    let mut sql = include_str!("table.sql").to_owned();
    if server.version >= 150_000 {
        sql = sql.replace("/* schema entries */ NULL", SCHEMA_ENTRIES).replace("/* in schema */ false", IN_SCHEMA);
    }
    let rows =
        timed(server.client.query_typed(&sql, &[(&tables, Type::TEXT_ARRAY), (&publication, Type::TEXT)])).await?;
    let parse = |text: &str| {
        serde_json::from_str::<Definition>(text)
            .map_err(|error| Error::internal(format!("read a table's definition: {error}")))
    };
    rows.iter().map(|row| get::<Option<&str>>(row, 0)?.map(parse).transpose()).collect()
}

/// The definition of one table, or `NotFound`.
pub(super) async fn read(server: &Server, table: &str, publication: &str) -> Result<Definition> {
    let found = read_all(server, &[table], publication).await?.pop().flatten();
    found.ok_or_else(|| Error::not_found(format!("PostgreSQL has no table {table}")))
}

/// The result of `table.sql`.
#[derive(Debug, Clone, Default, Deserialize)]
pub(super) struct Definition {
    pub oid: u32,
    /// `pg_class.relkind`.
    pub kind: char,
    pub is_partition: bool,
    /// The highest number of a column, counting dropped ones.
    pub last_column: i16,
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
    /// The OID of the expression of a virtual column.
    pub expression: Option<u32>,
    /// The fields of each composite in its type, then the versions of the enum labels in it, oldest label first.
    pub members: Vec<String>,
    /// The transaction that last altered it.
    pub version: String,
}

#[derive(Debug, Clone, Deserialize)]
pub(super) struct UniqueKey {
    primary: bool,
    /// It is the index of `REPLICA IDENTITY USING INDEX`.
    identity: bool,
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
    /// The columns that were added with a default, which older rows have without having been written.
    pub filled: Vec<String>,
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
    pub(super) fn numbers(&self, names: &[String]) -> Vec<i16> {
        self.columns.iter().filter(|column| names.contains(&column.name)).map(|column| column.number).collect()
    }

    /// Empty without one.
    pub(super) fn primary_key(&self) -> &[String] {
        self.unique_keys.iter().find(|unique| unique.primary).map_or(&[], |unique| &unique.columns)
    }

    /// The key by which the log identifies rows; empty without one.
    pub(super) fn logged_key(&self) -> &[String] {
        match self.unique_keys.iter().find(|unique| unique.identity) {
            Some(identity) if is_keyed_by_identity(self.primary_key(), &identity.columns) => &identity.columns,
            _ => self.primary_key(),
        }
    }

    /// The file of a table without partitions.
    pub(super) fn file(&self) -> u32 {
        self.heaps.iter().find(|heap| heap.oid == self.oid).map_or(0, |heap| heap.file)
    }

    /// Whether its publication, or one that we create, has the values of a column.
    pub(super) fn sends(&self, column: &Attribute) -> bool {
        let has_stored = self.publication.as_ref().is_none_or(|publication| publication.has_generated);
        !column.generated || (self.can_publish_generated && column.stored && has_stored)
    }

    /// Checks that the log identifies each changed row by `key`, or by all columns if that is empty.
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
        if key.is_empty()
            && let Some(Heap { name, .. }) = self.heaps.iter().find(|heap| heap.identity.is_some())
        {
            return Err(Error::invalid(format!(
                "{table} has no primary key; add one, set `primary_key`, or run `ALTER TABLE {name} REPLICA IDENTITY FULL`"
            )));
        }
        for name in key {
            match self.columns.iter().find(|column| column.name == *name) {
                None => return Err(Error::invalid(format!("{table} has no column `{name}` for the key"))),
                Some(column) if !self.sends(column) => {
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
        let is_unpublished = |column: &&Attribute| self.can_publish_generated && !self.sends(column);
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
