//! Which local files go to the cold tier, and how large local files are. Pure.
use cayenne::TierFile;

/// A partition's share of the limit holds about this many files, so that the newest rows can stay when old ones go.
const FILES_PER_SHARE: u64 = 4;

const SMALLEST_FILE: u64 = 256 << 10;

/// What a table may keep on this executor's disk.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    pub(super) bytes: Option<u64>,
    pub(super) files: Option<u64>,
}

impl Limits {
    /// The share of the primaries among the partitions that are held. Followers keep what their primaries keep.
    pub(super) fn of_primaries(self, primaries: usize, held: usize) -> Self {
        let share = |limit: u64| (u128::from(limit) * primaries as u128).div_ceil(held.max(1) as u128) as u64;
        Self { bytes: self.bytes.map(share), files: self.files.map(share) }
    }
}

/// The files to upload, for each of these partitions. Once a limit is reached, the oldest go until a quarter of it is free,
/// so that they go in batches that can be merged.
pub(super) fn oldest(partitions: &[Vec<TierFile>], limits: Limits) -> Vec<Vec<TierFile>> {
    let mut local: Vec<(usize, TierFile)> = Vec::new();
    for (at, files) in partitions.iter().enumerate() {
        local.extend(files.iter().filter(|file| !file.is_cold).map(|file| (at, *file)));
    }
    local.sort_by_key(|(_, file)| file.written_ms);
    let (mut bytes, mut files) = (local.iter().map(|(_, file)| file.bytes).sum::<u64>(), local.len() as u64);
    let to_keep = |limit: Option<u64>, found: u64| match limit {
        Some(limit) if found >= limit => limit - limit.div_ceil(4),
        _ => found,
    };
    let (kept_bytes, kept_files) = (to_keep(limits.bytes, bytes), to_keep(limits.files, files));
    let mut chosen = vec![Vec::new(); partitions.len()];
    for (at, file) in local {
        if bytes <= kept_bytes && files <= kept_files {
            break;
        }
        (bytes, files) = (bytes - file.bytes, files - 1);
        chosen[at].push(file);
    }
    chosen
}

/// The size of local files, where `usual` holds without a limit. A limit of 0 keeps no file, whatever its size.
pub(super) fn file_bytes(usual: u64, limit: Option<u64>, partitions: usize) -> u64 {
    match limit {
        None | Some(0) => usual,
        Some(limit) => (limit / partitions.max(1) as u64 / FILES_PER_SHARE).max(SMALLEST_FILE).min(usual),
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    /// Files of 10 bytes, written at these times.
    fn files(times: &[u64]) -> Vec<TierFile> {
        let file = |ms: &u64| TierFile { id: Uuid::now_v7(), bytes: 10, written_ms: *ms, is_cold: *ms == 0 };
        times.iter().map(file).collect()
    }

    fn chosen(bytes: Option<u64>, most_files: Option<u64>) -> Vec<Vec<u64>> {
        let found = oldest(&[files(&[0, 5, 1, 6]), files(&[2, 3, 4])], Limits { bytes, files: most_files });
        found.iter().map(|files| files.iter().map(|file| file.written_ms).collect()).collect()
    }

    #[test]
    fn the_oldest_files_of_all_partitions_go_once_a_limit_is_reached() {
        assert!(chosen(Some(61), Some(7)).iter().all(Vec::is_empty));
        assert_eq!(chosen(Some(60), None), [vec![1], vec![2]]);
        assert_eq!(chosen(Some(1000), Some(2)), [vec![1, 5], vec![2, 3, 4]]);
        assert_eq!(chosen(Some(0), None), [vec![1, 5, 6], vec![2, 3, 4]]);
    }

    #[test]
    fn limits_are_shared_among_partitions() {
        let share = Limits { bytes: Some(u64::MAX), files: Some(10) }.of_primaries(1, 3);
        assert_eq!((share.bytes, share.files), (Some(u64::MAX / 3), Some(4)));
        let sizes =
            [None, Some(0), Some(1), Some(64 << 20), Some(1 << 40)].map(|limit| file_bytes(256 << 20, limit, 2));
        assert_eq!(sizes.map(|bytes| bytes >> 10), [256 << 10, 256 << 10, 256, 8 << 10, 256 << 10]);
    }
}
