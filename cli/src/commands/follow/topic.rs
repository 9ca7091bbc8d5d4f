//! `ancho follow kafka://…`: makes a dataset of a topic, and waits for the messages that it has.
use std::{
    collections::BTreeMap,
    io::{self, Write},
    path::{self, Path},
};

use ancho_core::error::Error;
use anyhow::Context;
use serde::Deserialize;
use serde_json::json;

use super::Args;
use crate::{
    apply::ApplyReply,
    connection::Connection,
    output::{counted, escaped},
    progress,
};

#[derive(Deserialize)]
struct Followed {
    topic: String,
    name: String,
    /// Only for a check, and only if the topic tells them.
    columns: Vec<String>,
    applied: Option<ApplyReply>,
}

/// The nodes open certificate files, and they run in another directory.
fn for_nodes(key: &str, value: &str) -> String {
    let is_file = key.ends_with("_location") && Path::new(value).is_file();
    path::absolute(value).ok().filter(|_| is_file).map_or_else(|| value.to_owned(), |path| path.display().to_string())
}

pub(super) async fn follow(
    connection: &mut Connection,
    args: &Args,
    url: &str,
    params: &BTreeMap<&str, &str>,
) -> anyhow::Result<()> {
    let columns: Option<Vec<(&str, &str)>> = args.column.iter().map(|pair| pair.split_once('=')).collect();
    let params: BTreeMap<&str, String> = params.iter().map(|(&key, &value)| (key, for_nodes(key, value))).collect();
    let body = json!({
        "database": url, "name": args.name, "schema": args.schema, "include": args.include, "exclude": args.exclude,
        "params": params, "check": args.check,
        "columns": columns.context("--column takes NAME=TYPE")?,
    });
    let names = Vec::from_iter(args.name.clone().or_else(|| url.rsplit('/').next().map(str::to_owned)));
    let watcher = connection.clone();
    let asked = connection.ask::<Followed>("ancho.follow", body.to_string());
    let Followed { topic, name, columns, applied } = progress::of_datasets(watcher, &names, asked).await?;
    let mut out = io::stdout().lock();
    let Some(applied) = applied else {
        writeln!(out, "{topic} can be followed as {name}")?;
        return Ok(columns.iter().try_for_each(|column| writeln!(out, "    {}", escaped(column)))?);
    };
    for warning in &applied.warnings {
        eprintln!("warning: {}", escaped(warning));
    }
    let failure: Option<Error> = applied.failures().next();
    if let Some(error) = failure {
        return Err(error.into());
    }
    let state = match applied.changes.first().filter(|change| change.action != "waiting") {
        Some(change) => counted(change.rows.unwrap_or(0), "row"),
        None => "the topic is empty, and its first messages will make the table".to_owned(),
    };
    Ok(writeln!(out, "following {topic} as {name}: {state}")?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_of_local_files_become_absolute() {
        assert!(for_nodes("kafka_ssl_ca_location", "Cargo.toml").starts_with('/'));
        assert_eq!(for_nodes("kafka_ssl_ca_location", "${env:CA}"), "${env:CA}");
        assert_eq!(for_nodes("kafka_sasl_username", "Cargo.toml"), "Cargo.toml");
    }
}
