//! Tables of Databricks. Unity Catalog names a Delta table's location and gives credentials; [`crate::delta`] reads it.
mod unity;

use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, databricks::full_name},
};
use ancho_macros::async_trait;
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use futures::future::BoxFuture;

use self::unity::Unity;
use crate::{
    Batches,
    delta::{self, DeltaSplit, Ratified},
    discovery::{ListedTable, Listing, Obstacle, SourceCatalog},
    lake::{
        split,
        storage::Storage,
        vending::{self, Grant},
    },
    table::SourceTableRef,
};

/// With its location, the scope of a table whose catalog manages its commits. That of another table is its ID.
const MANAGED_SCOPE: &str = "managed:";

pub(crate) async fn open(remote: &Remote) -> Result<SourceTableRef> {
    let (storage, location, ratified) = Box::pin(locate(remote)).await.map_err(|error| error.context(&remote.from))?;
    delta::open_at(remote, storage, &location, ratified).await
}

pub(crate) async fn read(remote: &Remote, split: Bytes, schema: SchemaRef, batch_rows: usize) -> Result<Batches> {
    let split: DeltaSplit = split::decode(&split)?;
    let storage = vending::storage(remote, &split.part.root, split.scope.as_deref(), grant).await?;
    delta::read_from(storage, split, schema, batch_rows).await
}

pub(crate) fn catalog(remote: &Remote) -> Result<Arc<dyn SourceCatalog>> {
    Ok(Arc::new(Catalog(remote.clone())))
}

async fn locate(remote: &Remote) -> Result<(Storage, String, Option<Ratified>)> {
    let (unity, name) = (Unity::new(remote)?, full_name(remote)?);
    let table = unity.table(&name).await?;
    let location = table.location().map_err(Error::unsupported)?;
    let is_vended = !unity.rest.is_local(location)? && unity.vends;
    let id = table.table_id.as_deref().unwrap_or_default();
    let (scope, ratified) = match table.is_catalog_managed() {
        true => (format!("{MANAGED_SCOPE}{location}"), Some(unity.ratified(&name, id).await?)),
        false => (id.to_owned(), None),
    };
    let storage = vending::storage(remote, location, is_vended.then_some(scope.as_str()), grant).await?;
    Ok((storage, location.to_owned(), ratified))
}

fn grant<'a>(remote: &'a Remote, scope: &'a str) -> BoxFuture<'a, Result<Grant>> {
    Box::pin(async move {
        let unity = Unity::new(remote)?;
        match scope.strip_prefix(MANAGED_SCOPE) {
            Some(location) => unity.managed_grant(&full_name(remote)?, location).await,
            None => unity.grant(scope).await,
        }
    })
}

struct Catalog(Remote);

#[async_trait]
impl SourceCatalog for Catalog {
    async fn tables(&self) -> Result<Listing> {
        let (unity, catalog) = (Unity::new(&self.0)?, self.0.target());
        let mut tables = Vec::new();
        for schema in unity.schemas(catalog).await? {
            let listed = unity.tables(catalog, &schema).await?;
            tables.extend(listed.into_iter().map(|table| ListedTable {
                schema: schema.clone(),
                from: format!("databricks:{catalog}.{schema}.{}", table.name),
                is_view: table.is_view(),
                unreadable: table.location().err().map(|problem| Obstacle::new(problem, "")),
                name: table.name,
                ..ListedTable::default()
            }));
        }
        Ok(Listing { default_schema: "default".to_owned(), tables, ..Listing::default() })
    }
}
