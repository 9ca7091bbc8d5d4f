//! Looks in the catalog for the changes of tables that the log does not carry.
use ancho_core::error::{ErrorKind, Result};
use tokio_postgres::types::Type;

use super::{
    Stop,
    definition::{self, Definition},
    position::Fingerprint,
    publication,
    server::Server,
    slot::Slot,
};
use crate::{
    changes::Followed,
    postgres::{catalog::get, connection::timed},
};

/// Whether the log has all rows of the new partitions $1 of table $2: each was created as a partition, or is empty.
/// `ATTACH PARTITION` updates the catalog rows of all columns but the system's; `PARTITION OF` writes all in one command.
const ALL_LOGGED: &str = "SELECT bool_and(CASE WHEN pg_relation_filenode(leaf) IS DISTINCT FROM leaf THEN false \
    WHEN (SELECT bool_and(EXISTS (SELECT FROM pg_attribute a JOIN pg_attribute s ON s.attrelid = a.attrelid AND s.attnum = -1 \
    WHERE a.attrelid = relid AND a.attnum > 0 AND a.xmin = s.xmin AND a.cmin = s.cmin)) FROM pg_partition_ancestors(leaf) \
    WHERE relid NOT IN (SELECT pg_partition_ancestors($2))) THEN true \
    ELSE coalesce(pg_relation_size(leaf) = 0, false) END) FROM unnest($1) leaf";

#[derive(Debug, Clone)]
pub(super) struct Watch {
    /// Quoted for SQL.
    pub table: String,
    pub followed: Followed,
    pub fingerprint: Fingerprint,
    /// The partitions that have had changes since the last check.
    pub changed_partitions: Vec<u32>,
}

impl Watch {
    /// The table's definition, if it can still be followed. This advances the fingerprint.
    pub(super) async fn check(&mut self, server: &Server, slot: &Slot) -> Result<Definition, Stop> {
        let found = definition::read_all(server, &[self.table.as_str()], &slot.publication).await?.pop().flatten();
        if slot.owns_publication && found.as_ref().is_some_and(|definition| definition.blocked_writes().is_some()) {
            publication::unblock_writes(server, &slot.publication).await?;
        }
        self.judge(server, slot, found).await
    }

    async fn judge(&mut self, server: &Server, slot: &Slot, found: Option<Definition>) -> Result<Definition, Stop> {
        let Some(definition) = found else {
            return Err(Stop::SchemaChanged(format!("{} was dropped or renamed", self.table)));
        };
        if let Some(cause) = definition.blocked_writes().filter(|_| slot.owns_publication) {
            return Err(Stop::SchemaChanged(cause));
        }
        if self.changed_partitions.iter().any(|oid| !definition.heaps.iter().any(|heap| heap.oid == *oid)) {
            return Err(Stop::SchemaChanged("a partition was removed".to_owned()));
        }
        self.accept_partitions(server, &definition).await?;
        self.fingerprint = self.fingerprint.advance(&definition, &self.followed).map_err(Stop::SchemaChanged)?;
        definition
            .check_table(&self.table, &self.followed.primary_key)
            .and_then(|()| definition.check_publication(&self.table, &slot.publication))
            .map_err(|error| Stop::SchemaChanged(error.message))?;
        Ok(definition)
    }

    async fn accept_partitions(&mut self, server: &Server, definition: &Definition) -> Result<()> {
        let new: Vec<u32> = self.fingerprint.new_partitions(definition).iter().map(|heap| heap.oid).collect();
        if !new.is_empty() {
            let row = timed(
                server.client.query_typed_one(ALL_LOGGED, &[(&new, Type::OID_ARRAY), (&definition.oid, Type::OID)]),
            )
            .await?;
            if get::<bool>(&row, 0)? {
                self.fingerprint.accept_partitions(definition);
            }
        }
        Ok(())
    }

    /// The fingerprint for the followed columns, if they have changed in a way that needs no copy.
    pub(super) async fn evolve(
        mut self,
        server: &Server,
        slot: &Slot,
        definition: &Definition,
    ) -> Result<Option<Fingerprint>> {
        self.accept_partitions(server, definition).await?;
        let was_cast = slot.owns_publication
            && publication::was_cast(server, &slot.publication, definition.oid, self.fingerprint.file).await?;
        Ok(self.fingerprint.evolve(definition, &self.followed, was_cast))
    }
}

/// Checks all tables of a slot with one query.
pub(super) async fn check_all(
    server: &Server,
    slot: &Slot,
    watches: Vec<(usize, Watch)>,
) -> Result<Vec<(usize, Result<Fingerprint, Stop>)>> {
    if slot.owns_publication {
        publication::unblock_writes(server, &slot.publication).await?;
    }
    let tables: Vec<&str> = watches.iter().map(|(_, watch)| watch.table.as_str()).collect();
    let mut definitions = match definition::read_all(server, &tables, &slot.publication).await {
        Err(error) if error.kind == ErrorKind::Unavailable => return Err(error),
        // The error may concern one table, such as a revoked privilege on its schema.
        read => read.unwrap_or_default().into_iter(),
    };
    let mut verdicts = Vec::with_capacity(watches.len());
    for (id, mut watch) in watches {
        let verdict = match definitions.next() {
            Some(found) => watch.judge(server, slot, found).await,
            None => watch.check(server, slot).await,
        };
        verdicts.push((id, verdict.map(|_| watch.fingerprint)));
    }
    Ok(verdicts)
}
