//! Locations in Google Cloud Storage (`gs://bucket/prefix`) and Azure (`abfss://container@account.dfs.core.windows.net/prefix`,
//! `abfs://container/prefix`). Parameters have the client library's names behind `gcs_` or `azure_`; what they leave open comes
//! from the standard variables of the environment.
use std::collections::BTreeMap;

use object_store::{
    azure::{AzureConfigKey, MicrosoftAzureBuilder},
    gcp::{GoogleCloudStorageBuilder, GoogleConfigKey},
    path::Path,
};
use serde::{Deserialize, Serialize};
use serde_norway::Mapping;
use url::Url;

use super::Secret;
use crate::{
    runtime::error::{Error, Result},
    table::fields::{KeyPath, Problems, scalar},
};

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cloud {
    /// A prefix of snapshots has no slash at its end; a directory of files has one.
    pub(crate) url: String,
    params: BTreeMap<String, Secret>,
}

impl Cloud {
    /// Whether a URL has one of these schemes.
    pub(crate) fn takes(url: &str) -> bool {
        ["gs://", "abfs://", "abfss://"].iter().any(|scheme| url.starts_with(scheme))
    }

    /// A prefix for snapshots.
    pub(crate) fn parse(url: &str, params: &BTreeMap<String, String>) -> Result<Self, String> {
        let params = params.iter().map(|(name, value)| (name.clone(), Secret::new(value))).collect();
        let cloud = Self { url: url.trim_end_matches('/').to_owned(), params };
        cloud.prefix()?;
        for (name, value) in &cloud.params {
            cloud.check(name, value)?;
        }
        Ok(cloud)
    }

    /// A file, a directory or a pattern, without parameters. The key is taken literally, as it is in S3.
    pub(crate) fn files(url: &str) -> Result<Self, String> {
        let cloud = Self { url: url.to_owned(), params: BTreeMap::new() };
        let root = cloud.split().0;
        let is_plain = |root: Url| root.has_host() && root.password().is_none() && root.port().is_none();
        if root.contains(['*', '?', '[', '#']) || !Url::parse(root).is_ok_and(is_plain) {
            return Err("the URL names no bucket or container: write gs://bucket/prefix/ or \
                        abfss://container@account.dfs.core.windows.net/prefix/"
                .to_owned());
        }
        Ok(cloud)
    }

    /// The values of the parameters that name a local file with credentials.
    pub fn local_files(&self) -> impl Iterator<Item = &Secret> {
        let is_google = self.is_google();
        let names_file = move |name: &str| match is_google {
            true => matches!(
                google_key(name),
                Ok(GoogleConfigKey::ServiceAccount | GoogleConfigKey::ApplicationCredentials)
            ),
            false => matches!(azure_key(name), Ok(AzureConfigKey::FederatedTokenFile)),
        };
        self.params.iter().filter(move |(name, _)| names_file(name)).map(|(_, value)| value)
    }

    /// Moves the parameters that are meant for this store out of those of a dataset.
    pub(super) fn take_params(&mut self, params: &mut Mapping, path: &KeyPath, problems: &mut Problems) {
        for (key, value) in std::mem::take(params) {
            let is_ours =
                |name: &&str| name.starts_with("gcs_") || name.starts_with("azure_") || self.check_name(name).is_ok();
            let Some(name) = key.as_str().filter(is_ours).map(str::to_owned) else {
                params.insert(key, value);
                continue;
            };
            let value = scalar(&value).map(Secret::new).ok_or_else(|| "a single value is needed here".to_owned());
            match value.and_then(|value| self.check(&name, &value).map(|()| value)) {
                Ok(value) => {
                    self.params.insert(name, value);
                }
                Err(problem) => problems.add(&path.key(&name), problem),
            }
        }
    }

    fn check_name(&self, name: &str) -> Result<(), String> {
        if self.is_google() { google_key(name).map(drop) } else { azure_key(name).map(drop) }
    }

    fn check(&self, name: &str, value: &Secret) -> Result<(), String> {
        self.check_name(name)?;
        value.check()?;
        if ["key", "secret", "token"].iter().any(|end| name.ends_with(end)) && !value.is_reference() {
            return Err(format!("`{name}` would be kept in the log of the schedulers as it is: write ${{env:NAME}}"));
        }
        Ok(())
    }

    /// The URL of the bucket or container, and the key in it, both without the slash between them.
    pub(super) fn split(&self) -> (&str, &str) {
        let host = self.url.find("://").map_or(0, |at| at + "://".len());
        match self.url[host..].find('/') {
            Some(slash) => (&self.url[..host + slash], &self.url[host + slash + 1..]),
            None => (&self.url, ""),
        }
    }

    /// The values of the parameters that choose the server or the account.
    pub(crate) fn server(&self) -> String {
        let chooses =
            |name: &str| ["endpoint", "base_url", "account_name", "emulator"].iter().any(|e| name.ends_with(e));
        let values = self.params.iter().filter(|(name, _)| chooses(name));
        values.filter_map(|(_, value)| serde_json::to_string(value).ok()).collect()
    }

    pub(crate) fn below(&self, folder: &str) -> Self {
        Self { url: format!("{}/{folder}", self.url), params: self.params.clone() }
    }

    /// What can change while this process runs: the secrets that come from files, and the contents of the local files.
    pub(crate) fn renewable_values(&self) -> Result<Vec<String>> {
        let secrets = self.params.values().filter(|value| value.is_renewable()).map(Secret::resolve);
        // The client says what is wrong with a file.
        let content = |path: String| std::fs::read_to_string(path).unwrap_or_default();
        secrets.chain(self.local_files().map(|path| path.resolve().map(content))).collect()
    }

    pub(crate) fn google(&self) -> Result<GoogleCloudStorageBuilder> {
        let mut builder = GoogleCloudStorageBuilder::from_env().with_url(self.split().0);
        for (name, value) in &self.params {
            builder = builder.with_config(google_key(name).map_err(Error::invalid)?, value.resolve()?);
        }
        Ok(builder)
    }

    pub(crate) fn azure(&self) -> Result<MicrosoftAzureBuilder> {
        let mut builder = MicrosoftAzureBuilder::from_env().with_url(self.split().0);
        for (name, value) in &self.params {
            builder = builder.with_config(azure_key(name).map_err(Error::invalid)?, value.resolve()?);
        }
        Ok(builder)
    }

    pub(crate) fn unfit(&self, cause: &object_store::Error) -> Error {
        Error::invalid(format!("{} cannot be reached as configured: {cause}", self.url))
    }

    pub(crate) fn is_google(&self) -> bool {
        self.url.starts_with("gs://")
    }

    pub(crate) fn prefix(&self) -> Result<Path, String> {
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
