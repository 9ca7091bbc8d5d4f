//! Numbers the groups of a top-n, from 0 without gaps.
use std::{collections::HashMap, hint::black_box, mem, sync::Arc};

use arrow::{
    array::{ArrayRef, AsArray, Int64Array},
    compute::cast,
    datatypes::{DataType, Field, Int64Type, Schema},
};
use datafusion::{
    common::hash_utils::RandomState,
    error::Result,
    physical_plan::aggregates::{
        group_values::{GroupValues, new_group_values},
        order::GroupOrdering,
    },
};

/// An array may cover a range of this many keys for each group, plus that many for each row of a batch.
const RANGE_PER_GROUP: usize = 8;
const RANGE_PER_ROW: usize = 32;

pub(super) enum Groups {
    /// Without keys.
    One,
    Integer(Box<IntegerGroups>),
    Generic(Box<dyn GroupValues>),
}

impl Groups {
    pub(super) fn try_new(keys: Vec<Field>) -> Result<Self> {
        Ok(match keys.as_slice() {
            [] => Self::One,
            [key] if key.data_type().is_signed_integer() => Self::Integer(Box::default()),
            _ => Self::Generic(new_group_values(Arc::new(Schema::new(keys)), &GroupOrdering::None)?),
        })
    }

    pub(super) fn count(&self) -> usize {
        match self {
            Self::One => 1,
            Self::Integer(groups) => groups.count as usize,
            Self::Generic(groups) => groups.len(),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::One => 0,
            Self::Integer(groups) => {
                size_of_val(groups.slots.as_slice()) + groups.others.capacity() * (size_of::<(i64, u32)>() + 1)
            }
            Self::Generic(groups) => groups.size(),
        }
    }

    /// The group of each of the `rows` rows.
    pub(super) fn intern(&mut self, keys: &[ArrayRef], rows: usize) -> Result<Vec<usize>> {
        Ok(match self {
            Self::One => vec![0; rows],
            Self::Integer(groups) => groups.intern(cast(&keys[0], &DataType::Int64)?.as_primitive::<Int64Type>()),
            Self::Generic(groups) => {
                let mut numbers = Vec::with_capacity(rows);
                groups.intern(keys, &mut numbers)?;
                numbers
            }
        })
    }
}

/// Finds keys in an array while their range is dense, and otherwise in a hash table. Both hold a group's number plus one.
#[derive(Default)]
pub(super) struct IntegerGroups {
    /// The key of the first slot. Positions wrap around.
    base: i64,
    slots: Vec<u32>,
    /// The keys that have no slot.
    others: HashMap<i64, u32, RandomState>,
    null: u32,
    count: u32,
    /// The smallest and the largest key so far.
    range: Option<(i64, i64)>,
}

impl IntegerGroups {
    fn intern(&mut self, keys: &Int64Array) -> Vec<usize> {
        self.cover(keys);
        // Without the branches of the next loop, cache misses overlap.
        let known = |key: &i64| self.position(*key).map_or(0, |position| self.slots[position]);
        black_box(keys.values().iter().fold(0_u32, |all, key| all ^ known(key)));
        let mut groups = Vec::with_capacity(keys.len());
        for key in keys {
            let slot = match key {
                None => &mut self.null,
                Some(key) => match self.position(key) {
                    Some(position) => &mut self.slots[position],
                    None => self.others.entry(key).or_default(),
                },
            };
            if *slot == 0 {
                self.count += 1;
                *slot = self.count;
            }
            groups.push(*slot as usize - 1);
        }
        groups
    }

    #[inline]
    fn position(&self, key: i64) -> Option<usize> {
        usize::try_from(key.wrapping_sub(self.base).cast_unsigned()).ok().filter(|at| *at < self.slots.len())
    }

    /// Moves all keys to a new array if that is needed and small enough. Its margins make this rare.
    fn cover(&mut self, keys: &Int64Array) {
        let widen = |(min, max): (i64, i64), key: i64| (min.min(key), max.max(key));
        let (min, max) = keys.iter().flatten().fold(self.range.unwrap_or((i64::MAX, i64::MIN)), widen);
        if min > max {
            return;
        }
        self.range = Some((min, max));
        let (span, most) = (max.abs_diff(min), RANGE_PER_GROUP * self.count as usize + RANGE_PER_ROW * keys.len());
        if span > most as u64 || (self.position(min).is_some() && self.position(max).is_some()) {
            return;
        }
        let margin = span / 4;
        let base = min.wrapping_sub_unsigned(margin);
        let old_base = mem::replace(&mut self.base, base);
        let old = mem::replace(&mut self.slots, vec![0; (span + 1 + 2 * margin) as usize]);
        let old = (0_i64..).zip(old).filter(|(_, slot)| *slot != 0).map(|(at, slot)| (old_base.wrapping_add(at), slot));
        for (key, slot) in old.chain(mem::take(&mut self.others)) {
            self.slots[key.wrapping_sub(base) as usize] = slot;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_keep_their_numbers_between_the_array_and_the_hash_table() {
        for origin in [0, i64::MIN, i64::MAX - 1000] {
            let mut groups = IntegerGroups::default();
            let mut intern = |keys: &[i64]| groups.intern(&keys.iter().map(|key| origin + key).collect::<Int64Array>());
            assert_eq!(intern(&[5, 0, 5]), [0, 1, 0]);
            assert_eq!(intern(&[1000, 0]), [2, 1]);
            assert_eq!(intern(&[1000; 100]), [2; 100]);
            assert_eq!(intern(&[7, 5, 1000, 0]), [3, 0, 2, 1]);
            assert!(groups.others.is_empty());
            let far = Some(origin ^ i64::MIN);
            assert_eq!(groups.intern(&Int64Array::from(vec![None, far, Some(origin), None, far])), [4, 5, 1, 4, 5]);
        }
    }
}
