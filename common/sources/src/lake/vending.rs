//! Storage with a catalog's credentials. Each process asks for its own and renews them, so that no plan contains any.
use std::{fmt, sync::Arc};

use ancho_core::{
    clock::now_ms,
    error::{Error, Result},
    object_stores::{Credential, Vendor, is_aws_name, open_vended},
    source::remote::{Remote, lake},
};
use ancho_macros::async_trait;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::{expiring::Expiring, storage::Storage};

/// Access to the files of one table.
pub struct Grant {
    pub credential: Credential,
    /// Since 1970.
    pub expires_ms: Option<u64>,
    /// Of S3, for a dataset that does not state them.
    pub region: Option<String>,
    pub endpoint: Option<String>,
}

/// Asks the catalog for access to a scope, which identifies a table.
pub type Request = for<'a> fn(&'a Remote, &'a str) -> BoxFuture<'a, Result<Grant>>;

/// The storage that holds `location`: with the catalog's credentials for `scope`, or the source's own without one.
pub async fn storage(remote: &Remote, location: &str, scope: Option<&str>, request: Request) -> Result<Storage> {
    let Some(scope) = scope else { return Storage::new(remote, location) };
    let location = lake::location(location).map_err(Error::invalid)?;
    let root = location.root();
    if let Some(known) = Storage::cached(remote, &root, Some(scope)) {
        return Ok(known);
    }
    let Grant { credential, expires_ms, region, endpoint } = request(remote, scope).await?;
    let mut source = lake::store_source(remote, &location)?;
    if let Some(s3) = &mut source.s3 {
        s3.region = s3.region.take().or(region.filter(|region| is_aws_name(region)));
        if let (None, Some(endpoint)) = (&s3.endpoint, endpoint) {
            let url = url::Url::parse(&endpoint).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
            let url = url.ok_or_else(|| Error::invalid("the catalog's S3 endpoint is not a URL: set `s3_endpoint`"))?;
            s3.endpoint = Some(url.as_str().trim_end_matches('/').to_owned());
        }
    }
    let current = Mutex::new(Expiring::new(credential, expires_ms, now_ms()));
    let vendor = Renewing { remote: remote.clone(), scope: scope.to_owned(), request, current };
    Ok(Storage { store: open_vended(&source, Arc::new(vendor))?, root, scope: Some(scope.to_owned()) }.cache(remote))
}

struct Renewing {
    remote: Remote,
    scope: String,
    request: Request,
    current: Mutex<Expiring<Credential>>,
}

#[async_trait]
impl Vendor for Renewing {
    async fn credential(&self) -> Result<Credential> {
        let fresh = self.current.lock().fresh(now_ms());
        if let Some(credential) = fresh {
            return Ok(credential);
        }
        // Not under the lock: a scan that is paused here must not hold up the others.
        let grant = match (self.request)(&self.remote, &self.scope).await {
            Ok(grant) => grant,
            Err(error) => return self.current.lock().despite(error, now_ms()),
        };
        *self.current.lock() = Expiring::new(grant.credential.clone(), grant.expires_ms, now_ms());
        Ok(grant.credential)
    }
}

impl fmt::Debug for Renewing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Renewing").field("scope", &self.scope).finish_non_exhaustive()
    }
}
