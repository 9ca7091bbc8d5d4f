//! Lists the tables of a REST catalog, or of one of its namespaces.
use std::{collections::BTreeSet, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, lake::Catalog},
};
use ancho_macros::async_trait;
use percent_encoding::percent_decode_str;
use serde::Deserialize;

use super::catalog::Session;
use crate::{
    discovery::{ListedTable, Listing, SourceCatalog},
    lake::rest::{Paging, segment},
};

const PAGING: Paging = Paging { parameter: "pageToken", next: "next-page-token" };
/// Between the levels of a namespace.
const SEPARATOR: &str = "\u{1f}";
const MAX_NAMESPACES: usize = 10_000;

struct Namespaces {
    remote: Remote,
    /// The parts of `from` before `/namespaces`, and from `?` on.
    head: String,
    query: String,
    /// Empty for the whole catalog.
    root: String,
}

#[derive(Deserialize)]
struct Identifier {
    name: String,
}

pub(crate) fn catalog(remote: &Remote) -> Result<Arc<dyn SourceCatalog>> {
    let (path, query) = remote.from.split_at(remote.from.find('?').unwrap_or(remote.from.len()));
    let path = format!("{}/", path.trim_end_matches('/'));
    let (head, root) = path.split_once("/namespaces/").unwrap_or((path.trim_end_matches('/'), ""));
    let root = percent_decode_str(root.trim_end_matches('/')).decode_utf8_lossy().into_owned();
    Ok(Arc::new(Namespaces { remote: remote.clone(), head: head.to_owned(), query: query.to_owned(), root }))
}

impl Namespaces {
    fn source(&self, namespace: &str, table: &str) -> String {
        format!("{}/namespaces/{}/tables/{}{}", self.head, segment(namespace), segment(table), self.query)
    }

    async fn session(&self) -> Result<Session> {
        let of_any_table = Remote { from: self.source("n", "t"), ..self.remote.clone() };
        let Ok(Some(catalog)) = Catalog::of(&of_any_table) else {
            return Err(Error::invalid(
                "write iceberg:https://HOST/v1/namespaces, with or without a namespace after it",
            ));
        };
        Session::open(&of_any_table, &catalog).await
    }
}

#[async_trait]
impl SourceCatalog for Namespaces {
    async fn tables(&self) -> Result<Listing> {
        let Session { rest, url, .. } = self.session().await?;
        let url = format!("{url}/namespaces");
        // Only one level is listed: several catalogs refuse the question for nested namespaces.
        let mut namespaces = BTreeSet::from([self.root.clone()]);
        if self.root.is_empty() {
            let listed: Vec<Vec<String>> = rest.list(&url, &[], "namespaces", &PAGING).await?;
            namespaces = listed.iter().map(|levels| levels.join(SEPARATOR)).collect();
        }
        if namespaces.len() > MAX_NAMESPACES {
            return Err(Error::unsupported(format!("the catalog has more than {MAX_NAMESPACES} namespaces: name one")));
        }
        let mut tables = Vec::new();
        for namespace in namespaces {
            let url = format!("{url}/{}/tables", segment(&namespace));
            let listed: Vec<Identifier> = rest.list(&url, &[], "identifiers", &PAGING).await?;
            tables.extend(listed.into_iter().map(|Identifier { name }| ListedTable {
                schema: namespace.replace(SEPARATOR, "_"),
                from: self.source(&namespace, &name),
                name,
                ..ListedTable::default()
            }));
        }
        let default_schema =
            if self.root.is_empty() { "default".to_owned() } else { self.root.replace(SEPARATOR, "_") };
        Ok(Listing { default_schema, tables, ..Listing::default() })
    }
}
