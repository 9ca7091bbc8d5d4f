//! Locations in Google Cloud Storage (`gs://bucket/prefix`) and Azure (`abfss://container@account.dfs.core.windows.net/prefix`,
//! `abfs://container/prefix`). Parameters have the client library's names behind `gcs_` or `azure_`; what they leave open comes
//! from the standard variables of the environment.
use std::{collections::BTreeMap, sync::Arc};

use object_store::{
    ObjectStore, RetryConfig,
    azure::{AzureConfigKey, MicrosoftAzureBuilder},
    gcp::{GoogleCloudStorageBuilder, GoogleConfigKey},
    path::Path,
};
use serde::{Deserialize, Serialize};
use url::Url;

use super::Secret;
use crate::error::{Error, Result};

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cloud {
    /// Without a slash at its end.
    pub(crate) url: String,
    params: BTreeMap<String, Secret>,
}

impl Cloud {
    /// Whether a URL has one of these schemes.
    pub(crate) fn takes(url: &str) -> bool {
        ["gs://", "abfs://", "abfss://"].iter().any(|scheme| url.starts_with(scheme))
    }

    pub(crate) fn parse(url: &str, params: &BTreeMap<String, String>) -> Result<Self, String> {
        let params = params.iter().map(|(name, value)| (name.clone(), Secret::new(value))).collect();
        let cloud = Self { url: url.trim_end_matches('/').to_owned(), params };
        cloud.prefix()?;
        for (name, value) in &cloud.params {
            if cloud.is_google() { google_key(name).map(drop) } else { azure_key(name).map(drop) }?;
            value.check()?;
            if ["key", "secret", "token"].iter().any(|end| name.ends_with(end)) && !value.is_reference() {
                return Err(format!(
                    "`{name}` would be kept in the log of the schedulers as it is: write ${{env:NAME}}"
                ));
            }
        }
        Ok(cloud)
    }

    pub(crate) fn below(&self, folder: &str) -> Self {
        Self { url: format!("{}/{folder}", self.url), params: self.params.clone() }
    }

    /// A client of the bucket or container, and the prefix in it.
    pub(crate) fn open(&self, retry: RetryConfig) -> Result<(Arc<dyn ObjectStore>, Path)> {
        let unfit = |e| Error::invalid(format!("{} cannot be reached as configured: {e}", self.url));
        let store: Arc<dyn ObjectStore> = if self.is_google() {
            let mut builder = GoogleCloudStorageBuilder::from_env().with_url(&self.url).with_retry(retry);
            for (name, value) in &self.params {
                builder = builder.with_config(google_key(name).map_err(Error::invalid)?, value.resolve()?);
            }
            Arc::new(builder.build().map_err(unfit)?)
        } else {
            let mut builder = MicrosoftAzureBuilder::from_env().with_url(&self.url).with_retry(retry);
            for (name, value) in &self.params {
                builder = builder.with_config(azure_key(name).map_err(Error::invalid)?, value.resolve()?);
            }
            Arc::new(builder.build().map_err(unfit)?)
        };
        Ok((store, self.prefix().map_err(Error::invalid)?))
    }

    fn is_google(&self) -> bool {
        self.url.starts_with("gs://")
    }

    fn prefix(&self) -> Result<Path, String> {
        let url = Url::parse(&self.url).ok().filter(|url| url.has_host() && !self.url.contains(['*', '?', '[', '#']));
        let prefix = url.and_then(|url| Path::from_url_path(url.path()).ok());
        prefix.ok_or_else(|| format!("`{}` is no prefix in a bucket or container: name one", self.url))
    }
}

fn google_key(name: &str) -> Result<GoogleConfigKey, String> {
    let key = name.strip_prefix("gcs_").unwrap_or(name).parse();
    key.map_err(|_| format!("`{name}` is no setting for gs:// locations: these are like `gcs_service_account_key`"))
}

fn azure_key(name: &str) -> Result<AzureConfigKey, String> {
    let key = name.parse().or_else(|_| name.strip_prefix("azure_").unwrap_or(name).parse());
    key.map_err(|_| format!("`{name}` is no setting for abfss:// locations: these are like `azure_account_key`"))
}
