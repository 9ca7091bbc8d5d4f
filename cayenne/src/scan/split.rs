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

/// Exactly `streams` lists of pieces that together hold files of so many rows once. At most the first `max_used` get pieces,
/// and surplus lists are empty.
pub(crate) fn split(files: &[u64], max_used: usize, streams: usize) -> Vec<Vec<Piece>> {
    let mut result = vec![Vec::new(); streams];
    let total: u64 = files.iter().sum();
    if total == 0 {
        return result;
    }
    let used = streams.min(max_used).max(1);
    let per_stream = total.div_ceil(used as u64).max(MIN_ROWS);
    let mut stream = 0;
    let mut room = per_stream;
    for (index, &rows) in files.iter().enumerate() {
        let mut row = 0;
        while row < rows {
            if room == 0 && stream + 1 < used {
                stream += 1;
                room = per_stream;
            }
            let left = rows - row;
            // A rest too small for a stream of its own stays with the rows before it.
            let take = if stream + 1 == used || left < room.saturating_add(MIN_ROWS / 2) { left } else { room };
            result[stream].push(Piece { file: index, rows: row..row + take });
            row += take;
            room = room.saturating_sub(take);
        }
    }
    result
}

/// As [`split`], by the `work` that each file has in each of its runs of `block_rows` rows. Only the first `used` lists get
/// pieces. Rows without work stay with their neighbours, so they add no piece.
pub(crate) fn split_by_work(
    files: &[u64],
    work: &[Vec<u64>],
    block_rows: u64,
    used: usize,
    streams: usize,
) -> Vec<Vec<Piece>> {
    let mut result: Vec<Vec<Piece>> = vec![Vec::new(); streams];
    let total: u64 = work.iter().flatten().sum();
    let stream_after = |done: u64| (done * used as u64 / total) as usize;
    let (mut stream, mut done) = (0, 0);
    for (file, (rows, blocks)) in files.iter().zip(work).enumerate() {
        if blocks.iter().any(|work| *work > 0) {
            stream = stream_after(done);
        }
        for (block, work) in (0_u64..).zip(blocks) {
            if *work > 0 {
                stream = stream_after(done);
                done += work;
            }
            let end = ((block + 1) * block_rows).min(*rows);
            match result[stream].last_mut() {
                Some(last) if last.file == file => last.rows.end = end,
                _ => result[stream].push(Piece { file, rows: block * block_rows..end }),
            }
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_tiling(files: &[u64], max_used: usize, streams: usize) {
        let split = split(files, max_used, streams);
        assert_eq!(split.len(), streams);
        assert!(split.iter().skip(max_used).all(Vec::is_empty));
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
            check_tiling(&files, 1 + random(30) as usize, 1 + random(20) as usize);
        }
    }

    #[test]
    fn large_files_are_cut_and_small_ones_are_not() {
        let large = 1_000_000;
        let split_up = split(&[large], 4, 4);
        assert!(split_up.iter().all(|pieces| pieces.len() == 1));
        let small = 10;
        let split_up = split(&[small, small], 4, 4);
        assert_eq!(split_up[0].len(), 2);
        assert!(split_up[1..].iter().all(Vec::is_empty));
    }

    #[test]
    fn work_is_spread_and_rows_without_it_add_no_piece() {
        let piece = |file: usize, rows: Range<u64>| Piece { file, rows };
        let work = [vec![0, 10, 10, 0], vec![0, 0], vec![], vec![0, 0, 10], vec![0]];
        let expected = [
            vec![piece(0, 0..20)],
            vec![piece(0, 20..35), piece(1, 0..20)],
            vec![piece(3, 0..30), piece(4, 0..1)],
            vec![],
        ];
        assert_eq!(split_by_work(&[35, 20, 0, 30, 1], &work, 10, 3, 4), expected);
        assert_eq!(split_by_work(&[15], &[vec![0, 0]], 10, 2, 2), [vec![piece(0, 0..15)], vec![]]);
    }

    #[test]
    fn a_narrow_range_of_each_file_takes_one_piece_of_one_stream() {
        let work = vec![vec![0, 0, 0, 0, 0, 0, 1, 0, 0, 0]; 16];
        let streams = split_by_work(&[100; 16], &work, 10, 64, 64);
        assert_eq!(streams.iter().filter(|pieces| pieces.len() == 1).count(), 16);
        assert_eq!(streams.iter().flatten().count(), 16);
    }
}
