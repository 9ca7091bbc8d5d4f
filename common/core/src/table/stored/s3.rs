//! How a bucket is reached. `s3_auth: public` is stored as an empty key and an empty secret, which no spec can state.
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::table::source::{self, Secret};

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct S3Options {
    region: Option<String>,
    endpoint: Option<String>,
    key: Option<Secret>,
    secret: Option<Secret>,
    session_token: Option<Secret>,
    allow_http: bool,
    client_timeout: Option<String>,
}

impl Serialize for source::S3Options {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { region, endpoint, is_public, key, secret, session_token, allow_http, client_timeout } = self.clone();
        let (key, secret) = if is_public { (Some(Secret::new("")), Some(Secret::new(""))) } else { (key, secret) };
        S3Options { region, endpoint, key, secret, session_token, allow_http, client_timeout }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for source::S3Options {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let S3Options { region, endpoint, key, secret, session_token, allow_http, client_timeout } =
            S3Options::deserialize(deserializer)?;
        let is_public = secret == Some(Secret::new("")) && key == secret;
        let (key, secret) = if is_public { (None, None) } else { (key, secret) };
        Ok(Self { region, endpoint, is_public, key, secret, session_token, allow_http, client_timeout })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_bucket_is_stored_with_empty_keys() {
        let stored = concat!(
            r#"{"region":null,"endpoint":null,"key":"","secret":"","#,
            r#""session_token":null,"allow_http":false,"client_timeout":null}"#
        );
        let public = source::S3Options { is_public: true, ..Default::default() };
        assert_eq!(serde_json::to_string(&public).unwrap(), stored);
        assert_eq!(serde_json::from_str::<source::S3Options>(stored).unwrap(), public);
    }
}
