//! The credentials in a catalog's description of a table.
use ancho_core::object_stores::Credential;
use serde::Deserialize;
use serde_json::Value;

use crate::lake::vending::Grant;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct Access {
    config: Value,
    storage_credentials: Option<Vec<Prefixed>>,
}

#[derive(Deserialize)]
struct Prefixed {
    prefix: String,
    config: Value,
}

impl Access {
    /// `catalog` is the configuration of the whole catalog.
    pub(super) fn grant(&self, location: &str, catalog: &Value) -> Option<Grant> {
        let directory = format!("{location}/");
        let covering = self.storage_credentials.iter().flatten().filter(|entry| directory.starts_with(&entry.prefix));
        let own = covering.max_by_key(|entry| entry.prefix.len()).map_or(&self.config, |entry| &entry.config);
        let text = |key: &str| own[key].as_str().filter(|text| !text.is_empty()).map(str::to_owned);
        let setting = |key: &str| {
            let levels = [own, &self.config, &catalog["overrides"], &catalog["defaults"]];
            levels.into_iter().find_map(|level| level[key].as_str()).map(str::to_owned)
        };
        let (credential, expiry) = match location.split_once("://")? {
            ("gs", _) => (Credential::Bearer(text("gcs.oauth2.token")?), text("gcs.oauth2.token-expires-at")),
            ("abfs" | "abfss", rest) => {
                let host = rest.split('/').next()?.rsplit('@').next()?;
                let account = host.split('.').next()?;
                let of_account =
                    |key: &str| text(&format!("{key}.{host}")).or_else(|| text(&format!("{key}.{account}")));
                (Credential::Signature(of_account("adls.sas-token")?), of_account("adls.sas-token-expires-at-ms"))
            }
            _ => {
                let (key_id, secret_key) = (text("s3.access-key-id")?, text("s3.secret-access-key")?);
                let token = text("s3.session-token");
                (Credential::Aws { key_id, secret_key, token }, text("s3.session-token-expires-at-ms"))
            }
        };
        Some(Grant {
            credential,
            expires_ms: expiry.and_then(|ms| ms.parse().ok()),
            region: setting("client.region").or_else(|| setting("s3.region")),
            endpoint: setting("s3.endpoint"),
        })
    }
}
