//! What the server's catalog says about a table.
use std::{collections::HashMap, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    source::remote::{
        Remote,
        mapping::{declared_type, has_native_types, reads_unsupported_as_text, wide_columns},
        postgres::{table_name, trims_char},
    },
};
use arrow::datatypes::{Field, Schema, SchemaRef};
use postgres_protocol::escape::escape_identifier;
use tokio_postgres::{
    Client, Row,
    types::{FromSql, Type},
};

use super::{
    connection::timed,
    error::of_client,
    types::{PgType, UNCONSTRAINED},
};
use crate::{comparison::Difference, table::UnsupportedColumn};

/// The oldest supported server, as `server_version_num`.
const OLDEST_VERSION: i32 = 120_000;

const RELATION: &str = "SELECT c.oid, n.nspname::text, c.relname::text, c.relkind::text, \
    current_setting('server_version_num')::int4, current_setting('server_encoding') = 'UTF8', \
    scale(0::money::numeric)::int2 \
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = to_regclass($1)";

/// The last but one says whether the collation orders by code points. `datlocprovider` came with version 15.
const COLUMNS: &str = "SELECT a.attname::text, a.atttypid, a.atttypmod, format_type(a.atttypid, a.atttypmod), \
    a.attgenerated <> '', coalesce(l.collisdeterministic, true), \
    (SELECT array_position(k.conkey, a.attnum) FROM pg_constraint k WHERE k.conrelid = a.attrelid AND k.contype = 'p'), \
    (SELECT CASE coalesce(nullif(l.collprovider::text, 'd'), to_jsonb(d) ->> 'datlocprovider') \
    WHEN 'i' THEN l.oid IS NULL WHEN 'b' THEN true ELSE l.oid IS NULL \
    OR coalesce(nullif(l.collcollate::text, ''), d.datcollate::text) ~ '^(C|POSIX)([.]|$)' END \
    FROM pg_database d WHERE d.datname = current_database()), \
    (SELECT array_position((i.indkey::int2[])[0:i.indnkeyatts - 1], a.attnum) FROM pg_index i \
    WHERE i.indrelid = a.attrelid AND i.indisreplident AND i.indisvalid) \
    FROM pg_attribute a LEFT JOIN pg_collation l ON l.oid = a.attcollation \
    WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum";

/// The types of the columns, and those that their domains and arrays are made of.
const TYPES: &str = "WITH RECURSIVE used (oid) AS (SELECT atttypid FROM pg_attribute WHERE attrelid = $1 \
    UNION SELECT CASE t.typtype WHEN 'd' THEN t.typbasetype ELSE t.typelem END FROM used JOIN pg_type t USING (oid)) \
    SELECT t.oid, t.typname::text, t.typtype::text, t.typnamespace = 'pg_catalog'::regnamespace, \
    coalesce(p.prosrc, ''), t.typbasetype, t.typtypmod, t.typelem \
    FROM used JOIN pg_type t USING (oid) LEFT JOIN pg_proc p ON p.oid = t.typsend";

/// A table, view, materialized view, partitioned table or foreign table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Description {
    pub(super) oid: u32,
    pub(super) namespace: String,
    pub(super) name: String,
    /// `pg_class.relkind`: `r`, `v`, `m`, `p` or `f`.
    pub(super) kind: char,
    /// All columns in their order, including the unsupported ones.
    pub(super) columns: Vec<Column>,
    pub(super) primary_key: Vec<String>,
    /// The columns of `REPLICA IDENTITY USING INDEX`.
    pub(super) identity: Vec<String>,
    /// `server_version_num`.
    pub(super) server_version: i32,
    /// The database's encoding is UTF-8.
    pub(super) utf8: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) type_oid: u32,
    pub(super) type_modifier: i32,
    /// As in SQL.
    pub(super) type_name: String,
    /// `None` if the type is not supported.
    pub(super) pg_type: Option<PgType>,
    pub(super) generated: bool,
    /// Under its collation, only identical texts are equal.
    pub(super) deterministic: bool,
    pub(super) difference: Option<Difference>,
}

impl Description {
    /// Schema and name, quoted for SQL.
    pub(super) fn qualified_name(&self) -> String {
        format!("{}.{}", escape_identifier(&self.namespace), escape_identifier(&self.name))
    }

    /// The supported columns.
    pub(super) fn readable(&self) -> impl Iterator<Item = (&str, &PgType)> {
        self.columns.iter().filter_map(|column| Some((column.name.as_str(), column.pg_type.as_ref()?)))
    }

    /// The supported columns. All are nullable, since `NOT NULL` need not hold for child and foreign tables.
    pub(super) fn schema(&self) -> SchemaRef {
        let fields = self.readable().map(|(name, pg_type)| Field::new(name, pg_type.data_type(), true));
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }

    pub(super) fn unsupported_columns(&self) -> Vec<UnsupportedColumn> {
        let columns = self.columns.iter().filter(|column| column.pg_type.is_none());
        columns
            .map(|column| UnsupportedColumn { name: column.name.clone(), source_type: column.type_name.clone() })
            .collect()
    }
}

/// Describes the table that `remote` names.
///
/// # Errors
/// `NotFound` if there is none.
pub(super) async fn describe(client: &Client, remote: &Remote) -> Result<Description> {
    let wanted = table_name(remote)?.iter().map(|part| escape_identifier(part)).collect::<Vec<_>>().join(".");
    let found = timed(client.query_typed(RELATION, &[(&wanted, Type::TEXT)])).await?;
    let Some(relation) = found.first() else {
        return Err(Error::not_found(format!("PostgreSQL has no table or view {wanted}")));
    };
    let (oid, server_version): (u32, i32) = (get(relation, 0)?, get(relation, 4)?);
    if server_version < OLDEST_VERSION {
        return Err(Error::unsupported("PostgreSQL before version 12 is not supported"));
    }
    let Some(kind) = get::<&str>(relation, 3)?.chars().find(|kind| "rvmpf".contains(*kind)) else {
        return Err(Error::invalid(format!("{wanted} is not a table or a view")));
    };
    let types = Types {
        by_oid: rows_of(client, TYPES, oid).await?.iter().map(TypeEntry::read).collect::<Result<_>>()?,
        money_scale: i8::try_from(get::<i16>(relation, 6)?).unwrap_or(2),
        trims_char: trims_char(remote).unwrap_or(false),
        is_native: has_native_types(remote),
    };
    let (mut columns, mut key, mut identity) = (Vec::new(), Vec::new(), Vec::new());
    for row in rows_of(client, COLUMNS, oid).await? {
        let (name, type_oid, type_modifier): (String, u32, i32) = (get(&row, 0)?, get(&row, 1)?, get(&row, 2)?);
        let (key_position, identity_position): (Option<i32>, Option<i32>) = (get(&row, 6)?, get(&row, 8)?);
        key.extend(key_position.map(|position| (position, name.clone())));
        identity.extend(identity_position.map(|position| (position, name.clone())));
        let pg_type = match (types.resolve(type_oid, type_modifier), declared_type(remote, &name)) {
            (Some(own), Some(declared)) => Some(own.declared_as(&declared)),
            (None, declared) if declared.is_some() || reads_unsupported_as_text(remote) => Some(PgType::Printed),
            (Some(own), None) if wide_columns(remote).any(|wide| wide == name) => Some(own.widened()),
            (own, _) => own,
        };
        // In every refresh mode: a dataset may declare these columns as its key, and rounding would merge its rows.
        let pg_type = if key_position.or(identity_position).is_some() { pg_type.map(PgType::in_key) } else { pg_type };
        let (deterministic, byte_order): (bool, bool) = (get(&row, 5)?, get(&row, 7)?);
        let of_collation = if deterministic { Difference::Collation } else { Difference::Insensitive };
        let difference = match pg_type {
            Some(PgType::Printed) => Some(Difference::Value),
            Some(PgType::NativeInterval) => None,
            _ => types.difference(type_oid).or((!byte_order).then_some(of_collation)),
        };
        columns.push(Column {
            name,
            type_oid,
            type_modifier,
            type_name: get(&row, 3)?,
            pg_type,
            generated: get(&row, 4)?,
            deterministic,
            difference,
        });
    }
    Ok(Description {
        oid,
        namespace: get(relation, 1)?,
        name: get(relation, 2)?,
        kind,
        columns,
        primary_key: in_order(key),
        identity: in_order(identity),
        server_version,
        utf8: get(relation, 5)?,
    })
}

fn in_order(mut columns: Vec<(i32, String)>) -> Vec<String> {
    columns.sort();
    columns.into_iter().map(|(_, name)| name).collect()
}

/// Whether the log identifies rows by the index of the replica identity, and not by a primary key.
pub(super) fn is_keyed_by_identity(primary_key: &[String], identity: &[String]) -> bool {
    !identity.is_empty() && (primary_key.is_empty() || !covers(identity, primary_key))
}

pub(super) fn covers(columns: &[String], others: &[String]) -> bool {
    others.iter().all(|name| columns.contains(name))
}

/// Runs a query whose parameter is an OID.
pub(super) async fn rows_of(client: &Client, sql: &str, oid: u32) -> Result<Vec<Row>> {
    timed(client.query_typed(sql, &[(&oid, Type::OID)])).await
}

pub(super) fn get<'a, T: FromSql<'a>>(row: &'a Row, index: usize) -> Result<T> {
    row.try_get(index).map_err(of_client)
}

struct Types {
    by_oid: HashMap<u32, TypeEntry>,
    money_scale: i8,
    trims_char: bool,
    is_native: bool,
}

/// A row of `pg_type`.
struct TypeEntry {
    name: String,
    kind: String,
    built_in: bool,
    /// The C function that writes its binary format.
    send: String,
    base: u32,
    base_modifier: i32,
    element: u32,
}

impl TypeEntry {
    fn read(row: &Row) -> Result<(u32, Self)> {
        let entry = Self {
            name: get(row, 1)?,
            kind: get(row, 2)?,
            built_in: get(row, 3)?,
            send: get(row, 4)?,
            base: get(row, 5)?,
            base_modifier: get(row, 6)?,
            element: get(row, 7)?,
        };
        Ok((get(row, 0)?, entry))
    }
}

impl Types {
    fn difference(&self, oid: u32) -> Option<Difference> {
        let entry = self.by_oid.get(&oid)?;
        match (entry.kind.as_str(), entry.name.as_str()) {
            ("d", _) => self.difference(entry.base),
            ("e", _) => Some(Difference::Enum),
            _ if entry.send == "array_send" => self.difference(entry.element),
            (_, "bpchar") if !self.trims_char => Some(Difference::Padding),
            (_, "citext") => Some(Difference::Insensitive),
            (_, "interval" | "timetz" | "inet" | "cidr" | "jsonb") => Some(Difference::Value),
            (_, "uuid" | "macaddr" | "macaddr8") => Some(Difference::Spelling),
            _ => None,
        }
    }

    fn resolve(&self, oid: u32, modifier: i32) -> Option<PgType> {
        let entry = self.by_oid.get(&oid)?;
        match (entry.kind.as_str(), entry.send.as_str()) {
            ("d", _) => self.resolve(entry.base, entry.base_modifier),
            ("e", _) => Some(PgType::Label),
            (_, "array_send") => Some(PgType::Array(Box::new(match self.resolve(entry.element, modifier)? {
                // A list cannot hold an `INTERVAL`.
                PgType::NativeInterval => PgType::Interval,
                item => item,
            }))),
            (_, "numeric_send") if self.is_native && entry.built_in && modifier < 0 => Some(UNCONSTRAINED),
            (_, "interval_send") if self.is_native && entry.built_in => Some(PgType::NativeInterval),
            (_, "vector_send") if self.is_native && entry.name == "vector" => Some(PgType::Vector),
            _ if entry.built_in && entry.name == "bpchar" && self.trims_char => Some(PgType::TrimmedChar),
            _ if entry.built_in && entry.name != "citext" => PgType::built_in(&entry.name, modifier, self.money_scale),
            (_, "textsend") if entry.name == "citext" => Some(PgType::Label),
            _ => None,
        }
    }
}
