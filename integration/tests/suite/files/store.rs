//! Where the files of cases are written, and how a cluster reaches them.
use std::path::PathBuf;

use ancho_integration::object_store::S3Server;
use bytes::Bytes;

use super::{
    azurite::Azurite,
    runner::{url, write},
};

/// With this key the client asks nobody for a token.
const GOOGLE_KEY: &str = r#"{"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": true}"#;

pub enum Store {
    Local(PathBuf),
    S3(S3Server),
    /// An S3 server without signatures. For listing and reading, Google's XML API is that of S3.
    Google(S3Server),
    Azure(Azurite),
}

impl Store {
    pub async fn write(&self, path: &str, content: &[u8]) -> anyhow::Result<()> {
        match self {
            Self::Local(root) => write(&root.join(path), content),
            Self::S3(server) | Self::Google(server) => server.write(path, Bytes::copy_from_slice(content)).await,
            Self::Azure(server) => server.write(path, Bytes::copy_from_slice(content)).await,
        }
    }

    pub fn url(&self, path: &str) -> String {
        match self {
            Self::Local(root) => format!("{}/{path}", url(root)),
            Self::S3(_) => format!("s3://{}/{path}", S3Server::BUCKET),
            Self::Google(_) => format!("gs://{}/{path}", S3Server::BUCKET),
            // Azure has two forms of URL: directories get one, files and patterns the other.
            Self::Azure(_) if path.ends_with('/') => {
                format!("abfss://{}@{}.dfs.core.windows.net/{path}", Azurite::CONTAINER, Azurite::ACCOUNT)
            }
            Self::Azure(_) => format!("abfs://{}/{path}", Azurite::CONTAINER),
        }
    }

    /// The options that every load states.
    pub fn options(&self) -> Vec<(String, String)> {
        let option = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        match self {
            Self::Local(_) | Self::S3(_) => Vec::new(),
            Self::Google(server) => vec![
                option("gcs_base_url", &server.endpoint()),
                option("gcs_service_account_key", "${env:GOOGLE_SERVICE_ACCOUNT_KEY}"),
                option("allow_http", "true"),
            ],
            Self::Azure(server) => vec![
                option("azure_endpoint", &server.endpoint()),
                option("azure_account_name", Azurite::ACCOUNT),
                option("azure_account_key", "${env:AZURE_STORAGE_ACCOUNT_KEY}"),
                option("allow_http", "true"),
            ],
        }
    }

    /// The variables of the nodes. For Google and Azure they name a wrong path on the same server, so a node that does
    /// not get the options fails without asking another host.
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        match self {
            Self::Local(_) => Vec::new(),
            Self::S3(server) => server.environment(),
            Self::Google(server) => vec![
                ("GOOGLE_BASE_URL", format!("{}/wrong", server.endpoint())),
                ("GOOGLE_SERVICE_ACCOUNT_KEY", GOOGLE_KEY.to_owned()),
            ],
            Self::Azure(server) => vec![
                ("AZURE_STORAGE_ENDPOINT", format!("{}/wrong", server.endpoint())),
                ("AZURE_STORAGE_ACCOUNT_KEY", Azurite::KEY.to_owned()),
            ],
        }
    }
}
