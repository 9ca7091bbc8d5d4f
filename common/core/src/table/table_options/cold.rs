//! The names of the cold tier's options, and the checks of single values. `cold_tier` reads them together.
use std::time::Duration;

/// The option that turns the cold tier on.
pub const LOCATION: &str = "cayenne_datalake_location";

/// The option that keeps all data files in S3 Express One Zone. With a local path it has no effect.
pub const EXPRESS_PATH: &str = "cayenne_file_path";

/// How the names of the options begin that say how [`LOCATION`] is reached.
pub(crate) const CONNECTION: &str = "cayenne_datalake_s3_";

/// The same for [`EXPRESS_PATH`].
pub(crate) const EXPRESS_CONNECTION: &str = "cayenne_s3_";

const DIRECTORY_BUCKET: &str = "--x-s3";

/// Whether an option belongs to the cold tier.
#[must_use]
pub fn is_of_cold_tier(name: &str) -> bool {
    name.starts_with("cayenne_datalake_") || names_store(name)
}

/// Whether an option says where cold files go, or with which credentials.
#[must_use]
pub fn names_store(name: &str) -> bool {
    is_location(name) || name.starts_with(CONNECTION) || name.starts_with(EXPRESS_CONNECTION)
}

/// Whether it is one of the two options that turn the tier on.
#[must_use]
pub fn is_location(name: &str) -> bool {
    [LOCATION, EXPRESS_PATH].contains(&name)
}

/// The zone in the name of a directory bucket, `<name>--<zone ID>--x-s3`.
pub(crate) fn zone_of(bucket: &str) -> Option<&str> {
    let (name, zone) = bucket.strip_suffix(DIRECTORY_BUCKET)?.rsplit_once("--")?;
    (!name.is_empty() && is_zone(zone)).then_some(zone)
}

fn is_zone(text: &str) -> bool {
    text.rsplit_once("-az").is_some_and(|(region, number)| {
        region.starts_with(|c: char| c.is_ascii_lowercase())
            && region.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
            && !number.is_empty()
            && number.chars().all(|c| c.is_ascii_digit())
    })
}

fn bucket_of(url: &str) -> Option<&str> {
    let bucket = url.strip_prefix("s3://")?.split('/').next()?;
    let is_name = bucket.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    (is_name && bucket.starts_with(|c: char| c.is_ascii_alphanumeric())).then_some(bucket)
}

pub(super) fn parse_location(text: &str) -> Result<String, String> {
    let text = text.trim();
    match bucket_of(text) {
        None => Err("the cold tier needs S3 or a compatible store: write s3://bucket/prefix".to_owned()),
        Some(bucket) if bucket.ends_with(DIRECTORY_BUCKET) => {
            Err(format!("`{bucket}` is a directory bucket: name a general-purpose bucket, or set `{EXPRESS_PATH}`"))
        }
        Some(_) => Ok(text.to_owned()),
    }
}

pub(super) fn parse_express_path(text: &str) -> Result<String, String> {
    let text = text.trim();
    match bucket_of(text).and_then(zone_of) {
        Some(_) => Ok(text.to_owned()),
        None => Err(format!(
            "this is not an S3 Express directory bucket, such as s3://name--usw2-az1--x-s3/prefix: write a local path, \
             or set `{LOCATION}` for a general-purpose bucket"
        )),
    }
}

pub(super) fn check_zones(text: &str) -> Result<(), String> {
    match text.split(',').map(str::trim).find(|zone| !is_zone(zone)) {
        Some(zone) => Err(format!("`{zone}` is not a zone ID: write for example usw2-az1")),
        None => Ok(()),
    }
}

pub(super) fn parse_endpoint(text: &str) -> Result<String, String> {
    let url = url::Url::parse(text.trim()).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    match url {
        Some(url) if !url.username().is_empty() || url.password().is_some() => {
            Err("a URL with a user or a password would be kept in the log: give a key and a secret".to_owned())
        }
        Some(url) if url.has_host() && url.query().is_none() && url.fragment().is_none() => {
            Ok(url.as_str().trim_end_matches('/').to_owned())
        }
        _ => Err("this is not the URL of a server: write for example https://s3.example.com".to_owned()),
    }
}

/// It becomes part of a host name.
pub(super) fn parse_region(text: &str) -> Result<String, String> {
    let text = text.trim();
    if text.is_empty() || !text.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c)) {
        return Err(format!("`{text}` is not a region: write for example us-east-1"));
    }
    Ok(text.to_owned())
}

pub(super) fn parse_timeout(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_millis(1)..=Duration::from_secs(24 * 3600);
    let time = crate::runtime::duration::parse_long(text.trim()).filter(|time| allowed.contains(time));
    time.ok_or_else(|| format!("`{text}` is not a duration from 1ms to 24h: write for example 30s or 2m"))
}
