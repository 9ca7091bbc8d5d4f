//! The inner loops of `sum` and `avg` by group, for values of any size.
use arrow::{
    array::{Array, BooleanArray},
    buffer::NullBuffer,
};
use datafusion::logical_expr::EmitTo;
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::nulls::filtered_null_mask;

/// The rows that are not NULL and pass the filter; `None` for all.
pub(super) fn kept_rows(values: &dyn Array, filter: Option<&BooleanArray>) -> Option<NullBuffer> {
    filtered_null_mask(filter, values).filter(|kept| kept.null_count() > 0)
}

/// Adds the kept values to the totals of their groups, and returns whether a total wrapped around.
pub(super) fn add<N: Copy + Into<i128>>(
    totals: &mut [i128],
    values: &[N],
    groups: &[usize],
    kept: Option<&NullBuffer>,
) -> bool {
    let mut wrapped = false;
    let mut add_one = |group: usize, value: i128| {
        let (sum, overflowed) = totals[group].overflowing_add(value);
        totals[group] = sum;
        wrapped |= overflowed;
    };
    match kept {
        Some(kept) => kept.valid_indices().for_each(|row| add_one(groups[row], values[row].into())),
        None => values.iter().zip(groups).for_each(|(value, group)| add_one(*group, (*value).into())),
    }
    wrapped
}

/// Adds the number of kept rows of each group.
pub(super) fn count(counts: &mut [u64], groups: &[usize], kept: Option<&NullBuffer>) {
    match kept {
        Some(kept) => kept.valid_indices().for_each(|row| counts[groups[row]] += 1),
        None => groups.iter().for_each(|group| counts[*group] += 1),
    }
}

/// Which groups have had a value. Rows are visited only while some group has had none.
#[derive(Default)]
pub(super) struct Seen {
    flags: Vec<bool>,
    unseen: usize,
}

impl Seen {
    /// Each new group has a row in the batch, as DataFusion's accumulators assume too.
    pub(super) fn update(&mut self, groups: &[usize], kept: Option<&NullBuffer>, group_count: usize) {
        if kept.is_some() {
            self.unseen += group_count.saturating_sub(self.flags.len());
        }
        self.flags.resize(group_count, kept.is_none());
        if self.unseen == 0 {
            return;
        }
        let (flags, mut unseen) = (self.flags.as_mut_slice(), self.unseen);
        let mut mark = |group: usize| unseen -= usize::from(!std::mem::replace(&mut flags[group], true));
        match kept {
            Some(kept) => kept.valid_indices().for_each(|row| mark(groups[row])),
            None => groups.iter().copied().for_each(mark),
        }
        self.unseen = unseen;
    }

    pub(super) fn emit(&mut self, emit_to: EmitTo) -> Option<NullBuffer> {
        let flags = emit_to.take_needed(&mut self.flags);
        let nulls = (self.unseen > 0).then(|| NullBuffer::from(flags))?;
        self.unseen -= nulls.null_count();
        Some(nulls)
    }

    pub(super) fn size(&self) -> usize {
        self.flags.capacity()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_and_counts_equal_those_of_a_loop_over_rows() {
        for (rows, group_count) in [(3, 2), (1023, 65)] {
            for extreme in [-5_i128, 1 << 64] {
                let values: Vec<i128> = (0..rows).map(|row| if row % 9 == 0 { -7 } else { extreme }).collect();
                let groups: Vec<usize> = (0..rows).map(|row| row * row % group_count).collect();
                for kept in [None, Some((0..rows).map(|row| row % 3 > 0).collect::<NullBuffer>())] {
                    let mut expected = (vec![0_i128; group_count], vec![0_u64; group_count]);
                    let mut actual = expected.clone();
                    for row in (0..rows).filter(|row| kept.as_ref().is_none_or(|kept| kept.is_valid(*row))) {
                        expected.0[groups[row]] += values[row];
                        expected.1[groups[row]] += 1;
                    }
                    assert!(!add(&mut actual.0, &values, &groups, kept.as_ref()));
                    count(&mut actual.1, &groups, kept.as_ref());
                    assert_eq!(actual, expected);
                }
            }
        }
    }

    #[test]
    fn a_group_is_null_until_it_has_a_value() {
        let mut seen = Seen::default();
        seen.update(&[0], None, 1);
        seen.update(&[0, 1, 2, 3], Some(&NullBuffer::from(vec![false, false, false, true])), 4);
        seen.update(&[2, 4], None, 5);
        assert_eq!(seen.emit(EmitTo::First(2)), Some(NullBuffer::from(vec![true, false])));
        assert_eq!(seen.emit(EmitTo::All), None);
    }
}
