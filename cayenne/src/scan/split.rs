//! Cutting files into streams of about equal work.
//!
//! Work is counted in rows, not bytes: ten million equal values fit in a few bytes and still have to
//! be decoded.

use std::ops::Range;

/// Fewer rows than this are not worth a stream of their own.
const MIN_ROWS: u64 = 65_536;

/// Some rows of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Piece {
    /// Index into the files.
    pub(crate) file: usize,
    pub(crate) rows: Range<u64>,
}

/// Exactly `streams` lists of pieces that together hold files of so many rows once. Surplus lists are empty.
pub(crate) fn split(files: &[u64], streams: usize) -> Vec<Vec<Piece>> {
    let mut result = vec![Vec::new(); streams];
    let total: u64 = files.iter().sum();
    if total == 0 {
        return result;
    }
    let per_stream = total.div_ceil(streams as u64).max(MIN_ROWS);
    let mut stream = 0;
    let mut room = per_stream;
    for (index, &rows) in files.iter().enumerate() {
        let mut row = 0;
        while row < rows {
            if room == 0 && stream + 1 < streams {
                stream += 1;
                room = per_stream;
            }
            let left = rows - row;
            // A rest too small for a stream of its own stays with the rows before it.
            let take = if stream + 1 == streams || left < room.saturating_add(MIN_ROWS / 2) { left } else { room };
            result[stream].push(Piece { file: index, rows: row..row + take });
            row += take;
            room = room.saturating_sub(take);
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_tiling(files: &[u64], streams: usize) {
        let split = split(files, streams);
        assert_eq!(split.len(), streams);
        for (index, rows) in files.iter().enumerate() {
            let mut next = 0;
            for piece in split.iter().flatten().filter(|piece| piece.file == index) {
                assert_eq!(piece.rows.start, next);
                assert!(piece.rows.end > next);
                next = piece.rows.end;
            }
            assert_eq!(next, *rows);
        }
    }

    #[test]
    fn pieces_tile_every_file() {
        let mut seed = 7u64;
        let mut random = move |below: u64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (seed >> 33) % below
        };
        for _ in 0..2_000 {
            let files: Vec<u64> = (0..random(12)).map(|_| random(3_000_000)).collect();
            check_tiling(&files, 1 + random(20) as usize);
        }
    }

    #[test]
    fn large_files_are_cut_and_small_ones_are_not() {
        let large = 1_000_000;
        let split_up = split(&[large], 4);
        assert!(split_up.iter().all(|pieces| pieces.len() == 1));
        let small = 10;
        let split_up = split(&[small, small], 4);
        assert_eq!(split_up[0].len(), 2);
        assert!(split_up[1..].iter().all(Vec::is_empty));
    }
}
