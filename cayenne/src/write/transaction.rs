//! Statements of a transaction: each is staged on top of the one before, and the transaction reads what it has staged.
//!
//! A transaction reads one version, its snapshot. All that it has done to a partition so far is **one** staged write: a
//! statement's write takes in the one before when it is finished. So it is published, rebased or discarded like any other
//! write, and [`Partition::pin_with`] shows the snapshot with that write in force.
//!
//! Rows of a transaction never replace what others wrote since its snapshot. In a table with a primary key, stored rows that new
//! ones take the place of are found when the statement is finished and deleted by position; then every key must be new. So
//! of two transactions that write one key the first to be committed wins, whatever the key's rule is otherwise.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use futures::StreamExt;
use roaring::RoaringTreemap;
use uuid::Uuid;

use super::staged_writer::duplicate;
use crate::error::{Error, Result};
use crate::format::deletion_vector::DeletionVector;
use crate::keyed::reader::{KeyReader, StoredKeys};
use crate::keyed::resolve::{KeyedWrite, collect, hide_repeats, resolve, shares};
use crate::keyed::rows::{CollectedKeys, KeyedRows, OrderedDeletes};
use crate::keys::known::KnownKeys;
use crate::keys::position::Position;
use crate::keys::store::KeyStore;
use crate::keys::times::time_at;
use crate::keys::write_keys::{KeyRule, KeyShare, Outcome, StoredRow, WriteKeys};
use crate::partition::Partition;
use crate::partition::keyed::{CommitGuard, Keyed};
use crate::partition::pin::PinnedVersion;
use crate::state::{Deletes, Staged, StagedKeys, VisibleFile};
use crate::stats::{KeyCounts, WriteSummary};

/// What was staged before has been discarded, or was lost with a restart.
pub(crate) const EARLIER_GONE: &str = "what the transaction has staged before is not there any more";

/// An upsert keeps up to so many keys in memory, so that publishing it reads no file.
const KEPT_KEYS: usize = 8192;

/// Where a statement of a transaction stands in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionPart {
    /// The version that the transaction reads.
    pub snapshot: u64,
    /// The finished write with all that the transaction has done to the partition before, if it has done anything.
    pub over: Option<Uuid>,
}

/// What a finished statement does.
#[derive(Debug, Clone, PartialEq)]
pub struct TransactionSummary {
    /// By itself: the rows that came in and the rows that it names to delete.
    pub own: WriteSummary,
    /// Together with what the transaction has done before.
    pub whole: WriteSummary,
}

impl Partition {
    /// A version as a transaction sees it that has staged a write on it. The files stay as long as the guard lives
    /// **and** the write is not discarded.
    ///
    /// # Errors
    /// As [`pin`](Self::pin); [`Error::UnknownWrite`] when the write is not staged, [`Error::WriteConflict`] when rows that it
    /// deletes are not part of the version.
    pub fn pin_with(&self, version: u64, staged: Uuid) -> Result<PinnedVersion> {
        let pin = self.pin(Some(version))?;
        let inner = &self.inner;
        let mut state = inner.state.lock();
        let Some(write) = state.staged().get(&staged).cloned() else {
            return Err(Error::UnknownWrite { place: Arc::clone(&inner.place), write_id: staged });
        };
        let view = state.with_staged(pin.view(), &write);
        let view = view.map_err(|detail| inner.conflict(staged, version, detail))?;
        state.pin_again(&view);
        drop(state);
        Ok(PinnedVersion::new(Arc::clone(inner), view))
    }

    /// Names the writes of a transaction's savepoints, before a statement absorbs `staged`. Discarding a later write
    /// then brings the newest of them back.
    pub fn keep_staged(&self, staged: Uuid, savepoints: &[Uuid]) {
        self.inner.state.lock().keep(staged, savepoints);
    }

    /// A statement's write together with what was staged before.
    pub(crate) fn after(&self, part: &TransactionPart, write_id: Uuid, write: Staged) -> Result<Staged> {
        let write = Staged { base_version: part.snapshot, ..write };
        let Some(over) = part.over else { return Ok(write) };
        let inner = &self.inner;
        let state = inner.state.lock();
        let earlier = state.staged().get(&over).ok_or_else(|| EARLIER_GONE.to_owned());
        let combined = earlier.and_then(|earlier| write.after(earlier));
        combined.map_err(|detail| inner.conflict(write_id, part.snapshot, detail))
    }

    /// Finds the rows that the keys of a statement take the place of, stored ones and those of the transaction, and
    /// deletes them by position. The last `own_files` of `staged` are the statement's.
    pub(crate) async fn settle_keys_within(
        &self,
        keyed: &Keyed,
        rows: KeyedRows,
        part: &TransactionPart,
        write_id: Uuid,
        staged: &mut Staged,
        own_files: usize,
    ) -> Result<CommitGuard> {
        let guard = keyed.begin_commit().await;
        let pin = self.pin(None)?;
        let KeyedRows { rule, collected, deletes, .. } = rows;
        let conflict = |detail: String| Err(self.inner.conflict(write_id, part.snapshot, detail));
        if deletes.keys.len() > 0 && (part.over.is_some() || rule == KeyRule::Unique) {
            let detail = "only the first upsert of a transaction can delete rows by key".to_owned();
            return Err(Error::InvalidDelete { place: Arc::clone(&self.inner.place), detail });
        }
        self.follow_deletes(write_id, staged)?;
        let late = pin.version() > part.snapshot;
        let adds = collected.as_ref().is_none_or(|collected| collected.keys.len() > 0);
        let none = || OrderedDeletes { keys: KeyStore::new(keyed.encoder.encoding()), after: Vec::new() };
        let known = match part.over {
            Some(over) if collected.is_some() => self.known_keys(keyed, over, &pin).await?,
            _ => None,
        };
        // The files before this one are settled. Without known keys, all are settled again.
        let first = if known.is_some() { staged.files.len() - own_files } else { 0 };
        let unsettled = |staged: &Staged| staged.visible_files(0, &pin.view().schema).split_off(first);
        let (hidden, keys) = match collected {
            Some(CollectedKeys { hidden, keys }) if part.over.is_none() || known.is_some() => {
                (hidden, Some(Arc::new(keys)))
            }
            _ => {
                let files = unsettled(staged);
                let hidden = hide_repeats(keyed, &pin, rule, &files, &deletes).await?;
                (hidden.map_err(|repeated| duplicate(&self.inner, repeated.key, true))?, None)
            }
        };
        let hidden: BTreeMap<Uuid, RoaringTreemap> =
            hidden.into_iter().map(|(file, rows)| (staged.files[first + file as usize].id, rows)).collect();
        staged.hide(&vectors(hidden));
        if let (Some(known), Some(keys)) = (&known, &keys) {
            hide_repeats_of_earlier(keyed, &pin, known, keys, staged, first).await?;
        }
        let deleted_keys = OrderedDeletes::before_all(deletes.keys);
        // What is found from here on is of the newest version, and stands for the snapshot only if the keys are as they were.
        if late && adds && rule != KeyRule::Unique {
            let before = self.pin(Some(part.snapshot))?;
            if keys_changed(keyed, &before, &pin, &unsettled(staged), &deleted_keys).await? {
                return conflict("a key that it writes has been written since the transaction began".to_owned());
            }
        }
        let mut write = KeyedWrite {
            rule,
            overwrites: false,
            files: staged.files[first..].to_vec(),
            deletes: staged.deletes.clone(),
            deleted_keys,
            keys,
        };
        let effects = resolve(keyed, &pin, &mut write, &guard).await?;
        if let Some(key) = effects.refused {
            // Running it again helps only if the snapshot had other rows for its keys.
            let is_race = late
                && match self.pin(Some(part.snapshot)) {
                    Ok(before) => keys_changed(keyed, &before, &pin, &unsettled(staged), &none()).await?,
                    Err(_) => true,
                };
            return Err(if is_race {
                self.inner.key_taken(write_id, part.snapshot, &key)
            } else {
                duplicate(&self.inner, key, false)
            });
        }
        staged.hide(&effects.deletes());
        let known = write.keys.as_deref().filter(|_| part.over.is_some()).and_then(|keys| {
            let empty = || KnownKeys::new(CollectedKeys::new(keyed, KeyRule::LastArrival).keys);
            known.unwrap_or_else(empty).with(keys, pin.version())
        });
        let keys = write.keys.filter(|_| first == 0).and_then(|keys| match rule {
            KeyRule::Unique => Some(keys),
            KeyRule::LastArrival if keys.len() <= KEPT_KEYS => Some(Arc::new(as_inserts(keyed, &keys))),
            _ => None,
        });
        let deleted = KeyStore::new(keyed.encoder.encoding());
        staged.by_key = Some(StagedKeys { rule: KeyRule::Unique, deleted, keys, known });
        let data = &staged.summary.data;
        staged.summary.keys =
            Some(KeyCounts { inserted: data.rows, superseded: data.deleted_rows, ..KeyCounts::default() });
        Ok(guard)
    }

    /// The known keys of a staged write, unless one of them may have got another row by the pinned version.
    async fn known_keys(&self, keyed: &Keyed, write_id: Uuid, now: &PinnedVersion) -> Result<Option<KnownKeys>> {
        let known =
            self.inner.state.lock().staged().get(&write_id).and_then(|write| write.by_key.as_ref()?.known.clone());
        let Some(known) = known else { return Ok(None) };
        if known.version == now.version() {
            return Ok(Some(known));
        }
        let Ok(before) = self.pin(Some(known.version)) else { return Ok(None) };
        let added = only_in(now, &before);
        // After a load or a compaction it is cheaper to settle all keys again, and other commits wait for this.
        if added.iter().map(|(_, rows)| rows.len()).sum::<u64>() > known.count() {
            return Ok(None);
        }
        for (file, rows) in added {
            let mut batches = KeyReader::new(now, keyed).read_rows(&file, rows)?;
            while let Some(batch) = batches.next().await {
                let StoredKeys { keys, .. } = batch?;
                if (0..keys.len()).any(|index| known.contains(keys.get(index))) {
                    return Ok(None);
                }
            }
        }
        Ok(Some(known))
    }
}

/// Applies the rule of a statement to the earlier rows of its keys in the transaction. Its own files begin at `first`.
async fn hide_repeats_of_earlier(
    keyed: &Keyed,
    pin: &PinnedVersion,
    known: &KnownKeys,
    keys: &WriteKeys,
    staged: &mut Staged,
    first: usize,
) -> Result<()> {
    let wanted: Vec<_> = keys.keys().iter().filter(|key| known.contains(*key)).collect();
    if wanted.is_empty() {
        return Ok(());
    }
    let reader = KeyReader::new(pin, keyed);
    let (conditions, files) = (reader.conditions(&wanted)?, staged.visible_files(0, &pin.view().schema));
    let mut hidden = BTreeMap::<Uuid, RoaringTreemap>::new();
    for entry in &files[..first] {
        let mut batches = reader.read(entry, conditions.clone())?;
        while let Some(batch) = batches.next().await {
            let StoredKeys { keys: found, times, rows } = batch?;
            for (index, row) in rows.into_iter().enumerate() {
                let Some(number) = keys.number(found.get(index)) else { continue };
                let time = times.as_ref().and_then(|times| time_at(times, index));
                let earlier = StoredRow { position: Position::NOWHERE, time };
                let (file, row) = match (keys.outcome(number, Some(earlier)), keys.row(number)) {
                    (Outcome::Refused, _) => {
                        return Err(duplicate(pin.inner(), keyed.encoder.describe(found.get(index)), true));
                    }
                    (Outcome::Superseded, Some(own)) => (&files[first + own.file as usize], own.row),
                    _ => (entry, row),
                };
                hidden.entry(file.file.id).or_default().insert(u64::from(row));
            }
        }
    }
    staged.hide(&vectors(hidden));
    Ok(())
}

/// The keys that have a row, once the rows that they replace are deleted by position.
fn as_inserts(keyed: &Keyed, keys: &WriteKeys) -> WriteKeys {
    let mut inserts = CollectedKeys::new(keyed, KeyRule::Unique).keys;
    for number in 0..keys.len() {
        if let Some(row) = keys.row(number) {
            inserts.arrive(keys.keys().get(number), row, keys.time(number));
        }
    }
    inserts.note();
    inserts
}

/// Whether a key of these files is one of a row that came or went between two versions. Rows that only moved do not count, as far as
/// they can be followed.
async fn keys_changed(
    keyed: &Keyed,
    before: &PinnedVersion,
    now: &PinnedVersion,
    files: &[VisibleFile],
    deleted: &OrderedDeletes,
) -> Result<bool> {
    let rows = files.iter().map(|entry| entry.file.summary.rows).sum();
    if shares(keyed, rows).count() > 1 {
        // More keys than fit in memory: it may well be one of them.
        return Ok(true);
    }
    let collected = collect(keyed, now, KeyRule::LastArrival, files, deleted, KeyShare::ALL).await?;
    let Ok(CollectedKeys { keys, .. }) = collected else { return Ok(true) };
    let (mut gone, mut came) = (BTreeMap::<Uuid, RoaringTreemap>::new(), BTreeMap::new());
    for (one, other, matched) in [(before, now, &mut gone), (now, before, &mut came)] {
        for (file, rows) in only_in(one, other) {
            let mut batches = KeyReader::new(one, keyed).read_rows(&file, rows)?;
            while let Some(batch) = batches.next().await {
                let StoredKeys { keys: found, rows, .. } = batch?;
                for (index, row) in rows.into_iter().enumerate() {
                    if keys.number(found.get(index)).is_some() {
                        matched.entry(file.file.id).or_default().insert(u64::from(row));
                    }
                }
            }
        }
    }
    let mut gone = vectors(gone);
    now.inner().state.lock().moved.follow(&mut gone);
    Ok(gone != vectors(came))
}

/// Rows that one version shows and another one does not.
fn only_in(one: &PinnedVersion, other: &PinnedVersion) -> Vec<(VisibleFile, RoaringTreemap)> {
    let others: HashMap<Uuid, &VisibleFile> = other.files().iter().map(|entry| (entry.file.id, entry)).collect();
    let hidden = |entry: &VisibleFile| entry.deleted.as_ref().map(|rows| rows.positions().clone()).unwrap_or_default();
    let rows = |entry: &VisibleFile| {
        let mut rows = match others.get(&entry.file.id) {
            Some(other) => hidden(other),
            None => RoaringTreemap::from_iter(0..entry.file.summary.rows),
        };
        rows -= hidden(entry);
        (entry.clone(), rows)
    };
    one.files().iter().map(rows).filter(|(_, rows)| !rows.is_empty()).collect()
}

fn vectors(rows: BTreeMap<Uuid, RoaringTreemap>) -> Deletes {
    rows.into_iter().map(|(file, rows)| (file, DeletionVector::new(rows))).collect()
}
