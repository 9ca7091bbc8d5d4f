//! The state of approximate percentiles. A group buffers its values, and gets a t-digest only when they are many.
use std::sync::Arc;

use arrow::{
    array::{ArrayRef, AsArray, Float64Array},
    buffer::OffsetBuffer,
};
use datafusion::common::{Result, ScalarValue, resources_err, utils::SingleRowListArrayBuilder};
use datafusion_functions_aggregate_common::tdigest::{Centroid, DEFAULT_MAX_SIZE, TDigest};

use super::{
    accumulator::{State, lists},
    function::{Call, Method},
    moments::floats,
    progress::Progress,
};

/// Buffered numbers for each centroid. Merging them costs a pass over the centroids.
const BUFFER_FACTOR: usize = 5;
/// A digest's numbers before its centroids: sum, count, maximum and minimum.
const HEADER: usize = 4;

#[derive(Default)]
struct Group {
    /// Each followed by its weight, if there are weights.
    values: Vec<f64>,
    digest: Option<Box<TDigest>>,
}

impl Group {
    fn size(&self) -> usize {
        self.values.capacity() * size_of::<f64>() + self.digest.as_ref().map_or(0, |digest| digest.size())
    }

    fn merge(&mut self, others: &[TDigest]) {
        self.digest = Some(Box::new(TDigest::merge_digests(others.iter().chain(self.digest.as_deref()))));
    }

    fn flush(&mut self, centroids: usize, is_weighted: bool) {
        if self.values.is_empty() {
            return;
        }
        if is_weighted {
            let single = |pair: &[f64]| TDigest::new_with_centroid(centroids, Centroid::new(pair[0], pair[1]));
            let singles: Vec<TDigest> = self.values.chunks(2).map(single).collect();
            self.merge(&singles);
        } else {
            self.values.sort_unstable_by(f64::total_cmp);
            let digest = self.digest.get_or_insert_with(|| Box::new(TDigest::new(centroids)));
            **digest = digest.merge_sorted_f64(&self.values);
        }
        self.values.clear();
    }
}

pub(super) struct Digests {
    fraction: f64,
    centroids: usize,
    is_weighted: bool,
    groups: Vec<Group>,
    bytes: usize,
}

impl Digests {
    pub(super) fn new(call: &Call) -> Self {
        let centroids = match call.constants.get(1) {
            Some(ScalarValue::Int64(Some(centroids))) => *centroids as usize,
            _ => DEFAULT_MAX_SIZE,
        };
        let is_weighted = call.method == Method::WeightedDigest;
        Self { fraction: call.fraction(), centroids, is_weighted, groups: Vec::new(), bytes: 0 }
    }

    #[inline]
    fn add(&mut self, group: usize, values: &[f64]) {
        let (group, most) = (&mut self.groups[group], self.centroids.saturating_mul(BUFFER_FACTOR));
        if group.values.len() + values.len() <= group.values.capacity() {
            return group.values.extend_from_slice(values);
        }
        self.bytes -= group.size();
        if group.values.len() >= most {
            group.flush(self.centroids, self.is_weighted);
        }
        group.values.extend_from_slice(values);
        self.bytes += group.size();
    }

    fn decode(&self, numbers: &[f64]) -> TDigest {
        let mut state = vec![ScalarValue::from(self.centroids as u64)];
        state.extend(numbers[..HEADER].iter().copied().map(ScalarValue::from));
        let centroids = Arc::new(Float64Array::from(numbers[HEADER..].to_vec()));
        state.push(SingleRowListArrayBuilder::new(centroids).build_list_scalar());
        TDigest::from_scalar_state(&state)
    }
}

fn encode(digest: &TDigest, numbers: &mut Vec<f64>) {
    for part in digest.to_scalar_state() {
        match part {
            ScalarValue::Float64(number) => numbers.extend(number),
            ScalarValue::List(centroids) => numbers.extend_from_slice(floats(centroids.values())),
            _ => {}
        }
    }
}

fn each_list(state: &ArrayRef) -> impl Iterator<Item = &[f64]> {
    let lists = state.as_list::<i32>();
    let numbers = floats(lists.values());
    lists.value_offsets().windows(2).map(move |ends| &numbers[ends[0] as usize..ends[1] as usize])
}

impl State for Digests {
    fn update(&mut self, columns: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.groups.resize_with(total, Group::default);
        let rows = groups.iter().zip(floats(&columns[0]));
        match columns.get(1).map(floats) {
            Some(weights) => {
                rows.zip(weights).for_each(|((group, value), weight)| self.add(*group, &[*value, *weight]))
            }
            None => rows.for_each(|(group, value)| self.add(*group, &[*value])),
        }
        Ok(())
    }

    fn merge(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.groups.resize_with(total, Group::default);
        for ((group, values), digest) in groups.iter().zip(each_list(&states[0])).zip(each_list(&states[1])) {
            self.add(*group, values);
            if !digest.is_empty() {
                let (digest, group) = (self.decode(digest), &mut self.groups[*group]);
                self.bytes -= group.size();
                group.merge(&[digest]);
                self.bytes += group.size();
            }
        }
        Ok(())
    }

    fn partial(&mut self, total: usize) -> Result<Vec<ArrayRef>> {
        self.groups.resize_with(total, Group::default);
        let (mut values, mut digests) = ((vec![0_usize], Vec::<f64>::new()), (vec![0_usize], Vec::<f64>::new()));
        for group in self.groups.drain(..) {
            values.1.extend(group.values);
            values.0.push(values.1.len());
            if let Some(digest) = group.digest {
                encode(&digest, &mut digests.1);
            }
            digests.0.push(digests.1.len());
        }
        let column = |(ends, numbers): (Vec<usize>, Vec<f64>)| {
            if numbers.len() > i32::MAX as usize {
                return resources_err!("an approximate percentile holds too many values");
            }
            lists(
                OffsetBuffer::new(ends.into_iter().map(|end| end as i32).collect()),
                Arc::new(Float64Array::from(numbers)),
            )
        };
        Ok(vec![column(values)?, column(digests)?])
    }

    fn finish(&mut self, total: usize) -> Result<ArrayRef> {
        self.groups.resize_with(total, Group::default);
        let (mut results, mut progress) = (Float64Array::builder(total), Progress::default());
        for mut group in self.groups.drain(..) {
            progress.add(group.values.len())?;
            group.flush(self.centroids, self.is_weighted);
            let digest = group.digest.filter(|digest| digest.count() != 0.0);
            results.append_option(digest.map(|digest| digest.estimate_quantile(self.fraction)));
        }
        Ok(Arc::new(results.finish()))
    }

    fn size(&self) -> usize {
        self.bytes + self.groups.capacity() * size_of::<Group>()
    }
}
