//! The chart drains and removes an executor that is scaled away, and no other. It leaves their number to an autoscaler.
use std::fs;

use ancho_integration::{
    Client,
    client::{first_column, single_integer},
    run, turns, wait_until,
};
use anyhow::ensure;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::{
    control_plane::{CORE, ControlPlane, SETS},
    kubelet::Kubelet,
};
use crate::shipping::{
    containers::{fails_with, items},
    loopback::{PATIENCE, wait_for_rows, write_rows},
};

const UPGRADE: &str = "upgrade test helm/ancho --reuse-values --set";

/// The executors in the cluster's status, in the order of their pods.
async fn executors(client: &Client) -> anyhow::Result<Vec<Value>> {
    let mut executors = items(&client.status().await?["executors"]).to_vec();
    executors.sort_by_key(|executor| executor["url"].to_string());
    Ok(executors)
}

async fn wait_for_executors(client: &Client, condition: fn(&[Value]) -> bool) -> anyhow::Result<Vec<Value>> {
    let probe = || async move {
        let executors = executors(client).await?;
        ensure!(condition(&executors), "{executors:?}");
        Ok(Some(executors))
    };
    wait_until("the executors", PATIENCE, probe).await
}

fn are_up(executors: &[Value], count: usize) -> bool {
    executors.len() == count && executors.iter().all(|e| e["state"] == "up" && e["draining"] == false)
}

fn three_serve(executors: &[Value]) -> bool {
    are_up(executors, 3) && executors.iter().all(|executor| executor["partitions"] != 0)
}

/// Three executors with the table `t`, and with `single`, which has one replica and so needs each of them.
async fn cluster() -> anyhow::Result<(Kubelet, Client)> {
    let mut kubelet = Kubelet::install("executor.replicas=3").await?;
    for ordinal in 0..3 {
        kubelet.start(ordinal).await?;
    }
    let client = kubelet.deployment.admin_client()?;
    wait_for_executors(&client, |all| are_up(all, 3)).await?;
    write_rows(&client).await?;
    client.update("CREATE TABLE single (k BIGINT) WITH (replicas = 1) PARTITION BY (bucket(6, k))").await?;
    client.update("INSERT INTO single SELECT k FROM t").await?;
    Ok((kubelet, client))
}

async fn check_rows(client: &Client) -> anyhow::Result<()> {
    wait_for_rows(client).await?;
    ensure!(single_integer(&client.query("SELECT sum(k) FROM single").await?)? == 5050);
    Ok(())
}

/// The cluster still has three executors with partitions, and drains none.
async fn check_not_drained(client: &Client) -> anyhow::Result<()> {
    let all = executors(client).await?;
    ensure!(all.len() == 3 && all.iter().all(|e| e["draining"] == false && e["partitions"] != 0), "{all:?}");
    Ok(())
}

#[test]
fn a_pod_that_is_scaled_away_is_drained_and_removed_and_may_return() {
    run(async {
        let _turn = turns::shared().await?;
        let (mut kubelet, client) = cluster().await?;
        let first = wait_for_executors(&client, three_serve).await?;
        for keeps_volume in [true, false] {
            kubelet.plane.helm(&format!("{UPGRADE} executor.replicas=2")).await?;
            kubelet.stop(2).await?;
            let left = executors(&client).await?;
            ensure!(are_up(&left, 2), "{left:?}");
            check_rows(&client).await?;

            if !keeps_volume {
                fs::remove_dir_all(kubelet.deployment.volume("data-test-ancho-executor-2")?)?;
            }
            kubelet.plane.helm(&format!("{UPGRADE} executor.replicas=3")).await?;
            kubelet.start(2).await?;
            let again = wait_for_executors(&client, three_serve).await?;
            ensure!((again[2]["id"] == first[2]["id"]) == keeps_volume, "{again:?}");
            check_rows(&client).await?;
        }
        Ok(())
    });
}

#[test]
fn an_eviction_a_scale_to_zero_and_an_uninstall_drain_nothing() {
    run(async {
        let _turn = turns::shared().await?;
        let (mut kubelet, client) = cluster().await?;
        let set = format!("{SETS}/test-ancho-executor");
        for (method, path, expected) in [
            (Method::GET, format!("{set}/scale"), StatusCode::OK),
            (Method::PATCH, format!("{set}/scale"), StatusCode::FORBIDDEN),
            (Method::GET, set, StatusCode::FORBIDDEN),
            (Method::GET, format!("{SETS}/test-ancho-scheduler/scale"), StatusCode::FORBIDDEN),
            (Method::GET, format!("{CORE}/secrets/test-ancho-admin"), StatusCode::FORBIDDEN),
        ] {
            let (status, reply) = kubelet.plane.call(kubelet.token(2), method, &path, Value::Null).await?;
            ensure!(status == expected, "{path}: {reply}");
        }

        let budget = "/apis/policy/v1/namespaces/db/poddisruptionbudgets/test-ancho-executor";
        kubelet.plane.wait_for(budget, |budget| budget["status"]["disruptionsAllowed"] == 1).await?;
        ensure!(kubelet.plane.evict("test-ancho-executor-2").await?);
        ensure!(!kubelet.plane.evict("test-ancho-executor-1").await?, "two executors are evicted together");
        kubelet.stop(2).await?;
        check_not_drained(&client).await?;
        kubelet.start(2).await?;

        // The other two still run, and could take its partitions.
        kubelet.plane.scale(0).await?;
        kubelet.stop(2).await?;
        check_not_drained(&client).await?;
        for ordinal in 0..2 {
            kubelet.stop(ordinal).await?;
        }
        kubelet.plane.scale(3).await?;
        for ordinal in 0..3 {
            kubelet.start(ordinal).await?;
        }
        check_rows(&client).await?;

        kubelet.plane.helm("uninstall test").await?;
        kubelet.stop(2).await?;
        check_not_drained(&client).await
    });
}

#[test]
fn a_drain_is_undone_if_the_pod_is_wanted_again() {
    run(async {
        let _turn = turns::shared().await?;
        let (mut kubelet, client) = cluster().await?;
        // No drain can finish.
        client.update("CREATE TABLE everywhere (k BIGINT) WITH (replicas = 3)").await?;
        client.update("INSERT INTO everywhere VALUES (1)").await?;
        for is_killed in [false, true] {
            kubelet.plane.scale(2).await?;
            kubelet.begin_stop(2).await?;
            wait_for_executors(&client, |all| all.iter().any(|executor| executor["draining"] == true)).await?;
            if is_killed {
                kubelet.kill(2).await?;
                kubelet.plane.scale(3).await?;
            } else {
                kubelet.plane.scale(3).await?;
                kubelet.finish_stop(2).await?;
                let all = executors(&client).await?;
                ensure!(all.len() == 3 && all.iter().all(|executor| executor["draining"] == false), "{all:?}");
            }
            kubelet.start(2).await?;
            wait_for_executors(&client, three_serve).await?;
            check_rows(&client).await?;
        }
        Ok(())
    });
}

#[test]
fn scale_in_works_without_tls_without_a_password_and_with_an_api_key() {
    run(async {
        let _turn = turns::shared().await?;
        for values in ["security.mode=insecure", "security.mode=prefer", "executor.scaleIn.tokenSecret=key"] {
            let mut kubelet = Kubelet::install(&format!("executor.replicas=2,{values}")).await?;
            let has_key = values.contains("tokenSecret");
            let client =
                if has_key { kubelet.deployment.admin_client()? } else { kubelet.deployment.plaintext_client()? };
            if has_key {
                client.update("CREATE USER scaler ROLE admin").await?;
                let key = first_column(&client.query("CREATE API KEY scaler FOR scaler").await?)?.concat();
                let secret = json!({"metadata": {"name": "key"}, "stringData": {"token": key}});
                kubelet.plane.post(&format!("{CORE}/secrets"), secret).await?;
            }
            let set = kubelet.plane.get(&format!("{SETS}/test-ancho-executor")).await?;
            ensure!(!set.to_string().contains("test-ancho-admin"), "{set}");
            for ordinal in 0..2 {
                kubelet.start(ordinal).await?;
            }
            wait_for_executors(&client, |all| are_up(all, 2)).await?;
            kubelet.plane.scale(1).await?;
            kubelet.stop(1).await?;
            let left = executors(&client).await?;
            ensure!(are_up(&left, 1), "{values}: {left:?}");
        }
        Ok(())
    });
}

async fn check_replicas(plane: &ControlPlane, expected: u64) -> anyhow::Result<()> {
    let scale = plane.get(&format!("{SETS}/test-ancho-executor/scale")).await?;
    ensure!(scale["spec"]["replicas"] == expected, "{expected} replicas were expected: {scale}");
    Ok(())
}

#[test]
fn upgrades_keep_the_count_of_the_autoscaler() {
    run(async {
        let _turn = turns::shared().await?;
        let plane = ControlPlane::start().await?;
        // As `--reuse-values` from a chart that had neither.
        plane
            .helm("install test helm/ancho --set executor.replicas=4,executor.scaleIn=null,executor.autoscaling=null")
            .await?;
        let autoscale = format!("{UPGRADE} executor.autoscaling.enabled=true");
        fails_with(plane.helm(&format!("{autoscale},executor.autoscaling.minReplicas=1")).await, "at least")?;
        fails_with(plane.helm(&format!("{autoscale},executor.scaleIn.enabled=false")).await, "needs executor.scaleIn")?;
        plane.helm(&autoscale).await?;
        check_replicas(&plane, 4).await?;
        plane.scale(5).await?;
        for tag in ["second", "third"] {
            plane.helm(&format!("{UPGRADE} image.tag={tag}")).await?;
            check_replicas(&plane, 5).await?;
        }
        plane.scale(6).await?;
        plane.helm("rollback test").await?;
        check_replicas(&plane, 6).await?;

        // Without metrics, the autoscaler only keeps its bounds.
        plane
            .helm("install other helm/ancho --set executor.autoscaling.enabled=true,executor.autoscaling.minReplicas=2")
            .await?;
        plane.wait_for(&format!("{SETS}/other-ancho-executor"), |set| set["spec"]["replicas"] == 2).await?;
        Ok(())
    });
}
