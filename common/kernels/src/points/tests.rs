//! Compares searches with nested loops, and bounds their work.
use super::*;

fn index(groups: Vec<u32>, columns: Vec<Vec<i64>>, kd_order: bool) -> Points {
    let mut builder = Builder::new(groups, columns, Options { kd_order, removable: true, is_followed: true });
    while builder.step() {}
    builder.finish()
}

fn scattered(n: usize, salt: usize) -> i64 {
    let mixed = ((n * 8 + salt + 1) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    ((mixed ^ (mixed >> 29)).wrapping_mul(0xd6e8_feb8_6659_fd93) >> 56) as i64
}

#[test]
fn searches_agree_with_nested_loops() {
    for (dimensions, kd_order) in [(0, false), (1, false), (2, false), (3, false), (2, true), (4, true)] {
        let columns = (0..dimensions).map(|at| (0..3000).map(|row| scattered(row, at)).collect()).collect();
        let points = index((0..3000).map(|row| row % 3).collect(), columns, kd_order);
        let range = |row: usize, at: usize| [scattered(row, at + 4) - 40, scattered(row, at + 4) + 40];
        let (mut scan, groups) = (Scan::default(), (0..50).map(|row| row % 4).collect::<Vec<u32>>());
        // The second search finds only repeats.
        for _ in 0..2 {
            scan.add(&points, &groups, (0..50 * dimensions).map(|n| range(n / dimensions, n % dimensions)).collect());
        }
        let mut found = Vec::new();
        while scan.rows_done() < 50 {
            let pairs = scan.pairs(7, true);
            found.extend(pairs.probe.iter().zip(&pairs.build).map(|(row, built)| (*row as usize, *built as usize)));
        }
        let expected = (0..50).flat_map(|row| (0..3000).map(move |built| (row, built))).filter(|&(row, built)| {
            let is_within = |at| (range(row, at)[0]..=range(row, at)[1]).contains(&scattered(built, at));
            row % 4 == built % 3 && (0..dimensions).all(is_within)
        });
        assert_eq!(found, expected.collect::<Vec<_>>());
    }
}

/// A step of 4 pairs may visit 256 positions and boxes.
#[test]
fn neither_a_long_interval_nor_matched_rows_make_a_search_linear() {
    const ROWS: usize = 140_000;
    let starts: Vec<i64> = (0..ROWS as i64).map(|row| row * 7919 % ROWS as i64).collect();
    let ends = starts.iter().map(|start| if *start == 0 { i64::MAX } else { *start }).collect();
    let points = index(vec![0; ROWS], vec![starts, ends], false);
    assert!(points.columns[0].is_sorted());
    let overlapping = |low: i64| {
        let mut scan = Scan::default();
        scan.add(&points, &[0], vec![[i64::MIN, 139_000], [low, i64::MAX]]);
        scan
    };
    assert_eq!(overlapping(139_000).pairs(4, false).build.len(), 2);

    let matched: Vec<AtomicBool> = std::iter::repeat_with(AtomicBool::default).take(ROWS).collect();
    for limit in [ROWS, ROWS, 4] {
        let mut scan = overlapping(0);
        scan.unmatched_pairs(limit, &matched, true);
        assert_eq!(scan.rows_done(), 1);
    }
    assert_eq!(matched.iter().filter(|row| row.load(Relaxed)).count(), 139_001);
}
