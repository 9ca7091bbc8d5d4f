//! Some rows of one column, decoded into a form that is quick to filter and to gather from.
//!
//! Integers, dates, times and decimals are offsets from the block's minimum, in as few whole bytes as they need. Strings with
//! few distinct values are codes into a dictionary. Everything else stays an Arrow array.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use arrow::array::{Array, ArrayData, ArrayRef, AsArray, BooleanArray, UInt8Array, UInt16Array, make_array};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer, ScalarBuffer};
use arrow::compute::{concat, interleave, max_string, max_string_view, min_string, min_string_view, take};
use arrow::datatypes::{ArrowNativeType, DataType, Decimal128Type};
use arrow::error::Result;
use datafusion::common::HashMap;

/// Rows of a zone, as files are written.
pub(crate) const ZONE_ROWS: usize = 8192;
/// Rows of a block, so that a `u16` numbers them.
pub(crate) const BLOCK_ROWS: usize = 1 << 16;
const MAX_DICTIONARY: usize = 4096;

/// Rows of a block, by their numbers in it.
#[derive(Debug, Clone)]
pub(crate) enum Rows {
    /// Within one zone.
    Range(Range<usize>),
    /// In any order.
    Listed(ScalarBuffer<u16>),
}

impl Rows {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Range(range) => range.len(),
            Self::Listed(rows) => rows.len(),
        }
    }

    pub(crate) fn append_to(&self, list: &mut Vec<u16>) {
        match self {
            Self::Range(range) => list.extend(range.clone().map(|row| row as u16)),
            Self::Listed(rows) => list.extend_from_slice(rows),
        }
    }

    pub(crate) fn slice(&self, offset: usize, len: usize) -> Self {
        match self {
            Self::Range(range) => Self::Range(range.start + offset..range.start + offset + len),
            Self::Listed(rows) => Self::Listed(rows.slice(offset, len)),
        }
    }

    fn map<I: Copy, O>(&self, values: &[I], convert: impl Fn(I) -> O) -> Vec<O> {
        match self {
            Self::Range(range) => values[range.clone()].iter().map(|value| convert(*value)).collect(),
            Self::Listed(rows) => rows.iter().map(|row| convert(values[usize::from(*row)])).collect(),
        }
    }
}

/// Unsigned numbers of one width.
#[derive(Debug)]
pub(crate) enum Lanes {
    U8(ScalarBuffer<u8>),
    U16(ScalarBuffer<u16>),
    U32(ScalarBuffer<u32>),
    U64(ScalarBuffer<u64>),
}

/// Evaluates an expression with the lanes as a slice of their own type.
macro_rules! with_lanes {
    ($lanes:expr, $name:ident => $body:expr) => {
        match $lanes {
            Lanes::U8($name) => $body,
            Lanes::U16($name) => $body,
            Lanes::U32($name) => $body,
            Lanes::U64($name) => $body,
        }
    };
}
pub(crate) use with_lanes;

impl Lanes {
    fn narrowest(values: impl Iterator<Item = u64>, max: u64) -> Self {
        match max {
            0..=0xFF => Self::U8(values.map(|value| value as u8).collect::<Vec<_>>().into()),
            0x100..=0xFFFF => Self::U16(values.map(|value| value as u16).collect::<Vec<_>>().into()),
            0x1_0000..=0xFFFF_FFFF => Self::U32(values.map(|value| value as u32).collect::<Vec<_>>().into()),
            _ => Self::U64(values.collect::<Vec<_>>().into()),
        }
    }
}

/// The value of an offset from `base`.
#[inline]
pub(crate) fn unpack<T: Into<u64>>(base: i64, offset: T) -> i64 {
    base.wrapping_add(offset.into().cast_signed())
}

/// The smallest and largest value of some rows. `min > max` if all are NULL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Bounds {
    pub(crate) min: i64,
    pub(crate) max: i64,
    pub(crate) has_nulls: bool,
}

/// A zone that is kept as it was decoded.
#[derive(Debug)]
pub(crate) struct PlainZone {
    values: ArrayRef,
    text_bounds: OnceLock<Option<(String, String)>>,
}

/// See the module.
#[derive(Debug)]
pub(crate) enum ColumnBlock {
    Packed {
        data_type: DataType,
        base: i64,
        offsets: Lanes,
        nulls: Option<NullBuffer>,
        zones: Vec<Bounds>,
    },
    /// NULL is one of the values.
    Dictionary {
        codes: Lanes,
        values: ArrayRef,
    },
    Plain(Vec<PlainZone>),
}

/// Whether values of this type order and compare as the integers that store them.
pub(crate) fn is_packable(data_type: &DataType) -> bool {
    use DataType::{Date32, Date64, Decimal32, Decimal64, Decimal128, Time32, Time64, Timestamp, UInt64};
    (data_type.is_integer() && *data_type != UInt64)
        || matches!(data_type, Date32 | Date64 | Time32(_) | Time64(_) | Timestamp(..))
        || matches!(data_type, Decimal32(..) | Decimal64(..) | Decimal128(..))
}

impl ColumnBlock {
    /// From at least one zone, all but the last of [`ZONE_ROWS`] rows.
    pub(crate) fn new(zones: Vec<ArrayRef>) -> Result<Self> {
        if let Some(packed) = packed(&zones) {
            return Ok(packed);
        }
        if let Some(dictionary) = dictionary(&zones)? {
            return Ok(dictionary);
        }
        let plain = |values| PlainZone { values: compacted(values), text_bounds: OnceLock::new() };
        Ok(Self::Plain(zones.into_iter().map(plain).collect()))
    }

    pub(crate) fn bytes(&self) -> usize {
        let of_lanes = |lanes: &Lanes| with_lanes!(lanes, lanes => lanes.inner().capacity());
        match self {
            Self::Packed { offsets, nulls, .. } => of_lanes(offsets) + nulls.as_ref().map_or(0, |n| n.len() / 8),
            Self::Dictionary { codes, values } => of_lanes(codes) + values.get_array_memory_size(),
            Self::Plain(zones) => zones.iter().map(|zone| zone.values.get_array_memory_size()).sum(),
        }
    }

    /// The bounds of a packed zone.
    pub(crate) fn bounds(&self, zone: usize) -> Option<Bounds> {
        match self {
            Self::Packed { zones, .. } => Some(zones[zone]),
            _ => None,
        }
    }

    /// The bounds of a zone of strings that has no dictionary. They are computed when first asked for.
    pub(crate) fn text_bounds(&self, zone: usize) -> Option<&(String, String)> {
        let Self::Plain(zones) = self else { return None };
        let PlainZone { values, text_bounds } = &zones[zone];
        let compute = || {
            let (min, max) = match (values.as_string_view_opt(), values.as_string_opt::<i32>()) {
                (Some(views), _) => (min_string_view(views)?, max_string_view(views)?),
                (None, strings) => (min_string(strings?)?, max_string(strings?)?),
            };
            Some((min.to_owned(), max.to_owned()))
        };
        text_bounds.get_or_init(compute).as_ref()
    }

    /// At least one row, as an array of the column's type.
    pub(crate) fn gather(&self, rows: &Rows) -> Result<ArrayRef> {
        match self {
            Self::Packed { data_type, base, offsets, nulls, .. } => {
                let width = data_type.primitive_width();
                let values = with_lanes!(offsets, offsets => widen(offsets, *base, width, rows));
                let nulls = nulls.as_ref().map(|nulls| gather_nulls(nulls, rows));
                let data = ArrayData::builder(data_type.clone()).len(rows.len()).add_buffer(values).nulls(nulls);
                Ok(make_array(data.build()?))
            }
            Self::Dictionary { codes: Lanes::U8(codes), values } => {
                take(values, &UInt8Array::from(rows.map(codes, |code| code)), None)
            }
            Self::Dictionary { codes, values } => {
                let codes = with_lanes!(codes, codes => rows.map(codes, |code| code.as_usize() as u16));
                take(values, &UInt16Array::from(codes), None)
            }
            Self::Plain(zones) => gather_plain(zones, rows),
        }
    }
}

fn widen<T: Copy + Into<u64>>(offsets: &[T], base: i64, width: Option<usize>, rows: &Rows) -> Buffer {
    match width {
        Some(1) => Buffer::from_vec(rows.map(offsets, |offset| unpack(base, offset) as i8)),
        Some(2) => Buffer::from_vec(rows.map(offsets, |offset| unpack(base, offset) as i16)),
        Some(4) => Buffer::from_vec(rows.map(offsets, |offset| unpack(base, offset) as i32)),
        Some(8) => Buffer::from_vec(rows.map(offsets, |offset| unpack(base, offset))),
        _ => Buffer::from_vec(rows.map(offsets, |offset| i128::from(unpack(base, offset)))),
    }
}

fn gather_nulls(nulls: &NullBuffer, rows: &Rows) -> NullBuffer {
    match rows {
        Rows::Range(range) => nulls.slice(range.start, range.len()),
        Rows::Listed(rows) => BooleanBuffer::collect_bool(rows.len(), |at| nulls.is_valid(rows[at].into())).into(),
    }
}

fn gather_plain(zones: &[PlainZone], rows: &Rows) -> Result<ArrayRef> {
    let listed = match rows {
        Rows::Range(range) => {
            return Ok(zones[range.start / ZONE_ROWS].values.slice(range.start % ZONE_ROWS, range.len()));
        }
        Rows::Listed(listed) => listed,
    };
    let zone_of = |row: &u16| usize::from(*row) / ZONE_ROWS;
    let mut parts = Vec::new();
    for run in listed.chunk_by(|a, b| zone_of(a) == zone_of(b)) {
        let within = UInt16Array::from_iter_values(run.iter().map(|row| row % ZONE_ROWS as u16));
        parts.push(take(&zones[zone_of(&run[0])].values, &within, None)?);
    }
    let values = match parts.as_slice() {
        [only] => Arc::clone(only),
        _ => concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<_>>())?,
    };
    Ok(compacted(values))
}

/// Copies strings out of buffers that they use little of. Operators are charged for whole buffers.
fn compacted(values: ArrayRef) -> ArrayRef {
    let held = |buffers: &[Buffer]| buffers.iter().map(Buffer::capacity).sum::<usize>();
    if let Some(views) = values.as_string_view_opt()
        && views.total_buffer_bytes_used() * 4 < held(views.data_buffers())
    {
        return Arc::new(views.gc());
    }
    if let Some(views) = values.as_binary_view_opt()
        && views.total_buffer_bytes_used() * 4 < held(views.data_buffers())
    {
        return Arc::new(views.gc());
    }
    values
}

/// Appends the zone's values, with anything in place of NULLs. `None` if one has more than 64 bits.
fn append_integers(zone: &ArrayRef, all: &mut Vec<i64>) -> Option<()> {
    fn append<T: ArrowNativeType + Into<i64>>(data: &ArrayData, all: &mut Vec<i64>) {
        all.extend(data.buffer::<T>(0)[..data.len()].iter().map(|value| (*value).into()));
    }
    let data = zone.to_data();
    match (zone.data_type().primitive_width()?, zone.data_type().is_unsigned_integer()) {
        (1, false) => append::<i8>(&data, all),
        (2, false) => append::<i16>(&data, all),
        (4, false) => append::<i32>(&data, all),
        (8, false) => append::<i64>(&data, all),
        (1, true) => append::<u8>(&data, all),
        (2, true) => append::<u16>(&data, all),
        (4, true) => append::<u32>(&data, all),
        _ => {
            let values = zone.as_primitive_opt::<Decimal128Type>()?.values();
            values.iter().fold(true, |fit, value| fit & (i128::from(*value as i64) == *value)).then_some(())?;
            all.extend(values.iter().map(|value| *value as i64));
        }
    }
    Some(())
}

fn packed(zones: &[ArrayRef]) -> Option<ColumnBlock> {
    let data_type = zones.first()?.data_type().clone();
    is_packable(&data_type).then_some(())?;
    let mut values = Vec::with_capacity(zones.len() * ZONE_ROWS);
    let mut bounds = Vec::with_capacity(zones.len());
    for zone in zones {
        let start = values.len();
        append_integers(zone, &mut values)?;
        let widened = |(min, max): (i64, i64), value: i64| (min.min(value), max.max(value));
        let nulls = zone.nulls().filter(|nulls| nulls.null_count() > 0);
        let (min, max) = match nulls {
            None => values[start..].iter().copied().fold((i64::MAX, i64::MIN), widened),
            Some(nulls) => nulls.valid_indices().map(|row| values[start + row]).fold((i64::MAX, i64::MIN), widened),
        };
        bounds.push(Bounds { min, max, has_nulls: nulls.is_some() });
    }
    let valued = || bounds.iter().filter(|zone| zone.min <= zone.max);
    let base = valued().map(|zone| zone.min).min().unwrap_or(0);
    let span = valued().map(|zone| zone.max.abs_diff(base)).max().unwrap_or(0);
    // What stands in a NULL's place must stay within the bounds too: kernels compute on it.
    let offsets = values.iter().map(|value| value.wrapping_sub(base).cast_unsigned().min(span));
    let nulls = bounds.iter().any(|zone| zone.has_nulls).then(|| {
        let valid = zones.iter().flat_map(|zone| (0..zone.len()).map(|row| zone.is_valid(row)));
        NullBuffer::new(BooleanArray::from(valid.collect::<Vec<_>>()).into_parts().0)
    });
    Some(ColumnBlock::Packed { data_type, base, offsets: Lanes::narrowest(offsets, span), nulls, zones: bounds })
}

fn dictionary(zones: &[ArrayRef]) -> Result<Option<ColumnBlock>> {
    let rows: usize = zones.iter().map(Array::len).sum();
    let most = MAX_DICTIONARY.min(rows / 2);
    let mut known: HashMap<Option<&str>, u16> = HashMap::default();
    let (mut firsts, mut codes) = (Vec::new(), Vec::with_capacity(rows));
    for (number, zone) in zones.iter().enumerate() {
        let strings: Box<dyn Iterator<Item = Option<&str>>> = match zone.data_type() {
            DataType::Utf8View => Box::new(zone.as_string_view().iter()),
            DataType::Utf8 => Box::new(zone.as_string::<i32>().iter()),
            _ => return Ok(None),
        };
        for (row, string) in strings.enumerate() {
            let code = *known.entry(string).or_insert_with(|| {
                firsts.push((number, row));
                (firsts.len() - 1) as u16
            });
            if firsts.len() > most {
                return Ok(None);
            }
            codes.push(code);
        }
    }
    let values = interleave(&zones.iter().map(AsRef::as_ref).collect::<Vec<_>>(), &firsts)?;
    let values = values.as_string_view_opt().map_or_else(|| Arc::clone(&values), |views| Arc::new(views.gc()));
    let codes = Lanes::narrowest(codes.into_iter().map(u64::from), firsts.len().saturating_sub(1) as u64);
    Ok(Some(ColumnBlock::Dictionary { codes, values }))
}
