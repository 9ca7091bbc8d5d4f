//! A column's zone map, with the aggregates that Vortex's own writer stores.

use std::mem::take;
use std::num::NonZeroUsize;

use vortex::aggregate_fn::fns::bounded_max::{BoundedMax, BoundedMaxOptions};
use vortex::aggregate_fn::fns::bounded_min::{BoundedMin, BoundedMinOptions};
use vortex::aggregate_fn::fns::max::Max;
use vortex::aggregate_fn::fns::min::Min;
use vortex::aggregate_fn::fns::min_max::min_max;
use vortex::aggregate_fn::fns::nan_count::NanCount;
use vortex::aggregate_fn::fns::null_count::NullCount;
use vortex::aggregate_fn::{AggregateFnRef, AggregateFnVTableExt, EmptyOptions, NumericalAggregateOpts};
use vortex::array::arrays::{StructArray, VarBinViewArray};
use vortex::array::builders::{ArrayBuilder, builder_with_capacity_in};
use vortex::array::validity::Validity;
use vortex::array::{ArrayRef, IntoArray};
use vortex::buffer::BufferAllocatorRef;
use vortex::dtype::{DType, FieldName};
use vortex::error::VortexResult;

use super::Work;
use super::strings::views;

/// Longer bounds of strings are rounded outwards.
const BOUND_BYTES: NonZeroUsize = NonZeroUsize::new(64).unwrap();

pub(super) struct ZoneMap {
    /// The maximum, the minimum, then the counts.
    columns: Vec<(AggregateFnRef, Box<dyn ArrayBuilder>)>,
    zones: usize,
}

impl ZoneMap {
    pub(super) fn new(dtype: &DType) -> Self {
        let [max, min] = if dtype.is_utf8() {
            let max_bytes = BOUND_BYTES;
            [BoundedMax.bind(BoundedMaxOptions { max_bytes }), BoundedMin.bind(BoundedMinOptions { max_bytes })]
        } else {
            [Max.bind(NumericalAggregateOpts::skip_nans()), Min.bind(NumericalAggregateOpts::skip_nans())]
        };
        let column = |aggregate: AggregateFnRef| {
            let state = aggregate.state_dtype(dtype)?.as_nullable();
            Some((aggregate, builder_with_capacity_in(&state, 64, BufferAllocatorRef::static_ref())))
        };
        let all = [max, min, NanCount.bind(EmptyOptions), NullCount.bind(EmptyOptions)];
        Self { columns: all.into_iter().filter_map(column).collect(), zones: 0 }
    }

    pub(super) fn push(&mut self, zone: &ArrayRef, work: &mut Work) -> VortexResult<()> {
        // Both bounds are found in one pass. The aggregates then see only their row, or the array's cached statistic.
        let mut bounds = Vec::new();
        if zone.dtype().is_utf8() {
            let strings = zone.clone().execute::<VarBinViewArray>(&mut work.context)?;
            if let Some([min, max]) = views(&strings, work)?.extremes() {
                bounds = vec![zone.slice(max..max + 1)?, zone.slice(min..min + 1)?];
            }
        } else {
            min_max(zone, &mut work.context, NumericalAggregateOpts::skip_nans())?;
        }
        for (index, (aggregate, states)) in self.columns.iter_mut().enumerate() {
            let mut accumulator = aggregate.accumulator(zone.dtype())?;
            accumulator.accumulate(bounds.get(index).unwrap_or(zone), &mut work.context)?;
            let state = accumulator.partial_scalar()?.cast(states.dtype())?;
            states.append_scalar(&state)?;
        }
        self.zones += 1;
        Ok(())
    }

    /// The table with a row for each zone, and the aggregates of its columns.
    pub(super) fn finish(&mut self, work: &mut Work) -> VortexResult<(ArrayRef, Vec<AggregateFnRef>)> {
        let (mut names, mut fields, mut aggregates) = (Vec::<FieldName>::new(), Vec::new(), Vec::new());
        for (aggregate, mut states) in take(&mut self.columns) {
            let states = states.finish();
            if !states.all_invalid(&mut work.context)? {
                names.push(aggregate.to_string().into());
                fields.push(work.search(&states)?);
                aggregates.push(aggregate);
            }
        }
        Ok((StructArray::try_new(names.into(), fields, self.zones, Validity::NonNullable)?.into_array(), aggregates))
    }
}
