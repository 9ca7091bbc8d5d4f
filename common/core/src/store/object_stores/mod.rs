//! The stores that files are read from and written to: the local file system, S3, Google Cloud Storage and Azure. A store
//! is reached as its source says or, where that says nothing, as the environment of the process says.
mod aws;
mod cloud;
mod conditional;
mod counted;
mod errors;
mod head;
#[cfg(test)]
mod mock_tests;
mod new_file;
mod odd_keys;
mod renewing;
mod s3;
mod single_deletes;
mod source_file;
mod sqs;
mod vended;

use std::{collections::HashMap, sync::Arc};

use datafusion::{
    error::Result as DataFusionResult,
    execution::object_store::{DefaultObjectStoreRegistry, ObjectStoreRegistry},
};
use object_store::{
    ClientOptions, ObjectStore, RetryConfig,
    client::{HttpClient, HttpConnector, ReqwestConnector, SpawnedReqwestConnector},
    local::LocalFileSystem,
};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use url::{Position, Url};

use self::odd_keys::MarkOddKeys;
pub use self::{
    aws::{AwsClient, AwsRefusal, is_aws_name},
    vended::{Credential, Vendor, open_vended},
};
pub(crate) use self::{cloud::open_cloud, counted::Counted, s3::bucket_builder, single_deletes::with_single_deletes};
pub use self::{
    errors::store_error,
    head::head,
    new_file::NewFile,
    source_file::SourceFile,
    sqs::{Queue, QueueMessage},
};
use crate::{
    runtime::{
        compute::network,
        error::{Error, Result},
    },
    table::source::{Location, S3Options, SourceSpec, cloud::Cloud},
};

/// Opens the store that holds a source's files, with the source's credentials and settings. Paths in it are relative to
/// [`Location::root`]. No request is made yet.
///
/// # Errors
/// `Invalid` if a variable that the source names is not set here, or its settings make no client.
pub fn open_store(source: &SourceSpec) -> Result<Arc<dyn ObjectStore>> {
    open_location(&source.from, source.s3.as_ref().unwrap_or(&S3Options::default()))
}

/// As [`open_store`], from the parts of a source. `options` apply to S3 only.
///
/// # Errors
/// As [`open_store`].
pub fn open_location(location: &Location, options: &S3Options) -> Result<Arc<dyn ObjectStore>> {
    let http = MarkOddKeys(NetworkConnector::new());
    match location {
        Location::File(_) => Ok(Arc::new(LocalFileSystem::new())),
        Location::S3 { bucket, .. } => s3::build(bucket, bucket_builder(bucket, options)?.with_http_connector(http)),
        Location::Cloud(cloud) => open_cloud(cloud, RetryConfig::default(), http),
        Location::Remote(_) => Err(Error::invalid(format!("{location} is not in a file system or object store"))),
    }
}

/// Makes requests on the network threads, although queries ask on compute threads.
#[derive(Debug)]
struct NetworkConnector(Option<Handle>);

impl NetworkConnector {
    fn new() -> Self {
        Self(network())
    }
}

impl HttpConnector for NetworkConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        match &self.0 {
            Some(network) => SpawnedReqwestConnector::new(network.clone()).connect(options),
            None => ReqwestConnector::default().connect(options),
        }
    }
}

/// A registry that opens buckets and containers when they are first asked for.
#[derive(Debug, Default)]
pub struct ObjectStores {
    local: DefaultObjectStoreRegistry,
    s3: S3Options,
    buckets: Mutex<HashMap<String, Arc<dyn ObjectStore>>>,
}

impl ObjectStores {
    /// S3 buckets are reached with these options, other stores as the environment says.
    #[must_use]
    pub fn new(s3: S3Options) -> Self {
        Self { s3, ..Self::default() }
    }

    fn bucket(&self, url: &Url) -> Result<Arc<dyn ObjectStore>> {
        // Azure has the container in the place of a user name.
        let root = &url[..Position::BeforePath];
        let mut buckets = self.buckets.lock();
        if let Some(store) = buckets.get(root) {
            return Ok(Arc::clone(store));
        }
        let store = open_location(&Location::parse(root).map_err(Error::invalid)?, &self.s3)?;
        buckets.insert(root.to_owned(), Arc::clone(&store));
        Ok(store)
    }
}

impl ObjectStoreRegistry for ObjectStores {
    fn register_store(&self, url: &Url, store: Arc<dyn ObjectStore>) -> Option<Arc<dyn ObjectStore>> {
        self.local.register_store(url, store)
    }

    fn get_store(&self, url: &Url) -> DataFusionResult<Arc<dyn ObjectStore>> {
        match self.local.get_store(url) {
            _ if url.scheme() == "s3" => Ok(self.bucket(url)?),
            Err(_) if Cloud::takes(url.as_str()) => Ok(self.bucket(url)?),
            registered => registered,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_container_has_a_client_of_its_own() {
        let stores = ObjectStores::default();
        let store = |url: &str| stores.get_store(&Url::parse(url).unwrap());
        let container = |name: &str| store(&format!("abfss://{name}@account.dfs.core.windows.net/x")).unwrap();
        assert!(Arc::ptr_eq(&container("one"), &container("one")));
        assert!(container("two").to_string().contains("container: two"), "{}", container("two"));
        assert!(store("file:///").is_ok() && store("ftp://host/").is_err());
    }

    #[test]
    fn the_settings_of_a_source_reach_its_client() {
        let source =
            SourceSpec::of("abfs://c/*.csv", [("azure_account_name".to_owned(), "stated".to_owned())]).unwrap();
        let store = open_store(&source).unwrap();
        assert!(store.to_string().contains("account: stated"), "{store}");
    }
}
