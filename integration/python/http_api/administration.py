"""The operations on the cluster, its datasets and its snapshots."""

from http_api.api import Api, equal, wait_until


def executors(api: Api) -> None:
    """Gives up the executor that is down, with its partitions."""
    equal(api.call("getHealth").body, b"ok")
    equal(api.call("getConsole").headers.get_content_type(), "text/html")
    equal(api.call("getConsoleFile", file="app.js").headers.get_content_type(), "text/javascript")
    equal(api.call("getReadiness", expect=503).json["ready"], False)
    api.call("getUsage")
    cluster = api.call("getCluster").json
    [down] = [{"executor": executor["id"]} for executor in cluster["executors"] if executor["state"] != "up"]
    equal(api.call("drainExecutor", down).json["draining"], True)
    equal(api.call("undrainExecutor", down).json["draining"], False)
    api.call("drainExecutor", {"executor": "unknown"}, expect=404)
    api.call("removeExecutor", down, expect=409)
    for lost in cluster["unserved"]:
        recovered = api.call("recoverPartition", {"partition": lost["partition"], "accept_loss": True})
        equal(recovered.json["table"], "lost")
    equal(api.call("removeExecutor", down).json, down)
    equal(api.call("rebalance", {"dry_run": True}).json["moves"], [])
    wait_until("readiness", lambda: api.call("getReadiness", expect=None, scope="node").status == 200)


def datasets(api: Api) -> None:
    api.call("refreshDataset", expect=201, name="items")
    api.call("refreshDataset", expect=404, name="unknown")
    equal(api.call("sendChanges", {"op": "c", "after": {"id": 1}}, name="sent").json["applied"], 1)
    api.call("cancelRefresh", name="items")
    refresh_sql = "SELECT * FROM items WHERE id = 1"
    api.call("setRefreshSql", {"refresh_sql": refresh_sql}, name="items")
    listed = {dataset["name"]: dataset for dataset in api.call("listDatasets").json}
    equal(listed["items"]["refresh_sql_override"], refresh_sql)


def snapshots(api: Api, files: str) -> None:
    api.call("runSql", f"CREATE TABLE kept (a INT) WITH (snapshots_location = 'file://{files}/snapshots/')")
    api.call("runSql", "INSERT INTO kept VALUES (1), (2)")
    snapshot = api.call("createSnapshot", name="kept").json["snapshot"]["snapshot_id"]
    chosen = {"snapshot_id": snapshot}
    equal(api.call("pinSnapshot", chosen, name="kept").json["pinned_snapshot_id"], snapshot)
    equal(api.call("setCurrentSnapshot", chosen, name="kept").json["current"], snapshot)
    equal(api.call("listSnapshots", name="kept").json["snapshots"][-1]["pinned"], True)
    equal(api.call("unpinSnapshot", name="kept").json["pinned_snapshot_id"], None)
    equal(api.call("verifySnapshot", name="kept").json["damaged"], [])
    equal(api.call("restoreSnapshot", chosen, name="kept").json["rows"], 2)


def schedulers(api: Api) -> None:
    """Leaves two of the three schedulers."""
    members = api.call("getCluster").json["schedulers"]
    equal(len(api.call("addScheduler", {"url": members[0]["url"]}).json["schedulers"]), 3)
    follower = [member for member in members[1:] if member["role"] == "follower"][-1]
    equal(len(api.call("removeScheduler", {"node_id": follower["node_id"]}).json["schedulers"]), 2)
