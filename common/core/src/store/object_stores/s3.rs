//! The client of an S3 bucket. What a source states wins over the environment.
use std::{collections::BTreeMap, sync::Arc};

use object_store::{
    ClientConfigKey, ObjectStore, StaticCredentialProvider,
    aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential, AwsCredentialProvider},
};

use super::{NetworkConnector, aws::check_credential, renewing::renewing};
use crate::{
    runtime::error::{Error, Result},
    table::source::{S3Options, Secret, secret::lookup},
};

/// The configuration of a bucket's client in this process.
///
/// # Errors
/// A variable that the options refer to is not set here.
pub(crate) fn bucket_builder(name: &str, options: &S3Options) -> Result<AmazonS3Builder> {
    let variables: BTreeMap<String, String> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    let builder = configure(options, &variables)?.with_bucket_name(name).with_http_connector(NetworkConnector::new());
    let stated = [&options.key, &options.secret, &options.session_token].into_iter().flatten();
    let renewable: Vec<Secret> = stated.filter(|secret| secret.is_renewable()).cloned().collect();
    // Without a key, the client uses the credentials of the machine, and renews them itself.
    if renewable.is_empty() || builder.get_config_value(&Key::AccessKeyId).is_none() {
        return Ok(builder);
    }
    let options = options.clone();
    let read = move || renewable.iter().map(Secret::resolve).collect::<Result<Vec<String>>>();
    Ok(builder.with_credentials(renewing(read, move || credentials(&configure(&options, &variables)?))?))
}

fn credentials(builder: &AmazonS3Builder) -> Result<AwsCredentialProvider> {
    let credential = AwsCredential {
        key_id: builder.get_config_value(&Key::AccessKeyId).unwrap_or_default(),
        secret_key: builder.get_config_value(&Key::SecretAccessKey).unwrap_or_default(),
        token: builder.get_config_value(&Key::Token),
    };
    check_credential(&credential)?;
    Ok(Arc::new(StaticCredentialProvider::new(credential)))
}

pub(super) fn build(name: &str, builder: AmazonS3Builder) -> Result<Arc<dyn ObjectStore>> {
    match builder.build() {
        Ok(store) => Ok(Arc::new(store)),
        Err(e) => Err(Error::invalid(format!("the bucket s3://{name} cannot be reached as configured: {e}"))),
    }
}

fn configure(options: &S3Options, variables: &BTreeMap<String, String>) -> Result<AmazonS3Builder> {
    let resolve = |secret: Option<&Secret>| {
        secret
            .map(|secret| secret.resolve_with(|name| variables.get(name).cloned().or_else(|| lookup(name))))
            .transpose()
    };
    // Empty keys keep the client from looking for the credentials of the machine.
    let credential =
        |stated: Option<&Secret>| if options.is_public { Ok(Some(String::new())) } else { resolve(stated) };
    let access_key = credential(options.key.as_ref())?;
    // A session token is valid only with the key that it was issued for.
    let has_other_key = access_key.is_some() && access_key.as_ref() != variables.get("AWS_ACCESS_KEY_ID");
    let mut builder = AmazonS3Builder::new();
    for (name, value) in variables.iter().filter(|(name, _)| name.starts_with("AWS_")) {
        match name.to_ascii_lowercase().parse::<Key>() {
            Ok(Key::S3Endpoint) if options.endpoint.is_some() => {}
            Ok(Key::Token) if has_other_key => {}
            Ok(Key::SkipSignature) if access_key.is_some() => {}
            Ok(key) => builder = builder.with_config(key, value),
            Err(_) => {}
        }
    }
    let is_plain = options.endpoint.as_ref().is_some_and(|endpoint| endpoint.starts_with("http://"));
    let timeout = options.client_timeout.as_deref().and_then(crate::runtime::duration::parse);
    let stated = [
        (Key::Region, options.region.clone()),
        (Key::Endpoint, options.endpoint.clone()),
        (Key::SkipSignature, options.is_public.then(|| "true".to_owned())),
        (Key::AccessKeyId, access_key),
        (Key::SecretAccessKey, credential(options.secret.as_ref())?),
        (Key::Token, resolve(options.session_token.as_ref())?),
        (Key::Client(ClientConfigKey::AllowHttp), (options.allow_http || is_plain).then(|| "true".to_owned())),
        (Key::Client(ClientConfigKey::Timeout), timeout.map(|time| format!("{}ms", time.as_millis()))),
    ];
    for (key, value) in stated {
        if let Some(value) = value {
            builder = builder.with_config(key, value);
        }
    }
    Ok(builder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stated_values_win_and_the_environment_fills_in_the_rest() {
        let variables: BTreeMap<String, String> = [
            ("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:1"),
            ("AWS_REGION", "env-region"),
            ("AWS_ACCESS_KEY_ID", "env-key"),
            ("AWS_SECRET_ACCESS_KEY", "env-secret"),
            ("AWS_SESSION_TOKEN", "env-token"),
            ("AWS_SKIP_SIGNATURE", "true"),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_PROXY_URL", "http://127.0.0.1:2"),
            ("AWS_TIMEOUT", "9s"),
            ("OTHER", "other"),
        ]
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
        let none = S3Options::default;
        let keyed =
            |key: &str| S3Options { key: Some(Secret::new(key)), secret: Some(Secret::new("${env:OTHER}")), ..none() };
        let endpoint = S3Options { endpoint: Some("https://127.0.0.1:3".into()), ..none() };
        let timeout = S3Options { client_timeout: Some("2s".into()), ..none() };
        for (options, key, expected) in [
            (none(), Key::S3Endpoint, Some("http://127.0.0.1:1")),
            (none(), Key::Token, Some("env-token")),
            (none(), Key::Region, Some("env-region")),
            (endpoint.clone(), Key::S3Endpoint, None),
            (endpoint, Key::Endpoint, Some("https://127.0.0.1:3")),
            (S3Options { region: Some("stated".into()), ..none() }, Key::Region, Some("stated")),
            (keyed("stated"), Key::AccessKeyId, Some("stated")),
            (keyed("stated"), Key::SecretAccessKey, Some("other")),
            (keyed("stated"), Key::Token, None),
            (S3Options { is_public: true, ..none() }, Key::AccessKeyId, Some("")),
            (S3Options { is_public: true, ..none() }, Key::SkipSignature, Some("true")),
            (keyed("stated"), Key::SkipSignature, Some("false")),
            (keyed("${env:AWS_ACCESS_KEY_ID}"), Key::Token, Some("env-token")),
            (S3Options { session_token: Some(Secret::new("${env:OTHER}")), ..keyed("k") }, Key::Token, Some("other")),
            (timeout.clone(), Key::Client(ClientConfigKey::Timeout), Some("2000ms")),
            (timeout.clone(), Key::Client(ClientConfigKey::AllowHttp), Some("true")),
            (timeout, Key::Client(ClientConfigKey::ProxyUrl), Some("http://127.0.0.1:2")),
        ] {
            let found = configure(&options, &variables).unwrap().get_config_value(&key);
            assert_eq!(found.as_deref(), expected, "{key:?} of {options:?}");
        }
        assert!(configure(&keyed("${env:UNSET}"), &variables).unwrap_err().message.contains("UNSET"));
    }
}
