//! The collections of a database, or of all databases if the source names none.
use std::sync::Arc;

use ancho_core::{
    error::{ErrorKind, Result},
    source::remote::{Remote, mongodb::Options},
};
use ancho_macros::async_trait;
use mongodb::{Client, bson::Document};

use super::server::{client, collections, last_write, of_client};
use crate::discovery::{ListedTable, Listing, Obstacle, SourceCatalog};

pub(crate) fn catalog(remote: &Remote) -> Result<Arc<dyn SourceCatalog>> {
    Ok(Arc::new(Catalog(remote.clone())))
}

struct Catalog(Remote);

#[async_trait]
impl SourceCatalog for Catalog {
    async fn tables(&self) -> Result<Listing> {
        let options = Options::resolve(&self.0)?;
        let (client, mut tables) = (client(&options).await?, Vec::new());
        for database in databases(&client, &options).await? {
            let listed = collections(&client.database(&database), Document::new()).await?;
            for collection in listed.into_iter().filter(|collection| !collection.name.starts_with("system.")) {
                tables.push(ListedTable {
                    from: format!("mongodb:\"{database}\".\"{}\"", collection.name.replace('"', "\"\"")),
                    schema: database.clone(),
                    is_view: collection.kind == "view",
                    unreadable: None,
                    unstreamable: collection
                        .uuid
                        .is_none()
                        .then(|| Obstacle::new(format!("it is a {}", collection.kind), "")),
                    name: collection.name,
                    identity: collection.uuid,
                });
            }
        }
        // A user sees only the databases that it may use.
        Ok(Listing {
            is_exhaustive: options.database.is_some(),
            default_schema: options.database.unwrap_or_default(),
            tables,
        })
    }

    async fn check(&self) -> Result<Vec<Obstacle>> {
        let options = Options::resolve(&self.0)?;
        let (client, mut found) = (client(&options).await?, Vec::new());
        if let Err(obstacle) = last_write(&client.database("admin")).await? {
            return Ok(vec![obstacle]);
        }
        for name in databases(&client, &options).await? {
            let database = client.database(&name);
            match database.watch().await.map(drop).map_err(of_client) {
                Err(error) if error.kind == ErrorKind::Invalid => found.push(Obstacle::new(
                    format!("the user may not read the changes of {name}"),
                    format!("db.grantRolesToUser(USER, [{{role: \"read\", db: \"{name}\"}}])"),
                )),
                other => other?,
            }
        }
        Ok(found)
    }
}

async fn databases(client: &Client, options: &Options) -> Result<Vec<String>> {
    if let Some(name) = &options.database {
        return Ok(vec![name.clone()]);
    }
    let all = client.list_database_names().await.map_err(of_client)?;
    Ok(all.into_iter().filter(|name| !matches!(name.as_str(), "admin" | "config" | "local")).collect())
}
