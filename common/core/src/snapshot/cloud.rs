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

use super::store::SnapshotStore;
use crate::{
    error::{Error, Result},
    spec::Secret,
};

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

    pub(super) fn parse(url: &str, params: &BTreeMap<String, String>) -> Result<Self, String> {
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

    pub(super) fn below(&self, folder: &str) -> Self {
        Self { url: format!("{}/{folder}", self.url), params: self.params.clone() }
    }

    pub(super) fn open(&self, retry: RetryConfig) -> Result<SnapshotStore> {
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
        Ok(SnapshotStore::bucket(store, self.prefix().map_err(Error::invalid)?, self.url.clone()))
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

#[cfg(test)]
mod tests {
    use crate::snapshot::SnapshotLocation;

    #[test]
    fn locations_in_other_clouds_are_read_kept_and_opened() {
        for (url, name) in
            [("gs://b/x", "gcs_skip_signature"), ("abfss://c@a.dfs.core.windows.net/x", "azure_skip_signature")]
        {
            let with = |name: &str| {
                SnapshotLocation::parse(&format!("{url}/"), &[(name.to_owned(), "true".to_owned())].into())
            };
            let location = with(name).unwrap().below("y");
            assert_eq!(location.open().unwrap().place(), format!("{url}/y"));
            let kept: SnapshotLocation = serde_json::from_str(&serde_json::to_string(&location).unwrap()).unwrap();
            assert_eq!(kept, location);
            let secret = if url.starts_with("gs") { "gcs_service_account_key" } else { "azure_account_key" };
            assert!(with(secret).unwrap_err().contains("${env:NAME}"));
            assert!(with("s3_region").unwrap_err().contains("s3_region"));
        }
    }
}
