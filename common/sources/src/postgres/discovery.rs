//! The tables of a database, and what its administrator must change so that they can be followed.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, postgres::ConnectOptions},
};
use ancho_macros::async_trait;
use postgres_protocol::escape::escape_identifier;
use serde::{Deserialize, de::DeserializeOwned};
use tokio_postgres::types::Type;

use super::{
    catalog::get,
    connection::{connect, timed},
    standby_names,
};
use crate::discovery::{Findings, ListedTable, Listing, Obstacle, SourceCatalog};

pub(crate) fn catalog(remote: &Remote) -> Result<Arc<dyn SourceCatalog>> {
    Ok(Arc::new(Database(ConnectOptions::resolve(remote)?)))
}

struct Database(ConnectOptions);

impl Database {
    /// It takes no pooled connection, which would not prove the password.
    async fn query<T: DeserializeOwned>(&self, sql: &str) -> Result<Vec<T>> {
        let connection = connect(&self.0).await?;
        let publication = self.0.publication.as_deref().unwrap_or_default();
        // The estimate for a recursive query would turn compilation on, which takes far longer than the query.
        timed(connection.batch_execute("BEGIN READ ONLY; SET LOCAL jit = off; SET LOCAL lock_timeout = '2s'")).await?;
        let rows = timed(connection.query_typed(sql, &[(&publication, Type::TEXT)])).await?;
        timed(connection.batch_execute("COMMIT")).await?;
        let unreadable = |error: serde_json::Error| Error::internal(format!("read PostgreSQL's catalog: {error}"));
        rows.iter().map(|row| serde_json::from_str(get::<&str>(row, 0)?).map_err(unreadable)).collect()
    }
}

#[async_trait]
impl SourceCatalog for Database {
    async fn tables(&self) -> Result<Listing> {
        let found: Vec<Relation> = self.query(include_str!("discovery.sql")).await?;
        let tables = found.into_iter().map(|relation| relation.listed(self.0.publication.as_deref())).collect();
        Ok(Listing { default_schema: "public".to_owned(), is_exhaustive: true, tables })
    }

    async fn check(&self) -> Result<Vec<Obstacle>> {
        Ok(self.examine().await?.obstacles)
    }

    async fn warnings(&self) -> Result<Vec<String>> {
        Ok(self.examine().await?.warnings.unwrap_or_default())
    }

    async fn examine(&self) -> Result<Findings> {
        let found: Vec<Settings> = self.query(include_str!("settings.sql")).await?;
        Ok(Findings {
            obstacles: found.iter().flat_map(|settings| settings.obstacles(self.0.publication.as_deref())).collect(),
            warnings: Some(found.iter().filter_map(|settings| settings.warning(&self.0)).collect()),
        })
    }
}

/// A row of `discovery.sql`.
#[derive(Deserialize)]
struct Relation {
    schema: String,
    name: String,
    identity: Option<String>,
    quoted_schema: String,
    quoted_name: String,
    user: String,
    is_view: bool,
    has_columns: bool,
    has_deferrable_key: bool,
    has_usage: bool,
    has_select: bool,
    is_owned: bool,
    is_published: bool,
    /// It is partitioned, and the publication sends changes under the names of partitions.
    lacks_root: bool,
    row_security: bool,
    inherited: bool,
    /// These name the table itself, or partitions of it.
    unlogged: Vec<String>,
    unidentified: Vec<String>,
}

impl Relation {
    fn listed(self, publication: Option<&str>) -> ListedTable {
        let (user, schema) = (&self.user, &self.quoted_schema);
        let table = format!("{schema}.{}", self.quoted_name);
        let alter = |heaps: &[String], action: &str| {
            Vec::from_iter(heaps.iter().map(|heap| format!("ALTER TABLE {heap} {action};"))).join(" ")
        };
        let unreadable = together(&[
            (!self.has_usage, "the user may not use its schema", format!("GRANT USAGE ON SCHEMA {schema} TO {user};")),
            (!self.has_select, "the user may not read it", format!("GRANT SELECT ON {table} TO {user};")),
            (!self.has_columns, "it has no columns", String::new()),
        ]);
        let unpublished = match publication.map(escape_identifier) {
            Some(name) if self.lacks_root => (
                true,
                "the publication sends partitions under their own names, which its other subscribers may need",
                format!("ALTER PUBLICATION {name} SET (publish_via_partition_root = true);"),
            ),
            Some(name) => {
                (!self.is_published, "the publication lacks it", format!("ALTER PUBLICATION {name} ADD TABLE {table};"))
            }
            None => (
                !self.is_owned,
                "only its owner can publish it",
                "make the user a member of the owner's role, or name a publication in `pg_publication`".to_owned(),
            ),
        };
        let unstreamable = match self.is_view {
            true => Some(Obstacle::new("it is a view or a foreign table", "")),
            false if self.inherited => Some(Obstacle::new("other tables inherit from it", "")),
            false if self.has_deferrable_key => Some(Obstacle::new("its primary key is deferrable", "")),
            false => together(&[
                (!self.unlogged.is_empty(), "it is unlogged", alter(&self.unlogged, "SET LOGGED")),
                (
                    !self.unidentified.is_empty(),
                    "it has no primary key or no replica identity",
                    alter(&self.unidentified, "REPLICA IDENTITY FULL"),
                ),
                (self.row_security, "it has row-level security", format!("ALTER ROLE {user} BYPASSRLS;")),
                unpublished,
            ]),
        };
        let from = format!("postgres:{}.{}", quoted(&self.schema), quoted(&self.name));
        ListedTable {
            schema: self.schema,
            name: self.name,
            from,
            identity: self.identity,
            is_view: self.is_view,
            unreadable,
            unstreamable,
        }
    }
}

/// Unlike the server's quoting, it does not depend on the keywords of a version.
fn quoted(name: &str) -> String {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_');
    if is_plain { name.to_owned() } else { escape_identifier(name) }
}

/// Whether it holds, the problem and the remedy.
type Case<'a> = (bool, &'a str, String);

fn together(cases: &[Case<'_>]) -> Option<Obstacle> {
    let (problems, remedies): (Vec<&str>, Vec<&str>) =
        cases.iter().filter(|case| case.0).map(|(_, problem, remedy)| (*problem, remedy.as_str())).unzip();
    (!problems.is_empty()).then(|| Obstacle::new(problems.join(", and "), remedies.join(" ")))
}

/// The row of `settings.sql`.
#[derive(Deserialize)]
struct Settings {
    version: i32,
    wal_level: String,
    is_standby: bool,
    has_feedback: bool,
    standby_names: String,
    /// The database has a slot of Ancho's already.
    may_share: bool,
    max_slots: i64,
    slots: i64,
    max_senders: i64,
    senders: i64,
    user: String,
    database: String,
    replicates: bool,
    creates: bool,
    has_publication: bool,
}

impl Settings {
    /// A standby has no synchronous standbys of its own.
    fn warning(&self, options: &ConnectOptions) -> Option<String> {
        let (host, port, application_name) = (&options.host, options.port, &options.application_name);
        (!self.is_standby && standby_names::includes(&self.standby_names, application_name)).then(|| {
            format!(
                "`synchronous_standby_names = '{}'` of {host}:{port} matches Ancho's name `{application_name}`, so \
                 commits may wait for Ancho, for a second or more, instead of a standby; list only the standbys there, \
                 by name, and reload the configuration",
                self.standby_names
            )
        })
    }

    fn obstacles(&self, publication: Option<&str>) -> Vec<Obstacle> {
        let Self { user, database, .. } = self;
        let set = |setting: &str| format!("ALTER SYSTEM SET {setting}; then restart the server");
        let cases = [
            (self.version < 140_000, "the server is older than PostgreSQL 14", "upgrade it".to_owned()),
            (self.wal_level != "logical", "wal_level is not logical", set("wal_level = logical")),
            (
                self.slots >= self.max_slots && !self.may_share,
                "no replication slot is free",
                set(&format!("max_replication_slots = {}", self.max_slots + 10)),
            ),
            (
                self.senders >= self.max_senders && !self.may_share,
                "no WAL sender is free",
                set(&format!("max_wal_senders = {}", self.max_senders + 10)),
            ),
            (
                self.is_standby && (self.version < 160_000 || publication.is_none()),
                "the server is a standby",
                "connect to the primary; from PostgreSQL 16 on, a standby works with `pg_publication`".to_owned(),
            ),
            (self.is_standby && !self.has_feedback, "the standby sends no feedback", set("hot_standby_feedback = on")),
            (!self.replicates, "the user may not replicate", format!("ALTER ROLE {user} REPLICATION;")),
            match publication.map(escape_identifier) {
                None => (
                    !self.creates,
                    "the user may not create a publication",
                    format!("GRANT CREATE ON DATABASE {database} TO {user};"),
                ),
                Some(name) => (
                    !self.has_publication,
                    "the publication does not exist",
                    format!("CREATE PUBLICATION {name} WITH (publish_via_partition_root = true);"),
                ),
            },
        ];
        cases.into_iter().filter(|case| case.0).map(|(_, problem, remedy)| Obstacle::new(problem, remedy)).collect()
    }
}
