//! The sample log: how each command is encoded, which version it needs, and what applying it does.
use std::{collections::BTreeSet, fs};

use ancho_control::state::{ClusterState, Command, Request};
use ancho_core::{ids::RequestId, release::ClusterVersion};
use anyhow::{Context, ensure};
use serde_json::{Value, json};
use uuid::Uuid;

use super::{NEWEST, check_file, golden};

fn versions() -> impl Iterator<Item = ClusterVersion> {
    (1..=NEWEST.0).map(ClusterVersion)
}

fn samples(version: ClusterVersion) -> anyhow::Result<Vec<(Value, Command)>> {
    let path = golden(version, "commands.jsonl");
    let text = fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
    let sample = |line: &str| -> serde_json::Result<(Value, Command)> {
        Ok((serde_json::from_str(line)?, serde_json::from_str(line)?))
    };
    text.lines().map(|line| sample(line).with_context(|| format!("version {version}: {line}"))).collect()
}

fn name(sample: &Value) -> &str {
    sample.as_str().or_else(|| sample.as_object()?.keys().next().map(String::as_str)).unwrap_or_default()
}

#[test]
fn every_command_has_a_sample_that_keeps_its_encoding_and_version() -> anyhow::Result<()> {
    let mut sampled = BTreeSet::new();
    for version in versions() {
        for (sample, command) in samples(version)? {
            let encoded = serde_json::to_value(&command)?;
            ensure!(encoded == sample, "version {version} has\n{sample}\nwhich is now written as\n{encoded}");
            // A sample may also show a rule of `apply` that is new for an older command.
            let (since, allowed) = (command.since(), version.max(ClusterVersion::V4));
            ensure!(since <= allowed, "a sample of version {version} needs version {since}: {sample}");
            let is_new = version > ClusterVersion::V4 && !sampled.contains(name(&sample));
            ensure!(!is_new || since == version, "a command of version {version} needs only version {since}: {sample}");
            sampled.insert(name(&sample).to_owned());
        }
    }
    // The error for an unknown variant lists the known ones.
    let error = serde_json::from_value::<Command>(json!({ "?": {} })).err().context("no error")?.to_string();
    let (_, listed) = error.split_once("expected one of").with_context(|| error.clone())?;
    let variants: BTreeSet<String> = listed.split('`').skip(1).step_by(2).map(str::to_owned).collect();
    let missing: Vec<_> = variants.symmetric_difference(&sampled).collect();
    ensure!(missing.is_empty(), "add a sample of {missing:?} to {}", golden(NEWEST, "commands.jsonl").display());
    Ok(())
}

#[test]
fn the_sample_log_gives_the_same_outcomes_and_state() -> anyhow::Result<()> {
    let mut state = ClusterState::default();
    for version in versions() {
        let mut outcomes = Vec::new();
        for (sample, command) in samples(version)? {
            let number = state.revision + 1;
            let request = Request { id: RequestId(Uuid::from_u128(number.into())), now_ms: 1000 * number, command };
            // The wording of a refusal may change.
            let outcome = state.apply(request).outcome.map_err(|refusal| refusal.kind);
            outcomes.push(json!([name(&sample), outcome]));
        }
        ensure!(state.cluster_version() == version, "the samples of version {version} do not raise the cluster to it");
        let mut stored = serde_json::to_value(&state)?;
        ensure!(serde_json::from_value::<ClusterState>(stored.clone())? == state, "the state is not read back");
        stored["answered"] = outcomes.into();
        check_file(&golden(version, "state.json"), &format!("{stored:#}\n"))?;
    }
    Ok(())
}
