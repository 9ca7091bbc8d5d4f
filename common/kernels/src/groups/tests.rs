//! The tables against plain maps, with each instruction set.
use std::collections::HashMap;

use super::{
    NULL, StringTable, Strings, WordTable, append_rows,
    index::{Index, matching, matching_portably, mix},
};
use crate::dispatch::at_each_level;

fn random(n: i64, below: u64) -> i64 {
    (mix(mix(1, n as u64), 2) % below) as i64
}

/// Returns the table's bytes for each group.
fn assert_numbered<const N: usize>(rows: i64, key: impl Fn(i64) -> [i64; N]) -> usize {
    let (keys, mut bytes): (Vec<[i64; N]>, usize) = ((0..rows).map(key).collect(), 0);
    at_each_level(|| {
        let (mut table, mut model, mut groups) = (WordTable::new(N), HashMap::new(), Vec::new());
        for batch in [&keys[..0], &keys[..1]].into_iter().chain(keys[1..].chunks(1501)) {
            let columns: Vec<Vec<i64>> = (0..N).map(|column| batch.iter().map(|key| key[column]).collect()).collect();
            table.intern(&columns, &mut groups);
            assert_eq!(groups.len(), batch.len());
            for (key, &group) in batch.iter().zip(&groups) {
                let new = model.len();
                assert_eq!(group, *model.entry(*key).or_insert(new));
                assert_eq!(std::array::from_fn::<i64, N, _>(|column| table.column(column)[group]), *key);
            }
            assert_eq!(table.groups(), model.len());
        }
        bytes = table.size() / table.groups();
    });
    bytes
}

#[test]
fn words_are_numbered_by_first_appearance() {
    // Enough keys for some to have equal tags.
    assert_numbered(300_000, |n| [random(random(n, 400_000), u64::MAX)]);
    assert_numbered(50_000, |n| [random(n, 70_000) - 500]);
    assert_numbered(20_000, |n| [random(n / 5, 900) << 40, random(n / 3, 3), if n % 7 == 0 { NULL } else { 1 }]);
    assert_numbered(20_000, |n| [if n == 9000 { NULL } else { random(n, 4) }, n / 100]);
    assert_numbered(9000, |n| [i64::MAX - 900_000 + n * 100]);
    assert_numbered(9000, |n| [NULL + n * 100]);
    assert_numbered(20_000, |n| [random(n / 4000 % 3, u64::MAX), i64::from(n == 2000)]);
}

#[test]
fn rows_of_each_width_are_appended() {
    let values: Vec<u8> = (0..128).collect();
    for width in [1, 2, 4, 8, 16, 32] {
        let mut out = values[..width].to_vec();
        append_rows(&values, width, &[3, 1], &mut out);
        assert_eq!(out, [0_usize, 3, 1].map(|row| &values[row * width..][..width]).concat());
    }
}

#[test]
fn clustered_keys_need_no_hash_table_until_they_return_often() {
    let clustered = |n: i64| n % 32_000 / 4 * 60 + n / 32_000;
    assert!(assert_numbered(128_000, |n| [clustered(if n % 1000 == 999 { n / 3 } else { n })]) < 14);
    assert!(assert_numbered(128_000, |n| [clustered(n % 64_000)]) > 20);
    assert_numbered(50_000, |n| [if n == 40_000 { NULL } else { clustered(n) }]);
}

#[test]
fn gaps_between_stretches_take_no_memory() {
    let stretches = |n: i64| n / 4000 % 4 * 15_000_000 + (n / 16_000 * 4000 + n % 4000) * 8 - 20_000_000;
    assert!(assert_numbered(64_000, |n| [stretches(n)]) < 18);
    assert!(
        assert_numbered(40_000, |n| [if n < 16_000 { stretches(n) } else { random(n, 40_000_000) - 20_000_000 }]) < 40
    );
}

#[test]
fn stretches_that_begin_far_apart_are_not_taken_for_sparse_keys() {
    for (step, is_sparse) in [(60, false), (1 << 20, true)] {
        let mut table = WordTable::new(1);
        let keys: Vec<i64> = (0..8000_i64).map(|n| n / 200 % 4 * 15_000_000 + n * step).collect();
        table.intern(&[keys], &mut Vec::new());
        assert_eq!(table.needs_hashing(), is_sparse);
    }
}

#[test]
fn keys_with_one_tag_overflow_their_bucket_and_survive_growth() {
    let mut index = Index::default();
    for key in 0..100 {
        index.reserve(key + 1);
        assert_eq!(index.find_or_insert(u32::MAX, key, |_| false), key);
        assert!((0..key).all(|old| index.find_or_insert(u32::MAX, 100, |number| number == old) == old));
    }
}

#[test]
fn tags_match_as_in_the_portable_loop() {
    for bits in 0..256_u32 {
        let tags: [u32; 8] = std::array::from_fn(|slot| if (bits >> slot) & 1 == 1 { u32::MAX } else { 0xffff });
        assert_eq!((matching(&tags, u32::MAX), matching_portably(&tags, u32::MAX)), (bits, bits));
    }
}

fn view_of(text: &[u8], buffer: &mut Vec<u8>) -> u128 {
    let (mut bytes, inline) = ([0_u8; 16], if text.len() > 12 { 4 } else { text.len() });
    bytes[4..][..inline].copy_from_slice(&text[..inline]);
    if text.len() > 12 {
        bytes[12..].copy_from_slice(&(buffer.len() as u32).to_le_bytes());
        buffer.extend_from_slice(text);
    }
    u128::from_le_bytes(bytes) | text.len() as u128
}

#[test]
fn strings_of_all_lengths_keep_their_codes_and_bytes() {
    let text = |n: i64| match n {
        0 => None,
        1 => Some(String::new()),
        2 => Some("\0".to_owned()),
        3..10 => Some(n.to_string()),
        _ => Some(format!("{n:é^0$}", n as usize % 50)),
    };
    at_each_level(|| {
        let (mut table, mut model) = (StringTable::default(), HashMap::new());
        for (least, distinct) in [(1, 5), (1, 9), (0, 1), (0, 10), (1, 10), (0, 30_000), (1, 20_000), (0, 25_000)] {
            let texts: Vec<_> = (0..9001).map(|n| text(least + random(n * 2 / 3, distinct))).collect();
            let (mut buffer, mut valid, mut views) = (Vec::new(), vec![0_u64; texts.len().div_ceil(64)], Vec::new());
            for (row, text) in texts.iter().enumerate() {
                valid[row / 64] |= u64::from(text.is_some()) << (row % 64);
                views.push(text.as_ref().map_or(u128::MAX - 1, |text| view_of(text.as_bytes(), &mut buffer)));
            }
            let mut codes = vec![0; texts.len()];
            table.forget_views();
            table.encode(Strings { views: &views, buffers: &[&buffer], valid: Some(&valid) }, &mut codes);
            for ((text, code), view) in texts.into_iter().zip(&codes).zip(&mut views) {
                *view *= u128::from(text.is_some());
                assert_eq!(*model.entry(text).or_insert(*code), *code);
            }
            assert_eq!(table.codes(), model.len());
            let (decoded, buffers) = table.decode(&codes);
            assert!(decoded == views && buffers.concat() == buffer);
        }
    });
}
