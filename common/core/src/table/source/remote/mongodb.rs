//! The parameters of a MongoDB source, which together make one connection string.
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::{Declaration, Problem, Remote, rules};
use crate::{
    runtime::error::{Error, Result},
    table::source::Secret,
};

pub(super) const DECLARATION: Declaration = Declaration {
    modes: &["full", "append", "changes", "disabled"],
    is_database: true,
    problems,
    is_ignored: |key| IGNORED.contains(&key),
    local_paths: |remote| Ok(Options::resolve(remote)?.files().map(str::to_owned).collect()),
};

const CONNECTION_STRING: &str = "mongodb_connection_string";
const PASSWORD: &str = "mongodb_pass";
const ROOT_CERTIFICATE: &str = "tlscafile";
const UNVERIFIED: &str = "tlsallowinvalidcertificates";
/// Later ones override earlier ones.
const PARAMS: [&str; 17] = [
    CONNECTION_STRING,
    "mongodb_host",
    "mongodb_srv",
    "mongodb_port",
    "mongodb_db",
    "mongodb_user",
    PASSWORD,
    "mongodb_auth_source",
    "mongodb_direct_connection",
    "mongodb_sslrootcert",
    "mongodb_sslmode",
    "mongodb_pool_min",
    "mongodb_pool_max",
    "mongodb_time_zone",
    "mongodb_unnest_depth",
    "mongodb_num_docs_to_infer_schema",
    "mongodb_schema_infer_max_records",
];
const IGNORED: [&str; 5] = [
    "mongodb_resume_token_invalid_behavior",
    "change_stream_batch_max_size",
    "change_stream_batch_max_duration",
    "change_stream_max_await_time",
    "change_stream_batch_size",
];
/// The others would log in with the identity of the node's machine.
const MECHANISMS: [&str; 4] = ["SCRAM-SHA-1", "SCRAM-SHA-256", "MONGODB-X509", "PLAIN"];

/// How to reach and read a database, with secrets resolved.
#[derive(Clone)]
pub struct Options {
    is_srv: bool,
    /// Each with its port, unless it has the default.
    hosts: String,
    port: Option<u32>,
    pub user: String,
    password: String,
    /// Options of the connection string, with keys in lower case.
    settings: Vec<(String, String)>,
    /// The database of the connection string, which stays the one to log in to.
    login_database: Option<String>,
    pub database: Option<String>,
    pub unnest_depth: usize,
    /// How many documents decide the columns.
    pub sample: u32,
}

impl Options {
    /// # Errors
    /// A variable is not set, or has a bad value. The value is not quoted.
    pub fn resolve(remote: &Remote) -> Result<Self> {
        let mut options = Self::defaults();
        for key in PARAMS {
            if let Some(value) = remote.params.get(key) {
                options.set(key, &value.resolve()?).map_err(|message| Error::invalid(format!("`{key}`: {message}")))?;
            }
        }
        Ok(options)
    }

    /// It contains the password.
    #[must_use]
    pub fn connection_string(&self) -> String {
        let encoded = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        let login = match (self.user.as_str(), self.password.as_str()) {
            ("", _) => String::new(),
            (user, "") => format!("{}@", encoded(user)),
            (user, password) => format!("{}:{}@", encoded(user), encoded(password)),
        };
        let scheme = if self.is_srv { "mongodb+srv" } else { "mongodb" };
        let database = encoded(self.login_database.as_deref().or(self.database.as_deref()).unwrap_or_default());
        let mut text = format!("{scheme}://{login}{}/{database}", self.address());
        for (index, (key, value)) in self.settings.iter().enumerate() {
            text.push_str(&format!("{}{key}={}", if index == 0 { '?' } else { '&' }, encoded(value)));
        }
        text
    }

    #[must_use]
    pub fn address(&self) -> String {
        self.port.filter(|_| !self.is_srv).map_or_else(|| self.hosts.clone(), |port| format!("{}:{port}", self.hosts))
    }

    /// The PEM files that connecting opens.
    pub fn files(&self) -> impl Iterator<Item = &str> {
        self.settings.iter().filter(|(key, _)| key.ends_with("file")).map(|(_, path)| path.as_str())
    }

    fn defaults() -> Self {
        Self {
            is_srv: false,
            hosts: "localhost".to_owned(),
            port: None,
            user: String::new(),
            password: String::new(),
            settings: vec![("tls".to_owned(), "true".to_owned())],
            login_database: None,
            database: None,
            unnest_depth: 0,
            sample: 400,
        }
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        let number = |min: u32, max: u32| {
            let number = value.parse::<u32>().ok().filter(|number| (min..=max).contains(number));
            number.ok_or_else(|| format!("expected a number from {min} to {max}"))
        };
        let flag = || value.parse::<bool>().map_err(|_| "expected true or false".to_owned());
        match key {
            CONNECTION_STRING => self.parse(value.trim())?,
            "mongodb_host" if is_host_list(value) => {
                (self.hosts, self.is_srv) = (value.to_owned(), value.ends_with(".mongodb.net"));
            }
            "mongodb_host" => return Err("the host must be a name or IP address".to_owned()),
            "mongodb_srv" => self.is_srv = flag()?,
            "mongodb_port" => self.port = Some(number(1, u16::MAX.into())?),
            "mongodb_db" => self.database = Some(value.to_owned()),
            "mongodb_user" => value.clone_into(&mut self.user),
            PASSWORD => value.clone_into(&mut self.password),
            "mongodb_auth_source" => self.put("authsource", value),
            "mongodb_direct_connection" => self.put("directconnection", flag()?),
            "mongodb_sslrootcert" => self.put(ROOT_CERTIFICATE, value),
            "mongodb_sslmode" => self.set_tls(&value.to_ascii_lowercase())?,
            "mongodb_pool_min" => self.put("minpoolsize", number(0, 1000)?),
            // A change stream waits on one connection.
            "mongodb_pool_max" => self.put("maxpoolsize", number(1, 1000)?.max(2)),
            "mongodb_time_zone" if value == "+00:00" || value.eq_ignore_ascii_case("utc") => {}
            "mongodb_time_zone" => return Err("only UTC is supported: a date is read as an instant".to_owned()),
            "mongodb_unnest_depth" => self.unnest_depth = number(0, 100)? as usize,
            _ => self.sample = number(1, u32::MAX)?,
        }
        Ok(())
    }

    fn set_tls(&mut self, mode: &str) -> Result<(), String> {
        self.settings.retain(|(key, _)| !matches!(key.as_str(), "ssl" | "tlsinsecure" | UNVERIFIED));
        match mode {
            "disabled" => self.settings.retain(|(key, _)| !key.starts_with("tls")),
            "preferred" if self.settings.iter().all(|(key, _)| key != ROOT_CERTIFICATE) => self.put(UNVERIFIED, true),
            "preferred" | "required" => {}
            _ => return Err("the SSL mode must be disabled, preferred or required".to_owned()),
        }
        self.put("tls", mode != "disabled");
        Ok(())
    }

    fn put(&mut self, key: &str, value: impl ToString) {
        self.settings.retain(|(other, _)| other != key);
        self.settings.push((key.to_owned(), value.to_string()));
    }

    /// A list of hosts is no valid URL, so the `url` crate cannot read it.
    fn parse(&mut self, text: &str) -> Result<(), String> {
        const MALFORMED: &str = "expected mongodb://user:password@host:port/database, with percent-encoded parts";
        let decoded = |part: &str| percent_decode_str(part).decode_utf8().map(String::from).map_err(|_| MALFORMED);
        let (scheme, rest) = text.split_once("://").ok_or(MALFORMED)?;
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (hosts, database) = rest.split_once('/').unwrap_or((rest, ""));
        if !matches!(scheme, "mongodb" | "mongodb+srv") || !is_host_list(hosts) || login.contains(['/', '?']) {
            return Err(MALFORMED.to_owned());
        }
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        (self.is_srv, self.hosts) = (scheme != "mongodb", hosts.to_owned());
        (self.user, self.password) = (decoded(user)?, decoded(password)?);
        self.login_database = Some(decoded(database)?);
        self.database = self.login_database.clone().filter(|name| !name.is_empty());
        self.settings.clear();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let pair = pair.split_once('=').filter(|(key, _)| key.bytes().all(|byte| byte.is_ascii_alphabetic()));
            let (key, value) = pair.ok_or(MALFORMED)?;
            let (key, value) = (key.to_ascii_lowercase(), decoded(value)?);
            if key == "authmechanism" && !MECHANISMS.contains(&value.as_str()) {
                return Err(format!("authMechanism must be one of {}", MECHANISMS.join(", ")));
            }
            if key.ends_with("password") || key == "authmechanismproperties" {
                return Err(format!("the option {key} is not supported"));
            }
            self.settings.push((key, value));
        }
        Ok(())
    }
}

/// The driver takes a name that ends with `.sock` for a Unix socket.
fn is_host_list(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_:,[]".contains(&byte))
        && text.split(',').all(|host| !host.is_empty() && !host.ends_with(".sock"))
}

/// The database, if `from` names one, and the collection.
///
/// # Errors
/// It is no such name.
pub fn collection_name(remote: &Remote) -> Result<(Option<String>, String)> {
    super::mysql::table_name(remote).map_err(|_| {
        Error::invalid("expected `mongodb:collection` or `mongodb:database.collection`, with the server in `params`")
    })
}

fn problems(remote: &Remote) -> Vec<Problem> {
    rules::checked(remote, collection_name(remote).err(), check_param)
}

fn check_param(key: &str, value: &Secret) -> Result<(), String> {
    value.check()?;
    match key {
        _ if IGNORED.contains(&key) => Ok(()),
        _ if !PARAMS.contains(&key) => Err(format!("unknown key; expected one of {}", PARAMS.join(", "))),
        _ if value.is_reference() => Ok(()),
        // A password that is one reference equals whatever the variables are set to.
        PASSWORD | CONNECTION_STRING => ["1", "2"].into_iter().try_for_each(|probe| {
            let mut options = Options::defaults();
            options.set(key, &value.resolve_with(|_| Some(probe.to_owned())).map_err(|error| error.message)?)?;
            if options.password.is_empty() || options.password == probe {
                return Ok(());
            }
            Err(rules::NOT_A_REFERENCE.to_owned())
        }),
        // A value with references is checked when it is resolved.
        _ => value.resolve_with(|_| None).map_or(Ok(()), |text| Options::defaults().set(key, &text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_override_the_connection_string() {
        let mut options = Options::defaults();
        assert_eq!(options.connection_string(), "mongodb://localhost/?tls=true");
        options.set(CONNECTION_STRING, "mongodb://u:p%40@a:1,b:2/?replicaSet=rs&tlsCAFile=%2Fca").unwrap();
        assert_eq!(options.files().collect::<Vec<_>>(), ["/ca"]);
        options.set("mongodb_sslmode", "disabled").unwrap();
        options.set("mongodb_db", "shop").unwrap();
        assert_eq!(options.connection_string(), "mongodb://u:p%40@a:1,b:2/?replicaset=rs&tls=false");
    }

    #[test]
    fn a_bad_connection_string_is_refused_and_not_quoted() {
        assert_eq!(check_param(CONNECTION_STRING, &Secret::new("mongodb://u:${env:P}@h/d")), Ok(()));
        for text in ["mongodb://u:hunter2@h", "mongodb://u:hunter2/@h", "mongodb://h/?authMechanism=GSSAPI", "hunter2"]
        {
            assert!(!check_param(CONNECTION_STRING, &Secret::new(text)).unwrap_err().contains("hunter2"), "{text}");
        }
    }
}
