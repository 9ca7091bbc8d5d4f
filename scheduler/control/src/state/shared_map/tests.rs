//! The map against a `BTreeMap`, and the work that sharing saves.
use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
};

use super::SharedMap;

#[test]
fn it_behaves_as_a_btree_map_and_copies_stay_as_they_were() {
    let (mut map, mut model) = (SharedMap::<u64, u64>::new(), BTreeMap::<u64, u64>::new());
    let mut seed = 1u64;
    for round in 0..40 {
        let (copy, before) = (map.clone(), model.clone());
        for _ in 0..300 {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let key = (seed >> 33) % 3000;
            if seed >> 62 == 0 {
                assert_eq!(map.remove(&key), model.remove(&key));
            } else {
                assert_eq!(map.insert(key, round), model.insert(key, round));
            }
        }
        if round % 10 == 9 {
            map.retain(|key, _| *key > 100 * round);
            model.retain(|key, _| *key > 100 * round);
            map.values_mut().for_each(|value| *value += 1);
            model.values_mut().for_each(|value| *value += 1);
        }
        assert!(map.iter().eq(&model) && map.iter().rev().eq(model.iter().rev()) && copy.iter().eq(&before));
        for (low, high) in [(0, 0), (round, 70 * round), (2900, 4000)] {
            assert!(map.range(low..high).eq(model.range(low..high)));
            assert!(map.range(..=low).eq(model.range(..=low)) && map.range(high..).eq(model.range(high..)));
        }
        *map.get_or_insert_with(round * 50, || 0) += 1;
        *model.entry(round * 50).or_default() += 1;
        assert!(map.iter().eq(&model));
        let keys: BTreeSet<&u64> = before.keys().chain(model.keys()).collect();
        let all = keys.into_iter().map(|key| (key, before.get(key), model.get(key)));
        assert_eq!(map.changes_since(&copy), all.filter(|(_, old, new)| old != new).collect::<Vec<_>>());
        let json = serde_json::to_string(&map).unwrap();
        assert_eq!(json, serde_json::to_string(&model).unwrap());
        assert_eq!(serde_json::from_str::<SharedMap<u64, u64>>(&json).unwrap(), map);
    }
}

#[test]
fn a_change_copies_one_value_and_summarises_one_path() {
    let before: SharedMap<u64, u64, u64> = (0..10_000).map(|key| (key, 1)).collect();
    let visits = Cell::new(0u32);
    let add = |all: u64, more: &u64| {
        visits.set(visits.get() + 1);
        all + more
    };
    assert_eq!(before.summary(&|| 0, &add, &add), Some(&10_000));
    let mut after = before.clone();
    *after.get_mut(&77).unwrap() = 5;
    visits.set(0);
    assert_eq!(after.summary(&|| 0, &add, &add), Some(&10_004));
    assert!(visits.get() <= 4 * 32, "{visits:?}");
    assert_eq!(before.keys().filter(|&key| !after.shares(&before, key)).collect::<Vec<_>>(), [&77]);
}
