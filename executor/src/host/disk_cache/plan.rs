//! Which files leave the disk, for a journal or a cold tier, and which come back. Pure.
pub use cayenne::CachedFile;
use cayenne::{DiskCache, TierFile};

/// Blocks that found no room displace a file only if they are read this many times as often.
const ADVANTAGE: f64 = 2.0;

/// A file of a table with a journal or snapshots.
#[derive(Debug, Clone, Copy)]
pub struct Candidate {
    pub file: CachedFile,
    pub may_evict: bool,
    pub may_fill: bool,
}

/// Positions among the candidates, in the order in which to work. It never does both.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub evict: Vec<usize>,
    pub fill: Vec<usize>,
}

/// What a table with a cold tier may keep on this executor's disk.
#[derive(Debug, Clone, Copy)]
pub(in crate::host) struct Limits {
    pub(in crate::host) bytes: Option<u64>,
    pub(in crate::host) files: Option<u64>,
}

impl Limits {
    /// The share of the primaries among the partitions that are held. Followers keep what their primaries keep.
    pub(in crate::host) fn of_primaries(self, primaries: usize, held: usize) -> Self {
        let share = |limit: u64| (u128::from(limit) * primaries as u128).div_ceil(held.max(1) as u128) as u64;
        Self { bytes: self.bytes.map(share), files: self.files.map(share) }
    }
}

/// A file that may leave the disk.
struct Victim<T> {
    file: T,
    bytes: u64,
    /// How much it is worth keeping.
    worth: f64,
}

/// The least worth first, until `enough` says so. That is given the next one's worth, and the bytes and files freed so far.
fn choose<T>(mut victims: Vec<Victim<T>>, enough: impl Fn(f64, u64, u64) -> bool) -> Vec<T> {
    victims.sort_by(|a, b| a.worth.total_cmp(&b.worth));
    let (mut chosen, mut freed) = (Vec::new(), 0);
    for victim in victims {
        if enough(victim.worth, freed, chosen.len() as u64) {
            break;
        }
        freed += victim.bytes;
        chosen.push(victim.file);
    }
    chosen
}

/// The files that go to the cold tier, for each of these partitions. Once a limit is reached, the oldest go until a quarter of
/// it is free, so that they go in batches that can be merged.
pub(in crate::host) fn to_offload(partitions: &[Vec<TierFile>], limits: Limits) -> Vec<Vec<TierFile>> {
    let mut victims: Vec<Victim<(usize, TierFile)>> = Vec::new();
    for (at, files) in partitions.iter().enumerate() {
        for file in files.iter().filter(|file| !file.is_cold) {
            victims.push(Victim { file: (at, *file), bytes: file.bytes, worth: file.written_ms as f64 });
        }
    }
    let excess = |limit: Option<u64>, found: u64| match limit {
        Some(limit) if found >= limit => found - limit + limit.div_ceil(4),
        _ => 0,
    };
    let excess_bytes = excess(limits.bytes, victims.iter().map(|victim| victim.bytes).sum());
    let excess_files = excess(limits.files, victims.len() as u64);
    let mut chosen = vec![Vec::new(); partitions.len()];
    for (at, file) in choose(victims, |_, bytes, files| bytes >= excess_bytes && files >= excess_files) {
        chosen[at].push(file);
    }
    chosen
}

pub(super) fn used_bytes(files: &[Candidate]) -> u64 {
    files.iter().map(|candidate| candidate.file.local_bytes).sum()
}

/// The most that files may take which take `used` now: it leaves three times the reserve free. With less than twice
/// that, placement takes the disk for full.
pub(super) fn limit(configured: Option<u64>, used: u64, free: u64, reserve: u64) -> u64 {
    used.saturating_add(free).saturating_sub(reserve.saturating_mul(3)).min(configured.unwrap_or(u64::MAX))
}

pub fn plan(files: &[Candidate], limit: u64) -> Plan {
    let evict = to_evict(files, limit);
    let fill = if evict.is_empty() { to_fill(files, limit) } else { Vec::new() };
    Plan { evict, fill }
}

/// Those with the fewest bytes read per byte on disk, while the limit is exceeded or much hotter blocks wait for room.
fn to_evict(files: &[Candidate], limit: u64) -> Vec<usize> {
    let density = |file: &CachedFile| file.heat / (file.local_bytes + file.demand).max(1) as f64;
    let victims: Vec<Victim<usize>> = (0..files.len())
        .filter(|at| files[*at].may_evict && files[*at].file.local_bytes > 0)
        .map(|at| Victim { file: at, bytes: files[at].file.local_bytes, worth: density(&files[at].file) })
        .collect();
    let waiting: Vec<&CachedFile> =
        files.iter().map(|candidate| &candidate.file).filter(|file| file.demand > 0).collect();
    let used = used_bytes(files);
    choose(victims, |worth, freed, _| {
        let hotter = waiting.iter().filter(|file| density(file) > ADVANTAGE * worth);
        used - freed + hotter.map(|file| file.demand).sum::<u64>() <= limit
    })
}

/// The most read first, and then the newest, as far as they fit.
fn to_fill(files: &[Candidate], limit: u64) -> Vec<usize> {
    let mut remote: Vec<usize> =
        (0..files.len()).filter(|at| files[*at].may_fill && files[*at].file.is_remote).collect();
    let rank = |at: &usize| (files[*at].file.heat / files[*at].file.bytes as f64, files[*at].file.id);
    remote.sort_by(|a, b| rank(b).0.total_cmp(&rank(a).0).then(rank(b).1.cmp(&rank(a).1)));
    let mut room = DiskCache::fill_limit(limit).saturating_sub(used_bytes(files));
    remote.retain(|at| {
        let file = &files[*at].file;
        room.checked_sub(file.bytes.saturating_sub(file.local_bytes)).map(|left| room = left).is_some()
    });
    remote
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    /// Of 100 bytes.
    fn file(number: u128, local_bytes: u64, heat: f64, demand: u64) -> Candidate {
        let file = CachedFile {
            id: Uuid::from_u128(number),
            bytes: 100,
            is_remote: local_bytes < 100,
            local_bytes,
            heat,
            demand,
        };
        Candidate { file, may_evict: true, may_fill: true }
    }

    #[test]
    fn the_least_read_bytes_go_until_the_rest_fits() {
        let mut files = [file(0, 100, 500.0, 0), file(1, 100, 10.0, 0), file(2, 10, 30.0, 0), file(3, 100, 50.0, 0)];
        assert_eq!(plan(&files, 310), Plan::default());
        assert_eq!(plan(&files, 200).evict, [1, 3]);
        files[1].may_evict = false;
        assert_eq!(plan(&files, 200).evict, [3, 2]);
    }

    #[test]
    fn only_much_hotter_blocks_displace_a_file() {
        let with = |heat: f64| [file(0, 100, 100.0, 0), file(1, 100, 900.0, 0), file(2, 0, heat, 20)];
        assert_eq!(plan(&with(40.0), 200), Plan::default());
        assert_eq!(plan(&with(60.0), 200).evict, [0]);
        assert_eq!(plan(&with(60.0), 220), Plan::default());
    }

    #[test]
    fn filling_takes_hot_and_then_new_files_and_leaves_a_margin() {
        let files = [file(0, 0, 0.0, 0), file(1, 0, 0.0, 0), file(2, 40, 5.0, 0), file(3, 100, 0.0, 0)];
        assert_eq!(plan(&files, 1000).fill, [2, 1, 0]);
        assert_eq!(plan(&files, 400).fill, [2, 1]);
        assert_eq!(plan(&files, 200), Plan::default());
    }

    /// Of two partitions with files of 10 bytes, by the times at which they were written.
    fn offloaded(bytes: Option<u64>, files: Option<u64>) -> Vec<Vec<u64>> {
        let written = |ms: u64| TierFile { id: Uuid::now_v7(), bytes: 10, written_ms: ms, is_cold: ms == 0 };
        let partitions = [[0, 5, 1, 6].map(written).to_vec(), [2, 3, 4].map(written).to_vec()];
        let found = to_offload(&partitions, Limits { bytes, files });
        found.iter().map(|files| files.iter().map(|file| file.written_ms).collect()).collect()
    }

    #[test]
    fn the_oldest_files_of_all_partitions_go_cold_once_a_limit_is_reached() {
        assert!(offloaded(Some(61), Some(7)).iter().all(Vec::is_empty));
        assert_eq!(offloaded(Some(60), None), [vec![1], vec![2]]);
        assert_eq!(offloaded(Some(1000), Some(2)), [vec![1, 5], vec![2, 3, 4]]);
        assert_eq!(offloaded(Some(0), None), [vec![1, 5, 6], vec![2, 3, 4]]);
    }

    #[test]
    fn primaries_get_their_share_of_the_limits() {
        let share = Limits { bytes: Some(u64::MAX), files: Some(10) }.of_primaries(1, 3);
        assert_eq!((share.bytes, share.files), (Some(u64::MAX / 3), Some(4)));
    }

    #[test]
    fn the_limit_is_the_lesser_of_the_flag_and_the_disk() {
        assert_eq!(limit(None, 500, 400, 100), 600);
        assert_eq!(limit(Some(50), 500, 300, 100), 50);
        assert_eq!(limit(None, 50, 100, 100), 0);
    }
}
