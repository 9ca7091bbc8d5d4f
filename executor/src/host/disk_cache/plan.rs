//! Which files leave the disk, and which come back. Pure.
use cayenne::{CachedFile, DiskCache};

/// Blocks that found no room displace a file only if they are read this many times as often.
const ADVANTAGE: f64 = 2.0;

/// A file of a table with a journal or snapshots.
#[derive(Debug, Clone, Copy)]
pub(super) struct Candidate {
    pub(super) file: CachedFile,
    pub(super) may_evict: bool,
    pub(super) may_fill: bool,
}

/// Positions among the candidates, in the order in which to work. It never does both.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) evict: Vec<usize>,
    pub(super) fill: Vec<usize>,
}

pub(super) fn used_bytes(files: &[Candidate]) -> u64 {
    files.iter().map(|candidate| candidate.file.local_bytes).sum()
}

/// The most that files may take which take `used` now: it leaves three times the reserve free. With less than twice
/// that, placement takes the disk for full.
pub(super) fn limit(configured: Option<u64>, used: u64, free: u64, reserve: u64) -> u64 {
    used.saturating_add(free).saturating_sub(reserve.saturating_mul(3)).min(configured.unwrap_or(u64::MAX))
}

pub(super) fn plan(files: &[Candidate], limit: u64) -> Plan {
    let evict = to_evict(files, limit);
    let fill = if evict.is_empty() { to_fill(files, limit) } else { Vec::new() };
    Plan { evict, fill }
}

/// Those with the fewest bytes read per byte on disk, while the limit is exceeded or much hotter blocks wait for room.
fn to_evict(files: &[Candidate], limit: u64) -> Vec<usize> {
    let density = |file: &CachedFile| file.heat / (file.local_bytes + file.demand).max(1) as f64;
    let mut victims: Vec<usize> =
        (0..files.len()).filter(|at| files[*at].may_evict && files[*at].file.local_bytes > 0).collect();
    victims.sort_by(|a, b| density(&files[*a].file).total_cmp(&density(&files[*b].file)));
    let waiting: Vec<&CachedFile> =
        files.iter().map(|candidate| &candidate.file).filter(|file| file.demand > 0).collect();
    let mut used = used_bytes(files);
    let goes = |at: &usize| {
        let victim = &files[*at].file;
        let hotter = waiting.iter().filter(|file| density(file) > ADVANTAGE * density(victim));
        let is_short = used + hotter.map(|file| file.demand).sum::<u64>() > limit;
        used -= victim.local_bytes;
        is_short
    };
    victims.into_iter().take_while(goes).collect()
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

    #[test]
    fn the_limit_is_the_lesser_of_the_flag_and_the_disk() {
        assert_eq!(limit(None, 500, 400, 100), 600);
        assert_eq!(limit(Some(50), 500, 300, 100), 50);
        assert_eq!(limit(None, 50, 100, 100), 0);
    }
}
