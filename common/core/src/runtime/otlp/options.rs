//! The settings of the export, from flags and the standard `OTEL_*` variables. Errors quote no URL and no header.
use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use http::{HeaderMap, HeaderName, HeaderValue};
use opentelemetry_sdk::trace::Sampler;
use percent_encoding::percent_decode_str;
use url::Url;

use crate::runtime::error::{Error, Result};

/// The registered port of OTLP over gRPC.
const GRPC_PORT: u16 = 4317;
const MAX_MILLIS: u64 = 24 * 60 * 60 * 1000;
const MAX_QUEUE_SIZE: u64 = 1 << 20;

/// What the command line says. It takes precedence over the variables.
#[derive(Clone, Copy, Default)]
pub struct Flags<'a> {
    /// `--otlp-endpoint`.
    pub endpoint: Option<&'a str>,
    /// `--otlp-protocol`.
    pub protocol: Option<&'a str>,
}

/// Checked settings. Not `Debug`: they hold credentials.
pub struct Options {
    pub(super) traces: Option<Target>,
    pub(super) metrics: Option<Target>,
    pub(super) resource: BTreeMap<String, String>,
    pub(super) sampler: Sampler,
    pub(super) queue_size: usize,
    pub(super) span_delay: Duration,
    pub(super) metric_interval: Duration,
}

/// Where one signal goes.
pub(super) struct Target {
    /// `traces` or `metrics`.
    pub(super) signal: &'static str,
    pub(super) url: Url,
    pub(super) is_grpc: bool,
    pub(super) headers: HeaderMap,
    pub(super) timeout: Duration,
    pub(super) ca: Option<PathBuf>,
}

impl Options {
    /// The settings, or `None` if nothing is to be exported. `variable` looks up an environment variable.
    ///
    /// # Errors
    /// A value is invalid or not supported.
    pub fn read(flags: Flags<'_>, variable: &dyn Fn(&str) -> Option<String>) -> Result<Option<Self>> {
        let variables = Variables(variable);
        if variables.get("OTEL_SDK_DISABLED").is_some_and(|given| given.value.eq_ignore_ascii_case("true")) {
            return Ok(None);
        }
        let (traces, metrics) = (variables.target("traces", flags)?, variables.target("metrics", flags)?);
        if traces.is_none() && metrics.is_none() {
            return Ok(None);
        }
        let mut resource = pairs(variables.get("OTEL_RESOURCE_ATTRIBUTES").as_ref())?;
        resource.extend(variables.get("OTEL_SERVICE_NAME").map(|name| ("service.name".to_owned(), name.value)));
        Ok(Some(Self {
            traces,
            metrics,
            resource,
            sampler: variables.sampler()?,
            queue_size: number(variables.get("OTEL_BSP_MAX_QUEUE_SIZE"), 8192, MAX_QUEUE_SIZE)? as usize,
            span_delay: millis(variables.get("OTEL_BSP_SCHEDULE_DELAY"), 5000)?,
            metric_interval: millis(variables.get("OTEL_METRIC_EXPORT_INTERVAL"), 60_000)?,
        }))
    }
}

/// A flag or variable that is set.
struct Setting {
    name: String,
    value: String,
}

impl Setting {
    fn new(name: &str, value: Option<&str>) -> Option<Self> {
        let value = value.map(str::trim).filter(|value| !value.is_empty())?;
        Some(Self { name: name.to_owned(), value: value.to_owned() })
    }

    fn must_be(&self, expected: &str) -> Error {
        Error::invalid(format!("{} must be {expected}", self.name))
    }
}

struct Variables<'a>(&'a dyn Fn(&str) -> Option<String>);

impl Variables<'_> {
    fn get(&self, name: &str) -> Option<Setting> {
        Setting::new(name, (self.0)(name).as_deref())
    }

    fn target(&self, signal: &'static str, flags: Flags<'_>) -> Result<Option<Target>> {
        let upper = signal.to_ascii_uppercase();
        let own = |key: &str| self.get(&format!("OTEL_EXPORTER_OTLP_{upper}_{key}"));
        let get = |key: &str| own(key).or_else(|| self.get(&format!("OTEL_EXPORTER_OTLP_{key}")));
        let flag = Setting::new("--otlp-endpoint", flags.endpoint);
        // A signal's own variable has the whole URL.
        let is_base = flag.is_some() || own("ENDPOINT").is_none();
        let Some(endpoint) = flag.or_else(|| get("ENDPOINT")) else { return Ok(None) };
        match self.get(&format!("OTEL_{upper}_EXPORTER")) {
            Some(exporter) if exporter.value == "none" => return Ok(None),
            Some(exporter) if exporter.value != "otlp" => return Err(exporter.must_be("otlp or none")),
            _ => {}
        }
        let mut url = endpoint_url(&endpoint)?;
        let is_grpc = match Setting::new("--otlp-protocol", flags.protocol).or_else(|| get("PROTOCOL")) {
            None => url.port() == Some(GRPC_PORT),
            Some(protocol) if protocol.value == "grpc" => true,
            Some(protocol) if protocol.value == "http/protobuf" => false,
            Some(protocol) => return Err(protocol.must_be("grpc or http/protobuf")),
        };
        if is_base && !is_grpc {
            let path = format!("{}/v1/{signal}", url.path().trim_end_matches('/'));
            url.set_path(&path);
        }
        if let Some(certificate) = get("CLIENT_CERTIFICATE") {
            return Err(Error::unsupported(format!("{} is not supported: authenticate by headers", certificate.name)));
        }
        let ca = get("CERTIFICATE").map(|file| PathBuf::from(file.value));
        let (headers, timeout) = (headers(get("HEADERS"))?, millis(get("TIMEOUT"), 10_000)?);
        Ok(Some(Target { signal, url, is_grpc, headers, timeout, ca }))
    }

    fn sampler(&self) -> Result<Sampler> {
        let Some(name) = self.get("OTEL_TRACES_SAMPLER") else {
            return Ok(Sampler::ParentBased(Box::new(Sampler::AlwaysOn)));
        };
        let root_name = name.value.strip_prefix("parentbased_");
        let root = match root_name.unwrap_or(&name.value) {
            "always_on" => Sampler::AlwaysOn,
            "always_off" => Sampler::AlwaysOff,
            "traceidratio" => Sampler::TraceIdRatioBased(self.ratio()?),
            _ => return Err(name.must_be("always_on, always_off or traceidratio, with or without parentbased_")),
        };
        Ok(if root_name.is_some() { Sampler::ParentBased(Box::new(root)) } else { root })
    }

    fn ratio(&self) -> Result<f64> {
        let Some(given) = self.get("OTEL_TRACES_SAMPLER_ARG") else { return Ok(1.0) };
        let ratio = given.value.parse::<f64>().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
        ratio.ok_or_else(|| given.must_be("a number from 0 to 1"))
    }
}

fn endpoint_url(given: &Setting) -> Result<Url> {
    let url = Url::parse(&given.value).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or_else(|| given.must_be("an http:// or https:// URL, such as http://collector:4318"))?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(given.must_be("a URL without credentials: put them into OTEL_EXPORTER_OTLP_HEADERS"));
    }
    Ok(url)
}

/// A list such as `a=1,b=two%20words`.
fn pairs(given: Option<&Setting>) -> Result<BTreeMap<String, String>> {
    let Some(given) = given else { return Ok(BTreeMap::new()) };
    let pair = |text: &str| {
        let (key, value) = text.split_once('=').filter(|(key, _)| !key.trim().is_empty())?;
        Some((key.trim().to_owned(), percent_decode_str(value.trim()).decode_utf8().ok()?.into_owned()))
    };
    let pairs: Option<_> = given.value.split(',').filter(|text| !text.trim().is_empty()).map(pair).collect();
    pairs.ok_or_else(|| given.must_be("a list of key=value, separated by commas"))
}

fn headers(given: Option<Setting>) -> Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    let Some(given) = given else { return Ok(headers) };
    for (name, value) in pairs(Some(&given))? {
        let (Ok(name), Ok(mut value)) = (HeaderName::from_bytes(name.as_bytes()), HeaderValue::from_str(&value)) else {
            return Err(given.must_be("a list of valid HTTP headers"));
        };
        value.set_sensitive(true);
        headers.insert(name, value);
    }
    Ok(headers)
}

fn number(given: Option<Setting>, default: u64, max: u64) -> Result<u64> {
    let Some(given) = given else { return Ok(default) };
    let number = given.value.parse::<u64>().ok().filter(|number| (1..=max).contains(number));
    number.ok_or_else(|| given.must_be(&format!("an integer from 1 to {max}")))
}

fn millis(given: Option<Setting>, default: u64) -> Result<Duration> {
    number(given, default, MAX_MILLIS).map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";

    fn read(endpoint: Option<&str>, variables: &[(&str, &str)]) -> Result<Option<Options>> {
        let variable =
            |name: &str| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
        Options::read(Flags { endpoint, protocol: None }, &variable)
    }

    fn targets(endpoint: Option<&str>, variables: &[(&str, &str)]) -> Vec<String> {
        let options = read(endpoint, variables).unwrap();
        let targets = options.into_iter().flat_map(|options| [options.traces, options.metrics]).flatten();
        targets.map(|target| format!("{} {}", if target.is_grpc { "grpc" } else { "http" }, target.url)).collect()
    }

    #[test]
    fn nothing_is_exported_without_an_endpoint() {
        let unrelated = [(ENDPOINT, ""), ("OTEL_TRACES_EXPORTER", "otlp"), ("OTEL_TRACES_SAMPLER", "xray")];
        assert!(read(None, &unrelated).unwrap().is_none());
        assert!(read(Some("http://c.test"), &[("OTEL_SDK_DISABLED", "TRUE")]).unwrap().is_none());
    }

    #[test]
    fn the_flag_comes_before_the_signal_and_the_signal_before_the_common_variable() {
        let variables =
            [(ENDPOINT, "https://c.test/otlp/"), ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://t.test/in")];
        assert_eq!(targets(None, &variables), ["http http://t.test/in", "http https://c.test/otlp/v1/metrics"]);
        assert_eq!(targets(Some("http://f.test:4317"), &variables), ["grpc http://f.test:4317/"; 2]);
        let traces_only = [("OTEL_METRICS_EXPORTER", "none"), ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")];
        assert_eq!(targets(Some("https://f.test"), &traces_only), ["grpc https://f.test/"]);
    }

    #[test]
    fn lists_are_decoded() {
        let variables = [
            ("OTEL_EXPORTER_OTLP_HEADERS", "Authorization=Basic%20YQ==, x-team = a,"),
            ("OTEL_RESOURCE_ATTRIBUTES", "service.name=old,zone=a%2Cb"),
            ("OTEL_SERVICE_NAME", "new"),
        ];
        let options = read(Some("http://c.test"), &variables).unwrap().unwrap();
        assert_eq!(options.resource.into_values().collect::<Vec<_>>(), ["new", "a,b"]);
        let headers = options.traces.unwrap().headers;
        assert_eq!(headers["authorization"], "Basic YQ==");
        assert_eq!(headers["x-team"], "a");
    }

    #[test]
    fn an_error_names_the_variable_but_not_its_value() {
        for (name, value) in [
            (ENDPOINT, "hunter2:4317"),
            (ENDPOINT, "https://user:hunter2@c.test"),
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "Bearer hunter2"),
            ("OTEL_EXPORTER_OTLP_METRICS_HEADERS", "key=hunter2%0A"),
            ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", "client.crt"),
            ("OTEL_TRACES_EXPORTER", "zipkin"),
            ("OTEL_TRACES_SAMPLER", "xray"),
            ("OTEL_TRACES_SAMPLER_ARG", "NaN"),
            ("OTEL_METRIC_EXPORT_INTERVAL", "0"),
            ("OTEL_BSP_MAX_QUEUE_SIZE", "99999999999"),
        ] {
            let variables = [(name, value), (ENDPOINT, "http://c.test"), ("OTEL_TRACES_SAMPLER", "traceidratio")];
            let text = read(None, &variables).err().expect(name).message;
            assert!(text.starts_with(name) && !text.contains("hunter2"), "{text}");
        }
    }
}
