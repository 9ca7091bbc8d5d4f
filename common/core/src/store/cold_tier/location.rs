//! The bucket of a cold tier, and how it is reached.
use std::time::Duration;

use super::express::region_of;
use crate::{
    runtime::error::Result,
    store::{
        object_stores::bucket_builder,
        snapshot::{SnapshotStore, location::open_bucket},
    },
    table::{
        source::{Location, S3Options, Secret},
        table_options::{
            OptionSpec, TableOptions,
            cold::{CONNECTION, EXPRESS_CONNECTION, EXPRESS_PATH, LOCATION, zone_of},
        },
    },
};

/// The option to change, and why.
pub(super) type Problem = (&'static str, String);

/// A prefix in a bucket. Secrets in it are references to the environment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColdLocation {
    bucket: String,
    /// Without a slash at its end.
    prefix: String,
    pub(super) s3: S3Options,
    pub(super) unsigned_payload: bool,
    /// Requests use S3 Express sessions, which only AWS gives out.
    pub(super) uses_sessions: bool,
}

/// One of the two families of options that say how a bucket is reached.
struct Connection<'a> {
    family: &'static str,
    by_key: Option<bool>,
    key: &'a Option<String>,
    secret: &'a Option<String>,
    session_token: &'a Option<String>,
    region: Option<String>,
    endpoint: &'a Option<String>,
    allow_http: bool,
    timeout: Duration,
    unsigned_payload: bool,
}

impl ColdLocation {
    /// Of `cayenne_datalake_location` and its options.
    pub(super) fn of_datalake(url: &str, options: &TableOptions) -> Result<Self, Problem> {
        let connection = Connection {
            family: CONNECTION,
            by_key: options.cold_by_key,
            key: &options.cold_key,
            secret: &options.cold_secret,
            session_token: &options.cold_session_token,
            region: options.cold_region.clone(),
            endpoint: &options.cold_endpoint,
            allow_http: options.cold_allow_http,
            timeout: options.cold_timeout,
            unsigned_payload: options.cold_unsigned_payload,
        };
        connection.to(split(url).map_err(|problem| (LOCATION, problem))?)
    }

    /// Of `cayenne_file_path` and its options.
    pub(super) fn of_express(url: &str, options: &TableOptions) -> Result<Self, Problem> {
        let (bucket, prefix) = split(url).map_err(|problem| (EXPRESS_PATH, problem))?;
        let zone = zone_of(&bucket).unwrap_or_default();
        let region = options.express_region.clone().or_else(|| region_of(zone).map(str::to_owned));
        if region.is_none() {
            return Err(("cayenne_s3_region", format!("missing: the region of zone `{zone}` is not known")));
        }
        let connection = Connection {
            family: EXPRESS_CONNECTION,
            by_key: options.express_by_key,
            key: &options.express_key,
            secret: &options.express_secret,
            session_token: &options.express_session_token,
            region,
            endpoint: &options.express_endpoint,
            allow_http: options.express_allow_http,
            timeout: options.express_timeout,
            unsigned_payload: options.express_unsigned_payload,
        };
        // The client asks AWS for a session whatever the endpoint, so another server is used as plain S3.
        let uses_sessions = options.express_endpoint.as_deref().is_none_or(is_at_aws);
        Ok(Self { uses_sessions, ..connection.to((bucket, prefix))? })
    }

    /// Opens it. Nothing is asked of the store yet.
    ///
    /// # Errors
    /// `Invalid` if a variable that it names is not set here, or the settings make no client.
    pub fn open(&self) -> Result<SnapshotStore> {
        let mut builder = bucket_builder(&self.bucket, &self.s3)?.with_unsigned_payload(self.unsigned_payload);
        if self.uses_sessions {
            // A zonal endpoint has the bucket in its host name.
            builder = builder.with_s3_express(true).with_virtual_hosted_style_request(true);
        }
        open_bucket(builder, &self.prefix, format!("s3://{}/{}", self.bucket, self.prefix))
    }
}

impl Connection<'_> {
    fn to(self, (bucket, prefix): (String, String)) -> Result<ColdLocation, Problem> {
        let (key_name, secret_name) = (self.name("key"), self.name("secret"));
        match (self.by_key, self.key.is_some(), self.secret.is_some()) {
            (Some(true), false, _) | (Some(true), _, false) => {
                return Err((self.name("auth"), format!("`key` needs both `{key_name}` and `{secret_name}`")));
            }
            (Some(false), true, _) | (Some(false), _, true) => {
                let problem = format!("`iam_role` takes no key: remove `{key_name}` and `{secret_name}`");
                return Err((self.name("auth"), problem));
            }
            (_, true, false) => return Err((secret_name, format!("missing: `{key_name}` needs it"))),
            (_, false, true) => return Err((key_name, format!("missing: `{secret_name}` needs it"))),
            _ => {}
        }
        let s3 = S3Options {
            key: self.key.as_deref().map(variable).transpose().map_err(|problem| (key_name, problem))?,
            secret: self.secret.as_deref().map(reference).transpose().map_err(|problem| (secret_name, problem))?,
            session_token: (self.session_token.as_deref().map(reference).transpose())
                .map_err(|problem| (self.name("session_token"), problem))?,
            region: self.region.clone(),
            endpoint: self.endpoint.clone(),
            is_public: false,
            allow_http: self.allow_http,
            client_timeout: Some(format!("{}ms", self.timeout.as_millis())),
        };
        Ok(ColdLocation { bucket, prefix, s3, unsigned_payload: self.unsigned_payload, uses_sessions: false })
    }

    fn name(&self, ending: &str) -> &'static str {
        OptionSpec::find(&format!("{}{ending}", self.family)).map_or(self.family, |option| option.names[0])
    }
}

fn split(url: &str) -> Result<(String, String), String> {
    let Location::S3 { bucket, key } = Location::parse(url)? else { return Err("write an s3:// URL".to_owned()) };
    let prefix = key.trim_end_matches('/');
    if prefix.contains(['*', '?', '[']) {
        return Err(format!("`{url}` is a pattern: name one prefix"));
    }
    let prefix = object_store::path::Path::parse(prefix).map_err(|e| format!("`{url}` is not a valid prefix: {e}"))?;
    Ok((bucket, prefix.to_string()))
}

fn is_at_aws(endpoint: &str) -> bool {
    url::Url::parse(endpoint).is_ok_and(|url| url.host_str().is_some_and(|host| host.ends_with(".amazonaws.com")))
}

fn variable(text: &str) -> Result<Secret, String> {
    let secret = Secret::new(text);
    secret.check().map(|()| secret)
}

fn reference(text: &str) -> Result<Secret, String> {
    Some(variable(text)?).filter(Secret::is_reference).ok_or_else(|| {
        "a secret that is written out would be kept in the log of the schedulers: write ${env:NAME}, and set the \
         variable NAME where schedulers and executors run"
            .to_owned()
    })
}
