//! Follows a Kafka topic by its URL. That makes one dataset, whose description is the URL without its login.
use std::collections::BTreeMap;

use ::url::form_urlencoded;
use ancho_control::{
    refresh,
    state::{ClusterState, Command, DropBehavior, TableName},
};
use ancho_core::{
    convert::type_name,
    error::{Error, Result},
    source::{Location, Secret, remote::kafka::PAUSED},
    spec::{ClusterSpec, DatasetSpec},
    text_types::TextType,
};
use ancho_frontend::caller::Caller;
use arrow::datatypes::Field;
use serde_json::{Value, json};

use super::{Follow, password::Password, url::DatabaseUrl};
use crate::{
    context::StatementContext,
    datasets::{self, apply::Applier},
};

const PROTOCOL: &str = "kafka_security_protocol";
const USER: &str = "kafka_sasl_username";
const PASSWORD: &str = "kafka_sasl_password";
const CLIENT_SECRET: &str = "kafka_sasl_oauthbearer_client_secret";
/// The parameters that a spec takes only as references.
const SECRETS: [&str; 3] = [PASSWORD, CLIENT_SECRET, "kafka_schema_registry_password"];
const MAX_NAME: usize = 63;

/// Connects to the topic and, unless only a check is asked for, applies its dataset.
pub(super) async fn follow(engine: &StatementContext, asked: &Follow, url: &DatabaseUrl<'_>) -> Result<Value> {
    if !asked.include.is_empty() || !asked.exclude.is_empty() {
        return Err(Error::invalid("--include and --exclude choose the tables of a database, and a topic has none"));
    }
    let state = engine.node().linearizable().await?;
    let mut params = params(asked, url);
    // A wrong password must not replace the one in use, so it has another name until it has worked.
    let mut passwords = Vec::new();
    for key in SECRETS {
        if let Some(value) = params.get_mut(key).filter(|value| !Secret::new(value.as_str()).is_reference()) {
            let password = Password::on_trial(value)?;
            *value = password.reference();
            passwords.push((key, password));
        }
    }
    let mut cluster = ClusterSpec::parse(&document(asked, url, &params)).map_err(|problems| {
        let lines = problems.iter().map(|problem| problem.to_string().replacen("datasets[0].", "", 1));
        Error::invalid(Vec::from_iter(lines).join("; "))
    })?;
    Box::pin(engine.check_spec(&cluster)).await?;
    let trial = cluster.datasets.pop().ok_or_else(|| Error::internal("the spec has no dataset"))?;
    let (name, table) = (trial.name.clone(), TableName::of_dataset(&trial.name));
    if !Box::pin(may_follow(&state, &trial, url)).await? {
        return Err(Error::already_exists(format!(
            "table {name} exists, and `ancho follow` did not make it of this topic; choose another name with --name"
        )));
    }
    drop(state);
    let columns = Box::pin(datasets::topics::inspect(engine, trial, asked.check)).await?;
    let mut applied = None;
    if !asked.check {
        for (key, password) in passwords {
            let user = params.get(USER).map_or("", String::as_str);
            let reference = password.keep(&format!("{key} {user} {name} {}", location(url)))?;
            params.insert(key.to_owned(), reference);
        }
        let mut reply = Box::pin(Applier::new(engine).apply(&document(asked, url, &params))).await?;
        // An apply counts only the rows that it has added.
        if let Some(table) = engine.node().linearizable().await?.table(&table) {
            reply["changes"][0]["rows"] = table.rows().into();
        }
        applied = Some(reply);
    }
    let columns = Vec::from_iter(columns.iter().map(declaration));
    Ok(json!({ "topic": url.database, "name": name, "columns": columns, "applied": applied }))
}

/// Whether the dataset's name is free, or that of a table which `ancho follow` made of the same topic.
async fn may_follow(state: &ClusterState, spec: &DatasetSpec, url: &DatabaseUrl<'_>) -> Result<bool> {
    let table = state.table(&TableName::of_dataset(&spec.name));
    let Some(former) = stored(state, &spec.name) else { return Ok(table.is_none()) };
    if former.description == spec.description {
        return Ok(true);
    }
    let followed = former.description.as_deref().and_then(|text| text.strip_prefix("kafka://")?.rsplit_once('/'));
    let has_same_name = followed.is_some_and(|(_, topic)| topic == url.database);
    match table {
        Some(table) if has_same_name => datasets::topics::is_same_topic(state, table, spec).await,
        _ => Ok(false),
    }
}

fn declaration(column: &Field) -> String {
    let own = TextType::of(column).map_or_else(|| type_name(column.data_type()), |own| own.name().to_owned());
    format!("{} {own}", column.name())
}

fn location(url: &DatabaseUrl<'_>) -> String {
    format!("kafka://{}/{}", url.hosts, url.database)
}

/// Unlike in a form, `+` stands for itself.
fn decoded(text: &str) -> String {
    let escaped = text.replace('+', "%2B").replace('&', "%26").replace('=', "%3D");
    form_urlencoded::parse(escaped.as_bytes()).next().map(|(text, _)| text.into_owned()).unwrap_or_default()
}

/// Credentials go only over TLS, unless a parameter says otherwise.
fn params(asked: &Follow, url: &DatabaseUrl<'_>) -> BTreeMap<String, String> {
    let mut params = BTreeMap::from([("kafka_bootstrap_servers".to_owned(), url.hosts.to_owned())]);
    let login = [(USER, url.user), (PASSWORD, url.password)].into_iter().filter(|(_, value)| !value.is_empty());
    let query = url.query.split('&').filter(|pair| !pair.is_empty());
    let query = query.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    params.extend(login.chain(query).map(|(key, value)| (decoded(key), decoded(value))));
    params.extend(asked.params.clone());
    let has = |prefix: &str| params.keys().any(|key| key.starts_with(prefix));
    let protocol = match (has("kafka_sasl_"), url.scheme == "kafka+ssl" || has("kafka_ssl_")) {
        (true, _) => "SASL_SSL",
        (false, true) => "SSL",
        (false, false) => "PLAINTEXT",
    };
    params.entry(PROTOCOL.to_owned()).or_insert_with(|| protocol.to_owned());
    params
}

/// A name that SQL takes without quotes, unless it is a keyword.
fn table_name(topic: &str) -> String {
    let prefix = topic.starts_with(|first: char| first.is_ascii_digit()).then_some('_');
    let letters = topic.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' });
    prefix.into_iter().chain(letters).take(MAX_NAME).collect()
}

fn document(asked: &Follow, url: &DatabaseUrl<'_>, params: &BTreeMap<String, String>) -> String {
    let table = asked.name.clone().unwrap_or_else(|| table_name(url.database));
    let name = asked.schema.as_ref().map_or_else(|| table.clone(), |schema| format!("{schema}.{table}"));
    let from = format!("kafka:{}", url.database);
    let mut dataset = json!({ "from": from, "name": name, "description": location(url), "params": params });
    if !asked.columns.is_empty() {
        dataset["columns"] = asked.columns.iter().map(|(name, sql)| json!({ "name": name, "type": sql })).collect();
    }
    json!({ "datasets": [dataset] }).to_string()
}

fn stored(state: &ClusterState, name: &str) -> Option<DatasetSpec> {
    DatasetSpec::from_definition(state.definition_of(name)?).ok()
}

/// The dataset of a topic with this name or URL. A catalog of the same name goes first.
pub(super) fn find(state: &ClusterState, name: &str) -> Result<Option<DatasetSpec>> {
    if !name.contains("://") {
        let own = TableName::of_dataset(name).dataset_name();
        return Ok(stored(state, &own).filter(|spec| spec.is_topic() && !state.source_catalogs().contains_key(name)));
    }
    let url = DatabaseUrl::parse(name)?;
    if !url.is_topic() {
        return Ok(None);
    }
    let (location, all) = (location(&url), refresh::datasets(state));
    let specs = all.iter().filter_map(|dataset| DatasetSpec::from_definition(dataset.definition).ok());
    let mut found = specs.filter(|spec| spec.is_topic() && spec.description.as_ref() == Some(&location));
    match (found.next(), found.next()) {
        (Some(only), None) => Ok(Some(only)),
        _ => Err(Error::not_found(format!("no single table follows {location}; give its name"))),
    }
}

/// Pauses the dataset, or drops it. One that has no table yet leaves nothing to keep.
pub(super) async fn unfollow(engine: &StatementContext, mut spec: DatasetSpec, drops: bool) -> Result<Value> {
    let name = TableName::of_dataset(&spec.name);
    let state = engine.node().state();
    let has_table = state.table(&name).is_some_and(|table| table.load.is_none());
    if drops || !has_table {
        state.views_dropped_with(std::slice::from_ref(&name), DropBehavior::Restrict)?;
        Box::pin(engine.define(Command::DropTable { name, if_exists: true }, &Caller::default())).await?;
    } else {
        if let Location::Remote(remote) = &mut spec.source.from {
            remote.params.insert(PAUSED.to_owned(), Secret::new("true"));
        }
        // Otherwise storing the new definition would replace the table.
        spec.acceleration.recreate = false;
        Box::pin(Applier::new(engine).dataset(&spec, false)).await?;
        datasets::note(engine.node(), &spec.name, None).await;
    }
    Ok(json!({ "name": spec.name, "tables": u8::from(has_table), "released": true }))
}
