//! What a primary knows of a partition's journal at one location: which files the store has, and when a checkpoint is due. Pure.
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_core::snapshot::{StoredObject, pack::Addresses};
use cayenne::{LARGEST_TAIL_FILE, StagedManifest};
use uuid::Uuid;

/// After so many versions the next checkpoint is made: a restore replays about as many.
const CHECKPOINT_EVERY: u64 = 32;
/// For so long an upload is taken to be there although no commit may name it. Far less than the day after which the schedulers
/// remove such objects.
const TRUSTED_FOR: Duration = Duration::from_secs(3600);
/// Large files of so many bytes get a checkpoint at once.
const URGENT_BYTES: u64 = 8 << 20;
/// Fewer get one after this time, or with the next regular checkpoint.
const LONGEST_DELAY: Duration = Duration::from_secs(30);
/// A partition that has not changed for so long gets one for small files too.
const IDLE_AFTER: Duration = Duration::from_secs(5);
/// The checkpoints whose keys are remembered.
const LINEAGE: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Known {
    /// The newest that was made here.
    checkpoint: Option<Arc<Checkpoint>>,
    /// The newest that the schedulers are known to have. Its objects are there for good.
    recorded: Option<Arc<Contents>>,
    /// Files that writes have brought, and when. Replaying brings them back.
    written: HashMap<Uuid, Instant>,
    /// Files that were uploaded lately, and when.
    uploads: HashMap<Uuid, Instant>,
    /// Files that went into packs lately: their keys, and when. An older one is packed again, so that packs can expire.
    packed: HashMap<Uuid, (String, Instant)>,
    /// Grows when the packs are forgotten. An upload that began before adds nothing to them.
    era: u64,
    /// Of the table, at the last upload.
    params_version: u64,
    /// Hashes of the keys of the last checkpoints that were made here or continued.
    lineage: VecDeque<u64>,
    /// No regular checkpoint is begun before this version.
    next_version: u64,
    /// The version and generation of the last look, and since when they are so.
    seen: Option<((u64, u64), Instant)>,
    /// The last version and generation that needed no checkpoint.
    settled: Option<(u64, u64)>,
    /// Since when the large files differ from those of the recorded checkpoint.
    behind_since: Option<Instant>,
}

/// A checkpoint that was made here.
#[derive(Debug)]
pub(crate) struct Checkpoint {
    pub(crate) manifest: StoredObject,
    pub(crate) generation: u64,
    pub(crate) contents: Arc<Contents>,
    pub(super) begun: Instant,
}

/// What a checkpoint names.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    pub(super) key: String,
    pub(crate) version: u64,
    pub(super) rows: u64,
    /// Its data files, with their lengths.
    pub(super) files: BTreeMap<Uuid, u64>,
    /// The files and runs that are objects in the journal's folder.
    pub(super) objects: BTreeSet<Uuid>,
}

impl Checkpoint {
    fn order(&self) -> (u64, u64) {
        (self.contents.version, self.generation)
    }
}

impl Known {
    /// Begins an upload that continues the journal with this checkpoint, and returns its era.
    ///
    /// A purge deletes packs once it has renewed a journal. So they are forgotten unless the journal goes on as it is known
    /// here: another replica may have renewed it, and a table's options may have turned it off meanwhile.
    pub(super) fn begin(&mut self, params_version: u64, continued: Option<&str>) -> u64 {
        let is_known = continued.is_some_and(|key| self.remember(key));
        if std::mem::replace(&mut self.params_version, params_version) != params_version || !is_known {
            (self.checkpoint, self.era) = (None, self.era + 1);
            self.packed.clear();
        }
        self.era
    }

    /// Returns whether the key of a checkpoint was known before.
    fn remember(&mut self, key: &str) -> bool {
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(key);
        let is_known = self.lineage.contains(&hash);
        if !is_known {
            self.lineage.truncate(LINEAGE - 1);
            self.lineage.push_front(hash);
        }
        is_known
    }

    /// The key of a file in a pack.
    pub(super) fn address(&self, id: Uuid) -> Option<String> {
        self.packed.get(&id).filter(|(_, at)| at.elapsed() < TRUSTED_FOR).map(|(key, _)| key.clone())
    }

    /// Notes the files and the checkpoint that are in a new pack.
    pub(super) fn add_pack(&mut self, era: u64, files: Addresses, checkpoint: Option<&Arc<Checkpoint>>) {
        if era == self.era {
            self.packed.extend(files.into_iter().map(|(id, key)| (id, (key, Instant::now()))));
        }
        if let Some(made) = checkpoint {
            self.remember(&made.manifest.key);
            if era == self.era {
                self.add_checkpoint(made);
            }
        }
    }

    fn trusted(&self) -> Option<Arc<Checkpoint>> {
        self.checkpoint.clone().filter(|checkpoint| checkpoint.begun.elapsed() < TRUSTED_FOR)
    }

    pub(super) fn has_checkpoint(&self) -> bool {
        self.checkpoint.is_some()
    }

    /// The checkpoint, if replaying from it brings all files whose rows the write deletes.
    pub(super) fn suiting(&self, write: &StagedManifest) -> Option<Arc<Checkpoint>> {
        let checkpoint = self.trusted()?;
        let own = |id: &Uuid| write.files.iter().any(|file| file.id == *id);
        let comes = |id: &Uuid| checkpoint.contents.files.contains_key(id) || self.written.contains_key(id) || own(id);
        write.deletes.iter().all(|vector| comes(&vector.file)).then_some(checkpoint)
    }

    /// The checkpoint, if it is of this version and generation.
    pub(super) fn checkpoint_of(&self, state: (u64, u64)) -> Option<Arc<Checkpoint>> {
        self.trusted().filter(|checkpoint| checkpoint.order() == state)
    }

    /// Whether the caller is to make the regular checkpoint. Only one of concurrent writes is.
    pub(super) fn claim_checkpoint(&mut self, version: u64) -> bool {
        let is_due = version >= self.next_version;
        if is_due {
            self.next_version = version + CHECKPOINT_EVERY;
        }
        is_due
    }

    /// Notes which checkpoint the schedulers have. Returns whether its contents are known.
    pub(super) fn recognize(&mut self, key: &str) -> bool {
        if let Some(own) = self.checkpoint.as_ref().filter(|own| own.contents.key == key) {
            self.recorded = Some(Arc::clone(&own.contents));
        }
        self.recorded.as_ref().is_some_and(|recorded| recorded.key == key)
    }

    pub(super) fn set_recorded(&mut self, contents: Option<Contents>) {
        (self.recorded, self.settled) = (contents.map(Arc::new), None);
    }

    /// Whether a file or run is an object in the journal's folder.
    pub(super) fn has_object(&self, id: Uuid) -> bool {
        self.recorded.as_ref().is_some_and(|recorded| recorded.objects.contains(&id))
            || self.uploads.get(&id).is_some_and(|at| at.elapsed() < TRUSTED_FOR)
    }

    /// Whether a restore from the recorded checkpoint brings a file.
    pub(super) fn is_restored(&self, id: Uuid) -> bool {
        self.written.contains_key(&id) || self.recorded.as_ref().is_some_and(|known| known.files.contains_key(&id))
    }

    pub(super) fn add_objects(&mut self, ids: impl IntoIterator<Item = Uuid>) {
        self.uploads.extend(ids.into_iter().map(|id| (id, Instant::now())));
    }

    pub(super) fn add_written(&mut self, ids: impl IntoIterator<Item = Uuid>) {
        self.written.extend(ids.into_iter().map(|id| (id, Instant::now())));
    }

    pub(super) fn add_checkpoint(&mut self, made: &Arc<Checkpoint>) {
        if self.checkpoint.as_ref().is_some_and(|newest| newest.order() > made.order()) {
            return;
        }
        // What is older than the former checkpoint and not in this one was rewritten, or never committed.
        let since = self.checkpoint.replace(Arc::clone(made)).map(|former| former.begun);
        let Contents { version, files, objects, .. } = &*made.contents;
        let stays = |id: &Uuid, at: Instant| {
            at.elapsed() < TRUSTED_FOR && (files.contains_key(id) || objects.contains(id) || Some(at) > since)
        };
        self.written.retain(|id, at| stays(id, *at));
        self.uploads.retain(|id, at| stays(id, *at));
        self.packed.retain(|id, (_, at)| stays(id, *at));
        (self.next_version, self.behind_since) = (version + CHECKPOINT_EVERY, None);
    }

    /// Whether a partition with this version and generation needs a checkpoint that no write has brought.
    pub(super) fn is_due(
        &mut self,
        state: (u64, u64),
        files: impl FnOnce() -> BTreeMap<Uuid, u64>,
        now: Instant,
    ) -> bool {
        if self.settled == Some(state) {
            return false;
        }
        let unchanged_since = self.seen.filter(|(seen, _)| *seen == state).map_or(now, |(_, since)| since);
        self.seen = Some((state, unchanged_since));
        let (files, recorded) = (files(), self.recorded.clone().unwrap_or_default());
        let (added, removed) = (large_bytes(&files, &recorded.files), large_bytes(&recorded.files, &files));
        self.behind_since = (added + removed > 0).then(|| self.behind_since.unwrap_or(now));
        if self.behind_since.is_none() && files.keys().all(|id| self.is_restored(*id)) {
            self.settled = Some(state);
            return false;
        }
        added >= URGENT_BYTES
            || (added > 0 && state.0 >= recorded.version + CHECKPOINT_EVERY)
            || now.duration_since(unchanged_since) >= IDLE_AFTER
            || self.behind_since.is_some_and(|since| now.duration_since(since) >= LONGEST_DELAY)
    }
}

/// Of the large files that `others` lack.
fn large_bytes(files: &BTreeMap<Uuid, u64>, others: &BTreeMap<Uuid, u64>) -> u64 {
    let large = files.iter().filter(|(id, bytes)| **bytes > LARGEST_TAIL_FILE && !others.contains_key(*id));
    large.map(|(_, bytes)| *bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL: u64 = 1000;
    const LARGE: u64 = 2 << 20;

    fn files(sizes: &[(u128, u64)]) -> BTreeMap<Uuid, u64> {
        sizes.iter().map(|(id, bytes)| (Uuid::from_u128(*id), *bytes)).collect()
    }

    /// The second at which a checkpoint becomes due, with a write every so many seconds. File 3 is from a write.
    fn due_at(current: &[(u128, u64)], write_every: u64) -> Option<u64> {
        let (mut known, start) = (Known::default(), Instant::now());
        known.set_recorded(Some(Contents { files: files(&[(1, SMALL), (2, LARGE)]), ..Contents::default() }));
        known.add_written([Uuid::from_u128(3)]);
        (0..60).find(|second| {
            known.is_due((second / write_every, 0), || files(current), start + Duration::from_secs(*second))
        })
    }

    #[test]
    fn packs_are_forgotten_whenever_a_purge_may_have_deleted_them() {
        let add = |known: &mut Known, era| known.add_pack(era, [(Uuid::nil(), "part".to_owned())].into(), None);
        for (params_version, continued, is_kept) in
            [(0, Some("own"), true), (0, None, false), (0, Some("foreign"), false), (1, Some("own"), false)]
        {
            let mut known = Known::default();
            let era = known.begin(0, Some("own"));
            add(&mut known, era);
            known.begin(params_version, continued);
            // Of an upload that was in progress.
            add(&mut known, era);
            assert_eq!(known.address(Uuid::nil()).is_some(), is_kept, "{params_version}, {continued:?}");
        }
    }

    #[test]
    fn large_files_get_a_checkpoint_soon_and_small_ones_only_when_idle() {
        let (busy, idle) = (2, 100);
        assert_eq!(due_at(&[(1, SMALL), (2, LARGE), (3, SMALL)], idle), None);
        assert_eq!(due_at(&[(2, LARGE), (4, SMALL)], busy), None);
        assert_eq!(due_at(&[(2, LARGE), (4, SMALL)], idle), Some(5));
        assert_eq!(due_at(&[(2, LARGE), (4, LARGE)], busy), Some(30));
        assert_eq!(due_at(&[(1, SMALL)], busy), Some(30));
        assert_eq!(due_at(&[(2, LARGE), (3, URGENT_BYTES)], busy), Some(0));
    }
}
