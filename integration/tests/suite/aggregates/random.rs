//! Random changes against a model, read in transactions, by time travel and after a move.
use std::{collections::BTreeMap, time::Duration};

use ancho_integration::{
    Client, client::single_integer, cluster::in_process::ClusterBuilder, gate, run, turns, wait_until,
};
use anyhow::{Context, ensure};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{check, rows};

pub(crate) const KEYS: i64 = 400;
const CALLS: &str = "count(*), count(v), sum(v), min(v), max(v)";

/// The group and value of each key of table `t`.
#[derive(Debug, Clone)]
pub(crate) struct Model(BTreeMap<i64, (i64, Option<i64>)>);

fn query(table: &str) -> String {
    format!("SELECT g, {CALLS} FROM {table} GROUP BY g")
}

fn shown(value: Option<i64>) -> String {
    value.map_or_else(|| "NULL".to_owned(), |value| value.to_string())
}

impl Model {
    pub(crate) async fn create(client: &Client, replicas: usize) -> anyhow::Result<Self> {
        let create = format!(
            "CREATE TABLE t (k BIGINT PRIMARY KEY, g BIGINT, v BIGINT) \
             WITH (replicas = {replicas}, on_conflict = 'replace', maintained_aggregates = '{CALLS} GROUP BY g') \
             PARTITION BY (bucket(4, k))"
        );
        client.update(&create).await?;
        let fill = format!("INSERT INTO t SELECT value, value % 5, value * 7 % 31 FROM range({KEYS}) s(value)");
        client.update(&fill).await?;
        check(client, &query("t"), true).await?;
        Ok(Self((0..KEYS).map(|k| (k, (k % 5, Some(k * 7 % 31)))).collect()))
    }

    /// Applies a random statement to the model, and returns it. Running it twice changes nothing more.
    pub(crate) fn change(&mut self, random: &mut StdRng) -> String {
        let (key, group) = (random.random_range(0..KEYS + 50), random.random_range(0..7_i64));
        let value = random.random_bool(0.8).then(|| random.random_range(-20..50_i64));
        let (modulus, rest) = (random.random_range(20..90_i64), random.random_range(0..20_i64));
        match random.random_range(0..3) {
            0 => {
                self.0.extend([(key, (group, value)), (key + 1, (0, Some(1)))]);
                format!("INSERT INTO t (k, g, v) VALUES ({key}, {group}, {}), ({}, 0, 1)", shown(value), key + 1)
            }
            1 => {
                self.0.iter_mut().filter(|(k, _)| **k % modulus == rest).for_each(|(_, row)| *row = (group, value));
                format!("UPDATE t SET g = {group}, v = {} WHERE k % {modulus} = {rest}", shown(value))
            }
            _ => {
                self.0.retain(|k, _| k % modulus != rest);
                format!("DELETE FROM t WHERE k % {modulus} = {rest}")
            }
        }
    }

    /// The view's query over `table` gives the model's groups.
    pub(crate) async fn check(&self, client: &Client, table: &str) -> anyhow::Result<()> {
        self.compare(&rows(client, &query(table)).await?)?;
        self.compare(&rows(client, &format!("{} {}", super::PLANNED, query(table))).await?)
    }

    /// The same once the query has an answer; any answer must be right.
    pub(crate) async fn check_when_served(&self, client: &Client) -> anyhow::Result<()> {
        let answer = || async { rows(client, &query("t")).await.map(Some) };
        self.compare(&wait_until("an answer", Duration::from_secs(90), answer).await?)
    }

    fn compare(&self, found: &[Vec<String>]) -> anyhow::Result<()> {
        let mut groups: BTreeMap<i64, Vec<Option<i64>>> = BTreeMap::new();
        self.0.values().for_each(|(group, value)| groups.entry(*group).or_default().push(*value));
        let row = |(group, all): (i64, Vec<Option<i64>>)| {
            let values = || all.iter().flatten().copied();
            let counts = [group, all.len() as i64, values().count() as i64].map(Some);
            let others = [values().reduce(|a, b| a + b), values().min(), values().max()];
            counts.into_iter().chain(others).map(shown).collect::<Vec<String>>()
        };
        let expected: Vec<Vec<String>> = groups.into_iter().map(row).collect();
        ensure!(found == expected, "the groups are {found:?}, not {expected:?}");
        Ok(())
    }
}

#[test]
fn every_version_agrees_with_a_model() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let (client, mut random) = (cluster.client()?, StdRng::seed_from_u64(7));
        let mut model = Model::create(&client, 1).await?;
        for step in 0..gate::pick(12, 120) {
            let version = client.query("SELECT max(version) FROM system.versions WHERE table_name = 't'").await?;
            let (version, before, pinned) = (single_integer(&version)?, model.clone(), client.begin().await?);
            before.check(&pinned, "t").await?;
            if step % 3 == 2 {
                let (open, mut own) = (client.begin().await?, model.clone());
                for _ in 0..2 {
                    open.update(&own.change(&mut random)).await?;
                    own.check(&open, "t").await.context("own writes")?;
                }
                model.check(&client, "t").await.context("beside a transaction")?;
                if step % 2 == 0 {
                    open.commit().await?;
                    model = own;
                } else {
                    open.roll_back().await?;
                }
            } else {
                client.update(&model.change(&mut random)).await?;
            }
            if step % 5 == 4 {
                client.update("OPTIMIZE TABLE t").await?;
            }
            model.check(&client, "t").await.with_context(|| format!("step {step}"))?;
            before.check(&pinned, "t").await.context("a pinned snapshot")?;
            pinned.roll_back().await?;
            before.check(&client, &format!("t FOR VERSION AS OF {version}")).await.context("time travel")?;
            // Not at the end: a full run can outlast the version's retention.
            if step == 11 {
                check(&client, &query("t FOR VERSION AS OF 1"), true).await?;
            }
        }

        let drained = cluster.executors()[1].id().0.clone();
        client.action("ancho.drain", format!(r#"{{"executor":"{drained}"}}"#)).await?;
        let owned = format!("SELECT partitions FROM system.executors WHERE executor_id = '{drained}'");
        for _ in 0..4 {
            client.update(&model.change(&mut random)).await?;
            model.check(&client, "t").await.context("during a move")?;
        }
        wait_until("the executor is empty", Duration::from_secs(120), || async {
            Ok((single_integer(&client.query(&owned).await?)? == 0).then_some(()))
        })
        .await?;
        model.check(&client, "t").await.context("after a move")?;
        client.update("TRUNCATE t").await?;
        Model(BTreeMap::new()).check(&client, "t").await?;
        cluster.stop().await
    });
}
