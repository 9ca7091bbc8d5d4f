//! The client of a bucket in Google Cloud Storage, or of a container in Azure.
use std::sync::Arc;

use object_store::{ObjectStore, RetryConfig, azure::AzureCredential, client::HttpConnector, gcp::GcpCredential};

use super::{
    NetworkConnector,
    renewing::{Provider, renewing},
    single_deletes::with_single_blob_deletes,
};
use crate::{runtime::error::Result, table::source::cloud::Cloud};

/// No request is made yet.
pub(crate) fn open_cloud(cloud: &Cloud, retry: RetryConfig, http: impl HttpConnector) -> Result<Arc<dyn ObjectStore>> {
    if cloud.is_google() {
        let mut builder = cloud.google()?.with_retry(retry).with_http_connector(http);
        if let Some(credentials) = renewable(cloud, google_credentials)? {
            builder = builder.with_credentials(credentials);
        }
        return Ok(Arc::new(builder.build().map_err(|e| cloud.unfit(&e))?));
    }
    let mut builder = cloud.azure()?.with_retry(retry).with_http_connector(with_single_blob_deletes(http));
    if let Some(credentials) = renewable(cloud, azure_credentials)? {
        builder = builder.with_credentials(credentials);
    }
    Ok(Arc::new(builder.build().map_err(|e| cloud.unfit(&e))?))
}

/// `None` if the credentials cannot change.
fn renewable<T: Send + Sync + 'static>(
    cloud: &Cloud,
    build: fn(&Cloud) -> Result<Provider<T>>,
) -> Result<Option<Provider<T>>> {
    if cloud.renewable_values()?.is_empty() {
        return Ok(None);
    }
    let (read, built) = (cloud.clone(), cloud.clone());
    renewing(move || read.renewable_values(), move || build(&built)).map(Some)
}

// Only a client chooses among the library's many kinds of credentials, so these two build one.
fn google_credentials(cloud: &Cloud) -> Result<Provider<GcpCredential>> {
    let client = cloud.google()?.with_http_connector(NetworkConnector::new()).build();
    Ok(Arc::clone(client.map_err(|e| cloud.unfit(&e))?.credentials()))
}

fn azure_credentials(cloud: &Cloud) -> Result<Provider<AzureCredential>> {
    let client = cloud.azure()?.with_http_connector(NetworkConnector::new()).build();
    Ok(Arc::clone(client.map_err(|e| cloud.unfit(&e))?.credentials()))
}
