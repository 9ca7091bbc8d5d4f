//! The parameters of a Debezium source: a Kafka topic with change events.
use std::fmt;

use super::{Problem, Remote, rules, schema_registry};
use crate::{
    runtime::error::{Error, Result},
    table::source::secret,
};

const SERVERS: &str = "kafka_bootstrap_servers";
const PASSWORD: &str = "kafka_sasl_password";
const MECHANISM: &str = "kafka_sasl_mechanism";
const FORMAT: &str = "debezium_message_format";
const CERTIFICATE: &str = "kafka_ssl_certificate_location";
const KEY: &str = "kafka_ssl_key_location";
const TOKEN_URL: &str = "kafka_sasl_oauthbearer_token_endpoint_url";
const CLIENT_ID: &str = "kafka_sasl_oauthbearer_client_id";
const CLIENT_SECRET: &str = "kafka_sasl_oauthbearer_client_secret";
const SCOPE: &str = "kafka_sasl_oauthbearer_scope";
const EXTENSIONS: &str = "kafka_sasl_oauthbearer_extensions";
pub const RENAMED_COLUMNS: &str = "debezium_renamed_columns";

const PARAMS: [&str; 19] = [
    SERVERS,
    "kafka_security_protocol",
    MECHANISM,
    "kafka_sasl_username",
    PASSWORD,
    "kafka_ssl_ca_location",
    "kafka_enable_ssl_certificate_verification",
    "kafka_ssl_endpoint_identification_algorithm",
    "debezium_transport",
    FORMAT,
    "debezium_transaction_topic",
    CERTIFICATE,
    KEY,
    TOKEN_URL,
    CLIENT_ID,
    CLIENT_SECRET,
    SCOPE,
    EXTENSIONS,
    RENAMED_COLUMNS,
];

/// How a client authenticates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SaslMechanism {
    Plain,
    ScramSha256,
    ScramSha512,
}

/// OAuth's client credentials grant.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct OAuth {
    pub is_used: bool,
    pub token_url: String,
    pub client_id: String,
    pub client_secret: String,
    pub scope: Option<String>,
    pub extensions: Vec<(String, String)>,
}

/// How to reach a topic, with secrets resolved.
#[derive(Clone, PartialEq, Eq)]
pub struct KafkaOptions {
    /// Each is `host:port`.
    pub servers: Vec<String>,
    pub tls: bool,
    /// The path of a PEM file; `None` for the system's authorities.
    pub root_certificate: Option<String>,
    pub verifies_certificate: bool,
    pub verifies_host: bool,
    pub sasl: bool,
    pub mechanism: SaslMechanism,
    pub username: String,
    pub password: String,
    /// The topic with Debezium's transaction metadata.
    pub transaction_topic: Option<String>,
    /// The paths of the client's PEM files; both or neither.
    pub certificate: Option<String>,
    pub key: Option<String>,
    pub oauth: OAuth,
    /// Old and new names. The new name of a dropped column is empty.
    pub renamed_columns: Vec<(String, String)>,
}

impl KafkaOptions {
    /// The options of a source, with the variables of this process.
    ///
    /// # Errors
    /// A variable is not set or has a bad value, which is not quoted; or SASL lacks its credentials.
    pub fn resolve(remote: &Remote) -> Result<Self> {
        Self::resolve_with(remote, &secret::lookup)
    }

    fn resolve_with(remote: &Remote, lookup: &dyn Fn(&str) -> Option<String>) -> Result<Self> {
        let mut options = Self::defaults();
        for (key, value) in remote.params.iter().filter(|(key, _)| is_known(key)) {
            let set = options.set(key, &value.resolve_with(lookup)?);
            set.map_err(|message| Error::invalid(format!("`{key}`: {message}")))?;
        }
        options.conflict().map_or(Ok(options), |message| Err(Error::invalid(message)))
    }

    fn defaults() -> Self {
        Self {
            servers: Vec::new(),
            tls: true,
            root_certificate: None,
            verifies_certificate: true,
            verifies_host: true,
            sasl: true,
            mechanism: SaslMechanism::ScramSha512,
            username: String::new(),
            password: String::new(),
            transaction_topic: None,
            certificate: None,
            key: None,
            oauth: OAuth::default(),
            renamed_columns: Vec::new(),
        }
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        match key {
            SERVERS => self.servers = value.split(',').map(server).collect::<Result<_, _>>()?,
            "kafka_security_protocol" => {
                let protocols = [
                    ("PLAINTEXT", (false, false)),
                    ("SSL", (false, true)),
                    ("SASL_PLAINTEXT", (true, false)),
                    ("SASL_SSL", (true, true)),
                ];
                (self.sasl, self.tls) = one_of(value, &protocols)?;
            }
            MECHANISM if value.eq_ignore_ascii_case("OAUTHBEARER") => self.oauth.is_used = true,
            MECHANISM => {
                let mechanisms = [
                    ("PLAIN", SaslMechanism::Plain),
                    ("SCRAM-SHA-256", SaslMechanism::ScramSha256),
                    ("SCRAM-SHA-512", SaslMechanism::ScramSha512),
                ];
                self.mechanism = one_of(value, &mechanisms).map_err(|expected| format!("{expected} or OAUTHBEARER"))?;
            }
            "kafka_sasl_username" => self.username = value.to_owned(),
            PASSWORD => self.password = value.to_owned(),
            "kafka_ssl_ca_location" => self.root_certificate = Some(value.to_owned()),
            "kafka_enable_ssl_certificate_verification" => {
                self.verifies_certificate = one_of(value, &[("true", true), ("false", false)])?;
            }
            "kafka_ssl_endpoint_identification_algorithm" => {
                self.verifies_host = one_of(value, &[("https", true), ("none", false)])?;
            }
            "debezium_transport" => one_of(value, &[("kafka", ())])?,
            FORMAT => one_of(value, &[("json", ()), ("avro", ())])?,
            "debezium_transaction_topic" => {
                check_topic(value)?;
                self.transaction_topic = Some(value.to_owned());
            }
            CERTIFICATE => self.certificate = Some(value.to_owned()),
            KEY => self.key = Some(value.to_owned()),
            TOKEN_URL if !value.starts_with("https://") || value.contains('@') => {
                return Err("expected an https:// URL without credentials".to_owned());
            }
            TOKEN_URL => self.oauth.token_url = value.to_owned(),
            CLIENT_ID => self.oauth.client_id = value.to_owned(),
            CLIENT_SECRET => self.oauth.client_secret = value.to_owned(),
            SCOPE => self.oauth.scope = Some(value.to_owned()),
            EXTENSIONS => self.oauth.extensions = pairs(value)?,
            RENAMED_COLUMNS => self.renamed_columns = pairs(value)?,
            _ => return Err(format!("unknown key; expected {}", PARAMS.join(", "))),
        }
        Ok(())
    }

    /// What is missing, or would have no effect.
    fn conflict(&self) -> Option<String> {
        let oauth = &self.oauth;
        let has_grant = [&oauth.token_url, &oauth.client_id, &oauth.client_secret].map(|value| !value.is_empty());
        let uses_oauth = self.sasl && oauth.is_used;
        Some(if self.servers.is_empty() {
            format!("`{SERVERS}` is required")
        } else if self.certificate.is_some() != self.key.is_some() || (self.key.is_some() && !self.tls) {
            format!("a client certificate needs `{CERTIFICATE}`, `{KEY}`, and the protocol SSL or SASL_SSL")
        } else if has_grant != [uses_oauth; 3] {
            format!("OAuth needs SASL, `{MECHANISM}: OAUTHBEARER`, `{TOKEN_URL}`, `{CLIENT_ID}` and `{CLIENT_SECRET}`")
        } else if self.sasl && !uses_oauth && (self.username.is_empty() || self.password.is_empty()) {
            "SASL needs `kafka_sasl_username` and `kafka_sasl_password`; for a broker without authentication, set \
             `kafka_security_protocol` to PLAINTEXT or SSL"
                .to_owned()
        } else {
            return None;
        })
    }
}

fn pairs(text: &str) -> Result<Vec<(String, String)>, String> {
    let pair = |pair: &str| pair.split_once('=').map(|(a, b)| (a.trim().to_owned(), b.trim().to_owned()));
    let pairs: Option<Vec<_>> = text.split(',').map(pair).collect();
    pairs.ok_or_else(|| "expected `a=b`, or several with commas between them".to_owned())
}

fn is_known(key: &str) -> bool {
    PARAMS.contains(&key)
}

/// Whether `key` says how to reach the brokers, which `kafka:` says in the same way.
pub(super) fn is_connection_key(key: &str) -> bool {
    key.starts_with("kafka_") && is_known(key)
}

fn is_registry_key(remote: &Remote, key: &str) -> bool {
    schema_registry::is_key(remote.kind, key)
}

pub(super) fn local_paths(remote: &Remote) -> Result<Vec<String>> {
    let KafkaOptions { root_certificate, certificate, key, .. } = KafkaOptions::resolve(remote)?;
    let own = [root_certificate, certificate, key].into_iter().flatten();
    Ok(own.chain(schema_registry::local_paths(remote)?).collect())
}

impl fmt::Debug for KafkaOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KafkaOptions").field("servers", &self.servers).finish_non_exhaustive()
    }
}

fn one_of<T: Copy>(value: &str, choices: &[(&str, T)]) -> Result<T, String> {
    let chosen = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(value)).map(|(_, choice)| *choice);
    chosen.ok_or_else(|| format!("expected {}", choices.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(" or ")))
}

fn server(text: &str) -> Result<String, String> {
    let text = text.trim();
    let (host, port) = text.rsplit_once(':').unwrap_or((text, "9092"));
    if host.is_empty() || host.contains(['/', '@', ' ']) || !port.parse::<u16>().is_ok_and(|port| port > 0) {
        return Err("expected `host:port`, or several with commas between them".to_owned());
    }
    Ok(format!("{host}:{port}"))
}

fn check_topic(name: &str) -> Result<(), String> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if !(1..=249).contains(&name.len()) || !name.chars().all(is_legal) {
        return Err("the name of a topic has 1 to 249 letters, digits, dots, underscores and hyphens".to_owned());
    }
    Ok(())
}

/// Whether `key` tunes a consumer group or its batches, which Ancho does not use. It is accepted with a warning.
#[must_use]
pub fn is_ignored(key: &str) -> bool {
    matches!(key, "kafka_consumer_group_id" | "batch_max_size" | "batch_max_duration")
}

/// What is wrong with the declaration.
#[must_use]
pub fn problems(remote: &Remote) -> Vec<Problem> {
    let mut problems = schema_registry::problems(remote);
    let registry = schema_registry::key(remote.kind, "url");
    if let Err(message) = check_topic(remote.target()) {
        problems.push(Problem { param: None, message });
    }
    if !remote.params.contains_key(SERVERS) {
        problems.push(rules::at(SERVERS, "name the brokers, as host:port"));
    }
    for (key, value) in remote.params.iter().filter(|(key, _)| !is_ignored(key) && !is_registry_key(remote, key)) {
        let checked = value.check().and_then(|()| match value.resolve_with(|_| None) {
            _ if (key == PASSWORD || key == CLIENT_SECRET) && !value.is_reference() => {
                Err(rules::NOT_A_REFERENCE.to_owned())
            }
            // A value with references is checked when it is resolved.
            Err(_) if is_known(key) => Ok(()),
            Ok(text)
                if key == FORMAT && text.eq_ignore_ascii_case("avro") && !remote.params.contains_key(&registry) =>
            {
                Err(format!("Avro needs `{registry}`"))
            }
            text => KafkaOptions::defaults().set(key, &text.unwrap_or_default()),
        });
        problems.extend(checked.err().map(|message| Problem { param: Some(key.clone()), message }));
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::source::{Secret, remote::RemoteKind};

    fn remote(params: &[(&str, &str)]) -> Remote {
        let params = [(SERVERS, "a:1, b")].iter().chain(params).map(|(k, v)| ((*k).to_owned(), Secret::new(*v)));
        Remote { kind: RemoteKind::Debezium, from: "debezium:shop.public.t".to_owned(), params: params.collect() }
    }

    #[test]
    fn the_default_is_scram_over_verified_tls() {
        let resolve = |params: &[(&str, &str)]| KafkaOptions::resolve_with(&remote(params), &|_| Some("s3".to_owned()));
        assert!(resolve(&[(KEY, "k.pem")]).unwrap_err().message.contains(CERTIFICATE));
        assert!(resolve(&[(MECHANISM, "oauthbearer")]).unwrap_err().message.contains(TOKEN_URL));
        assert!(resolve(&[]).unwrap_err().message.contains("kafka_sasl_username"));
        let options = resolve(&[("kafka_sasl_username", "u"), (PASSWORD, "${env:P}")]).unwrap();
        assert_eq!(options.servers, ["a:1", "b:9092"]);
        assert!(options.tls && options.sasl && options.verifies_certificate && options.verifies_host);
        assert_eq!((options.mechanism, options.password.as_str()), (SaslMechanism::ScramSha512, "s3"));
        assert!(!format!("{options:?}").contains("s3"));
        let plain = resolve(&[("kafka_security_protocol", "plaintext"), ("kafka_consumer_group_id", "g")]).unwrap();
        assert!(!plain.tls && !plain.sasl);
    }

    #[test]
    fn bad_parameters_are_named() {
        assert!(problems(&remote(&[("kafka_sasl_mechanism", "${env:M}")])).is_empty());
        for (key, value, cause) in [
            (SERVERS, "kafka://a:1", "host:port"),
            (PASSWORD, "hunter2", "reference"),
            ("kafka_sasl_mechanism", "GSSAPI", "PLAIN or SCRAM-SHA-256"),
            ("debezium_transport", "nats", "expected kafka"),
            ("debezium_message_format", "avro", "Avro"),
            ("debezium_transaction_topic", "a b", "name of a topic"),
            (CLIENT_SECRET, "hunter2", "reference"),
            (TOKEN_URL, "http://localhost/token", "https://"),
            ("debezium_schema_registry_url", "https://a:b@localhost", "without a password"),
            ("debezium_schema_registry_password", "hunter2", "reference"),
            ("kafka_typo", "${env:X}", "unknown key"),
        ] {
            let found = problems(&remote(&[(key, value)]));
            assert!(found.len() == 1 && found[0].param.as_deref() == Some(key), "{found:?}");
            assert!(found[0].message.contains(cause), "{found:?}");
        }
    }
}
