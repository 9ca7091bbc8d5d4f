//! Each encoding and instruction set against plain loops over the values.

use super::*;
use crate::dispatch::at_each_level;
use crate::filter::bloom_place;
use crate::masks::pick_bits;

const ROWS: usize = 2500;

fn noise(row: usize) -> u64 {
    let mixed = (row as u64 + 1).wrapping_mul(0x2545_F491_4F6C_DD1D);
    (mixed ^ (mixed >> 29)).wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(32)
}

/// Random values, packed bit by bit.
fn packed(width: usize, bits: usize) -> (Integers, Vec<i64>) {
    let values: Vec<i64> = (0..3072).map(|row| (noise(row) & ones(bits)).cast_signed()).collect();
    let mut bytes = vec![0_u8; 3 * 128 * bits];
    for (values, bytes) in values.chunks(1024).zip(bytes.chunks_mut(128 * bits)) {
        for (row, lane) in (0..1024).map(|at| (at % (8 * width), at / (8 * width))) {
            let value = values[[0, 4, 2, 6, 1, 5, 3, 7][row / 8] * 16 + row % 8 * 128 + lane];
            for bit in 0..bits {
                let (line, at) = ((row * bits + bit) / (8 * width), (row * bits + bit) % (8 * width));
                bytes[128 * line + lane * width + at / 8] |= ((value >> bit) as u8 & 1) << (at % 8);
            }
        }
    }
    (Integers::packed(Arc::new(bytes), width, bits), values)
}

fn check(column: &Integers, value: &dyn Fn(usize) -> i64) {
    let values: Vec<i64> = (0..ROWS).map(value).collect();
    let (low, high) = (values[70].min(values[900]), values[70].max(values[900]));
    let bitmap: Vec<u64> = (0..40).map(noise).collect();
    let mut bloom = [0_u64; 64];
    for (word, bits) in values.iter().step_by(50).map(|value| bloom_place(*value, 64)) {
        bloom[word] |= bits;
    }
    let filters = [
        Filter::Range(low, high),
        Filter::Range(high, low),
        Filter::Range(i64::MIN, low),
        Filter::Range(i64::MIN, i64::MAX),
        Filter::Bitmap(low.min(i64::MAX - 4000), &bitmap),
        Filter::Bitmap(low.saturating_sub(1 << 32), &bitmap),
        Filter::Bloom(&bloom),
    ];
    let mut most: Vec<u16> = (0..2300).filter(|row| row % 70 != 9).collect();
    most.swap(1500, 1501);
    let expected: Vec<i64> = most.iter().map(|row| values[usize::from(*row) + 5]).collect();
    at_each_level(|| assert_eq!(column.values(&Selection::Listed(&most, 5)), expected));
    for (rows, one_in) in [(0..2048, 1), (37..ROWS, 3), (1001..ROWS, 200), (5..5, 1)] {
        let live: Vec<u16> =
            (0..rows.len() as u16).filter(|row| noise(usize::from(*row) + 9).is_multiple_of(one_in)).collect();
        let mut mask = vec![0_u64; rows.len() / 64 + 1];
        live.iter().for_each(|row| mask[usize::from(row / 64)] |= 1 << (row % 64));
        let of = |row: &u16| values[rows.start + usize::from(*row)];
        at_each_level(|| {
            let (range, all) = (Selection::Range(rows.clone()), &values[rows.clone()]);
            assert_eq!(column.values(&range), all);
            let reversed: Vec<u16> = live.iter().rev().copied().collect();
            let mut wide = Vec::new();
            column.append_i128(&Selection::Listed(&reversed, rows.start), &mut wide);
            assert!(wide.into_iter().eq(reversed.iter().map(|row| i128::from(of(row)))));
            let masked = Selection::Masked { range: rows.clone(), words: &mask, count: live.len() };
            assert!(column.values(&masked).into_iter().eq(live.iter().map(of)));
            for rows in [range, masked, Selection::Listed(&reversed, rows.start), Selection::Listed(&most, 5)] {
                let (all, mut bytes, mut shorts, mut ints) = (column.values(&rows), Vec::new(), Vec::new(), Vec::new());
                column.append_i8(&rows, &mut bytes);
                column.append_i16(&rows, &mut shorts);
                column.append_i32(&rows, &mut ints);
                let mut wide = Vec::new();
                column.append_i128(&rows, &mut wide);
                assert!(wide.into_iter().eq(all.iter().map(|value| i128::from(*value))));
                let narrow = bytes.into_iter().zip(shorts).zip(ints);
                assert!(narrow.eq(all.into_iter().map(|value| ((value as i8, value as i16), value as i32))));
            }
            assert_eq!(count_bits(&pick_bits(&mask, &reversed, 0)), live.len());
            for filter in filters {
                let mut words = mask.clone();
                column.keep(rows.clone(), filter, &mut words);
                assert!(positions(&words, 0).iter().eq(live.iter().filter(|row| filter.passes(of(row)))), "{filter:?}");
            }
            for (equal, negated) in [(false, false), (false, true), (true, false), (true, true)] {
                let mut words = mask.clone();
                column.keep_pairs(rows.clone(), Comparison { equal, negated }, column, 1, &mut words);
                let holds = |left: i64, right: i64| negated != if equal { left == right } else { left < right };
                let expected = live.iter().filter(|row| holds(of(row), values[1 + usize::from(**row)]));
                assert!(positions(&words, 0).iter().eq(expected));
            }
        });
    }
}

#[test]
fn packed_and_narrowed_values_of_every_width() {
    for width in [1, 2, 4, 8] {
        for bits in 1..=8 * width {
            let (column, values) = packed(width, bits);
            check(&column, &|row| values[row]);
            check(&column.plus(-77, 8, true), &|row| values[row].wrapping_sub(77));
            check(&Integers::narrowed(&values).0, &|row| values[row]);
        }
    }
}

#[test]
fn short_offsets_in_long_lanes_may_wrap() {
    let (column, values) = packed(8, 9);
    for base in [i64::MAX - 511, i64::MAX - 200, i64::MIN] {
        check(&column.plus(base, 8, true), &|row| values[row].wrapping_add(base));
    }
}

#[test]
fn nested_encodings() {
    let (codes, values) = packed(1, 7);
    check(&Integers::sequence(9, 0), &|_| 9);
    let shorts: Vec<u8> = (0..ROWS).flat_map(|row| (noise(row) as i16).to_le_bytes()).collect();
    check(&Integers::plain(Arc::new(shorts), 2, true), &|row| i64::from(noise(row) as i16));
    check(&Integers::sequence(i64::MAX, -3), &|row| i64::MAX - 3 * row as i64);
    check(&codes.plus(100, 1, true), &|row| i64::from((values[row] + 100) as i8));
    check(&codes.clone().zigzag(), &|row| if values[row] % 2 == 0 { values[row] / 2 } else { -(values[row] + 1) / 2 });
    check(&codes.clone().looked_up((0..128).map(|code| noise(code) as i64).collect()), &|row| {
        noise(values[row] as usize) as i64
    });
    check(&codes.clone().plus_per_group(vec![0, 500, 1000]), &|row| values[row] + row as i64 / 1024 * 500);
    check(&codes.clone().combined(-86_400, Integers::sequence(0, 1)), &|row| row as i64 - values[row] * 86_400);
    check(&codes.clone().floats([10.0, 0.001]), &|row| (values[row] as f64 * 10.0 * 0.001).to_bits() as i64);
    for one_in in [1, 4, 300] {
        let mut rows: Vec<i64> =
            (1..ROWS).filter(|row| noise(*row).is_multiple_of(one_in)).map(|row| row as i64).collect();
        let patched = codes.clone().patched(&rows, rows.iter().map(|row| -row).collect(), ROWS).unwrap();
        check(&patched.plus(5, 4, true), &|row| {
            5 + if rows.contains(&(row as i64)) { -(row as i64) } else { values[row] }
        });
        rows.push(ROWS as i64);
        check(&codes.clone().repeated(&rows, ROWS).unwrap(), &|row| {
            values[rows.partition_point(|end| *end <= row as i64)]
        });
    }
    assert!(
        [[3, 3, 9], [-1, 3, 9], [1, 3, 8], [1, 9, 12]].iter().all(|ends| codes.clone().repeated(ends, 9).is_none())
    );
}
