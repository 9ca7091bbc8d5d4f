//! What the clean-up keeps of journals, and what it asks of the store.
use ancho_control::state::{
    NewTable,
    testing::{Cluster, new_table, write},
};
use ancho_core::{error::ErrorKind, ids::WriteId};
use uuid::Uuid;

use super::*;
use crate::collector::testing::{Faulty, Scripted, cluster_of, keys};

#[tokio::test]
async fn a_journal_has_no_gap_and_the_store_keeps_what_it_names() {
    let dir = tempfile::tempdir().unwrap();
    let location = SnapshotLocation::parse(&format!("file://{}", dir.path().display()), &BTreeMap::new()).unwrap();
    let mut cluster = Cluster::with_executors(&["a"]);
    cluster.ok(Command::InitCluster { cluster_id: "one".into() });
    cluster.ok(Command::SetSnapshotLocation { location: location.clone() });
    let params = BTreeMap::from([("durability".to_owned(), "local".to_owned())]);
    let table = cluster.create(NewTable { params, ..new_table("t", 1, &["a"]) });
    cluster.load_all();
    cluster.ok(write(table, WriteId::new(), vec![cluster.replicated(table, 0)]));
    let params = BTreeMap::from([("durability".to_owned(), "object_store".to_owned())]);
    cluster.ok(Command::SetParams { table, schema_version: 0, params, definition: None });

    let (store, folder) =
        (location.open().unwrap(), names::journal(&cluster.0.cluster_id, cluster.partition(table, 0).id));
    let mut manifests = Vec::new();
    for file in [(); 3].map(|()| uuid::Uuid::new_v4()) {
        let json = format!(r#"{{"files": [{{"id": "{file}", "bytes": 4, "sha256": ""}}]}}"#);
        manifests.push(StoredObject::of(names::checkpoint(&folder, file), json.as_bytes()));
        store.write(&names::checkpoint(&folder, file), json.into()).await.unwrap();
        store.write(&names::file(&folder, file), "rows".into()).await.unwrap();
    }
    cluster.refused(write(table, WriteId::new(), vec![cluster.replicated(table, 0)]));
    cluster.refused(cluster.journaled(table, &location, 0, &manifests[0]));
    // The last write was slow, and comes with a checkpoint that is superseded.
    for (version, manifest) in [1, 2, 1].into_iter().zip(&manifests) {
        cluster.ok(cluster.journaled(table, &location, version, manifest));
    }
    let journal = cluster.partition(table, 0).journal.clone().unwrap();
    assert_eq!((journal.checkpoint.version, journal.entries.len()), (2, 2));

    let clean_of = async |state: &ClusterState, seconds| {
        clean_in(&Scripted::holding(state, &[]), &store, Duration::from_secs(seconds)).await.unwrap()
    };
    assert_eq!(clean_of(&cluster.0, 0).await, 0, "the former checkpoint is there to fall back on");
    cluster.ok(cluster.journaled(table, &location, 4, &manifests[2]));
    let clean = async |seconds| clean_of(&cluster.0, seconds).await;
    assert_eq!((clean(3600).await, clean(0).await, clean(0).await), (0, 2, 0));
    assert!(store.look(&manifests[0].key).await.unwrap().is_none());

    let ids = [cluster.partition(table, 0).id].into();
    assert!(super::incomplete(&cluster.0, &ids).await.unwrap().is_empty());
    let needed = names::file(&folder, super::files_of(&store, &manifests[2]).await.unwrap()[0].id);
    store.remove(&needed).await.unwrap();
    let reasons = super::incomplete(&cluster.0, &ids).await.unwrap();
    assert!(reasons.len() == 1 && reasons.values().all(|reason| reason.starts_with(&needed)), "{reasons:?}");
}

/// Tables without a history, whose commits each replace the only data file.
struct Journals {
    faulty: Arc<Faulty>,
    store: SnapshotStore,
    location: SnapshotLocation,
    cluster: Cluster,
    swept: Swept,
}

impl Journals {
    /// With four commits to each table.
    async fn new(tables: &[&str]) -> Self {
        let ((faulty, store), mut cluster) = (Faulty::open(), cluster_of(&["a"]));
        let location = SnapshotLocation::parse("file:///unused", &BTreeMap::new()).unwrap();
        cluster.ok(Command::SetSnapshotLocation { location: location.clone() });
        let mut journals = Self { faulty, store, location, cluster, swept: Swept::new() };
        for (number, name) in tables.iter().enumerate() {
            let params = [("durability".into(), "object_store".into()), ("undo_retention".into(), "0".into())].into();
            journals.cluster.create(NewTable { params, ..new_table(name, 1, &["a"]) });
            for _ in 0..4 {
                journals.commit(number).await;
            }
        }
        journals
    }

    fn table(&self, number: usize) -> &Table {
        self.cluster.0.tables.values().nth(number).unwrap()
    }

    fn folder(&self, number: usize) -> String {
        names::journal("c", self.cluster.partition(self.table(number).id, 0).id)
    }

    /// The data file that is written on top of a version.
    fn file(&self, number: usize, version: u128) -> String {
        names::file(&self.folder(number), Uuid::from_u128(version + 1))
    }

    async fn commit(&mut self, number: usize) {
        let (table, folder) = (self.table(number).id, self.folder(number));
        let version = self.cluster.partition(table, 0).version;
        let file = Uuid::from_u128(u128::from(version) + 1);
        let json = format!(r#"{{"files": [{{"id": "{file}", "bytes": 4, "sha256": ""}}]}}"#);
        let manifest = StoredObject::of(names::checkpoint(&folder, file), json.as_bytes());
        self.store.write(&manifest.key, json.into()).await.unwrap();
        self.put(&names::file(&folder, file)).await;
        self.put(&names::file_metadata(&folder, file)).await;
        let command = self.cluster.journaled(table, &self.location, version, &manifest);
        self.cluster.ok(command);
    }

    async fn put(&self, key: &str) {
        self.store.write(key, "rows".into()).await.unwrap();
    }

    fn holding(&self, files: &[&String]) -> Scripted {
        Scripted::holding(&self.cluster.0, files)
    }

    async fn clean(&mut self, cluster: &Scripted) -> Result<usize> {
        let stores = Mutex::new(Stores(vec![(self.location.clone(), Ok(self.store.clone()))]));
        Round { cluster, store: &self.store, stores, grace: Duration::ZERO }.run(&mut self.swept).await
    }

    /// Returns how many objects were removed, and the folders that were listed below that of all journals.
    async fn listings(&mut self) -> (usize, Vec<String>) {
        self.faulty.restart(None);
        let cluster = self.holding(&[]);
        let removed = self.clean(&cluster).await.unwrap();
        let requests = self.faulty.restart(None);
        let listed = requests.iter().filter_map(|request| request.strip_prefix("LIST "));
        (removed, listed.filter(|folder| *folder != names::journals("c")).map(str::to_owned).collect())
    }

    /// Whether the first table has that data file, and its sidecar.
    async fn has(&self, version: u128) -> (bool, bool) {
        let (keys, file) = (keys(&self.store).await, self.file(0, version));
        (keys.contains(&file), keys.contains(&file.replace(".vortex", ".meta")))
    }
}

#[tokio::test]
async fn a_journal_is_listed_once_if_it_has_changed_or_is_due() {
    let mut journals = Journals::new(&["t", "u"]).await;
    let (t, u) = (journals.folder(0), journals.folder(1));
    let foreign = [format!("{}/other/object", names::journals("c")), format!("{t}/other/object")];
    for key in &foreign {
        journals.put(key).await;
    }
    assert_eq!(journals.listings().await, (12, vec![t.clone(), u.clone()]));
    assert_eq!(journals.listings().await, (0, vec![]));
    journals.commit(1).await;
    assert_eq!(journals.listings().await, (3, vec![u.clone()]));

    // The uploads of failed writes wait for the weekly sweep.
    for _ in 0..1500 {
        journals.put(&names::journal_write(&t, WriteId::new())).await;
    }
    assert_eq!(journals.listings().await, (0, vec![]));
    let (now_ms, week_ms) = (journals.store.now_ms("v1").await.unwrap(), 7 * 24 * 3_600_000);
    for (_, due_ms) in journals.swept.values_mut() {
        assert!(*due_ms > now_ms);
        *due_ms -= week_ms;
    }
    let (removed, mut listed) = journals.listings().await;
    listed.retain(|folder| *folder != u);
    let parts = ["", "/history", "/checkpoints", "/writes", "/files"].map(|part| format!("{t}{part}"));
    assert_eq!((removed, listed), (1500, parts.to_vec()));
    assert!(keys(&journals.store).await.is_superset(&foreign.into()));
}

#[tokio::test]
async fn a_held_file_stays_with_its_sidecar_until_it_is_released() {
    let mut journals = Journals::new(&["t"]).await;
    let holding = journals.holding(&[&journals.file(0, 0)]);
    let stale = Scripted { is_stale: true, ..journals.holding(&[]) };
    let silent = Scripted { usage: None, ..journals.holding(&[]) };
    let whole = keys(&journals.store).await;
    assert_eq!(journals.clean(&stale).await.unwrap_err().kind, ErrorKind::Conflict);
    assert_eq!(keys(&journals.store).await, whole);
    assert_eq!(journals.clean(&silent).await.unwrap_err().kind, ErrorKind::Unavailable);
    assert_eq!(keys(&journals.store).await.len(), whole.len() - 2, "only the manifests go");

    assert_eq!(journals.clean(&holding).await, Ok(2));
    assert_eq!([journals.has(0).await, journals.has(1).await], [(true, true), (false, false)]);
    assert_eq!(journals.listings().await.0, 2);
    assert_eq!([journals.has(0).await, journals.has(3).await], [(false, false), (true, true)]);
}

#[tokio::test]
async fn a_corrupt_or_unknown_journal_holds_up_no_other() {
    let mut journals = Journals::new(&["t", "u", "v"]).await;
    journals.put(&names::checkpoint(&journals.folder(0), Uuid::from_u128(4))).await;
    let mut cluster = journals.holding(&[]);
    cluster.usage.as_mut().unwrap().unknown.insert(journals.cluster.partition(journals.table(1).id, 0).id);
    assert_eq!(journals.clean(&cluster).await.unwrap_err().kind, ErrorKind::Corrupt);
    let left = keys(&journals.store).await;
    assert_eq!([0, 1, 2].map(|table| left.contains(&journals.file(table, 0))), [true, true, false]);
    assert_eq!(journals.swept.len(), 1);
}

#[tokio::test]
async fn a_sweep_may_fail_at_each_request() {
    for failing in 0.. {
        let mut journals = Journals::new(&["t"]).await;
        let (folder, held) = (journals.folder(0), journals.file(0, 0));
        let (segment, gone) = (format!("{folder}/history/{:020}_77.json", 1), names::journal("c", PartitionId(99)));
        for key in [segment.clone(), names::file(&gone, Uuid::nil()), names::file_metadata(&gone, Uuid::nil())] {
            journals.put(&key).await;
        }
        let mut needed = BTreeSet::from([held.clone(), held.replace(".vortex", ".meta")]);
        for id in [3, 4].map(Uuid::from_u128) {
            needed.extend([
                names::checkpoint(&folder, id),
                names::file(&folder, id),
                names::file_metadata(&folder, id),
            ]);
        }
        let cluster = journals.holding(&[&held]);
        journals.faulty.restart(Some(failing));
        let outcome = journals.clean(&cluster).await;
        let requests = journals.faulty.restart(None);
        assert_eq!(outcome.is_err(), failing < requests.len(), "{failing} of {requests:?}");

        let left = keys(&journals.store).await;
        assert!(left.is_superset(&needed), "{failing} of {requests:?}");
        assert!(left.iter().all(|key| left.contains(&key.replace(".meta", ".vortex"))), "a sidecar goes first");
        assert!(!left.contains(&segment) || journals.has(1).await == (true, true), "a segment goes first");
        journals.clean(&cluster).await.unwrap();
        assert_eq!(keys(&journals.store).await, needed, "{failing} of {requests:?}");
        if outcome.is_ok() {
            assert!(failing > 10 && outcome == Ok(7), "{outcome:?} by {requests:?}");
            break;
        }
    }
}
