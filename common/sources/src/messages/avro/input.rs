//! Reads the plain values of one Avro datum.
use arrow::datatypes::{Decimal256Type, DecimalType, TimeUnit, i256};

use super::schema::Integer;

/// Items that a datum may have beyond one for each of its bytes. A `null` takes no space.
const EXTRA_ITEMS: usize = 1024;
const NANOSECONDS_PER_DAY: i64 = 86_400_000_000_000;

/// What is wrong with the data.
pub(super) type Read<T> = Result<T, &'static str>;

pub(super) fn mismatch(cause: &str) -> String {
    format!("the Avro data does not match its schema: {cause}")
}

/// What is left of a datum.
pub(super) struct Input<'a> {
    bytes: &'a [u8],
    items_left: usize,
    /// Of the whole datum.
    pub(super) size: usize,
}

impl<'a> Input<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, items_left: bytes.len() + EXTRA_ITEMS, size: bytes.len() }
    }

    pub(super) fn end(&self) -> Read<()> {
        if self.bytes.is_empty() { Ok(()) } else { Err("bytes follow its end") }
    }

    #[inline]
    pub(super) fn long(&mut self) -> Read<i64> {
        let mut zigzag = 0_u64;
        for (index, byte) in self.bytes.iter().take(10).enumerate() {
            zigzag |= u64::from(byte & 0x7f) << (7 * index);
            if *byte < 0x80 && (index < 9 || *byte <= 1) {
                self.bytes = &self.bytes[index + 1..];
                return Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed());
            }
        }
        Err(if self.bytes.len() < 10 { "it ends too early" } else { "a number has more than 64 bits" })
    }

    /// In the unit of [`Integer::data_type`].
    #[inline]
    pub(super) fn integer(&mut self, meaning: Integer) -> Read<i64> {
        let number = self.long()?;
        match meaning {
            Integer::Date if i32::try_from(number).is_err() => Err("a date has more than 32 bits"),
            Integer::Time(unit) => {
                let nanoseconds = number.saturating_mul(if unit == TimeUnit::Millisecond { 1_000_000 } else { 1000 });
                (0..NANOSECONDS_PER_DAY)
                    .contains(&nanoseconds)
                    .then_some(nanoseconds)
                    .ok_or("a time is not within a day")
            }
            _ => Ok(number),
        }
    }

    #[inline]
    pub(super) fn fixed<const N: usize>(&mut self) -> Read<[u8; N]> {
        let (first, rest) = self.bytes.split_first_chunk::<N>().ok_or("it ends too early")?;
        self.bytes = rest;
        Ok(*first)
    }

    #[inline]
    pub(super) fn boolean(&mut self) -> Read<bool> {
        match self.fixed::<1>()? {
            [byte @ (0 | 1)] => Ok(byte == 1),
            _ => Err("a boolean is neither 0 nor 1"),
        }
    }

    /// Without a `size`, the data has it.
    #[inline]
    pub(super) fn bytes(&mut self, size: Option<usize>) -> Read<&'a [u8]> {
        let size = match size {
            Some(size) => size,
            None => usize::try_from(self.long()?).map_err(|_| "a length is negative")?,
        };
        let (first, rest) = self.bytes.split_at_checked(size).ok_or("it ends too early")?;
        self.bytes = rest;
        Ok(first)
    }

    #[inline]
    pub(super) fn string(&mut self) -> Read<&'a str> {
        std::str::from_utf8(self.bytes(None)?).map_err(|_| "a string is not UTF-8")
    }

    /// One of `count` branches or symbols.
    #[inline]
    pub(super) fn index(&mut self, count: usize) -> Read<usize> {
        let index = usize::try_from(self.long()?).ok().filter(|index| *index < count);
        index.ok_or("a union or an enum has no such index")
    }

    pub(super) fn decimal(&mut self, size: Option<usize>, precision: u8) -> Read<i256> {
        let bytes = self.bytes(size)?;
        let sign = if bytes.first().is_some_and(|first| *first >= 0x80) { 0xff } else { 0 };
        let (excess, digits) = bytes.split_at(bytes.len().saturating_sub(32));
        let mut wide = [sign; 32];
        wide[32 - digits.len()..].copy_from_slice(digits);
        let number = i256::from_be_bytes(wide);
        let fits = excess.iter().all(|byte| *byte == sign) && (wide[0] >= 0x80) == (sign != 0);
        let fits = fits && Decimal256Type::is_valid_decimal_precision(number, precision);
        fits.then_some(number).ok_or("a decimal has more digits than its precision")
    }

    /// The 16 bytes of a UUID, in its text form.
    pub(super) fn uuid(&mut self) -> Read<String> {
        let digits = hex::encode(self.fixed::<16>()?);
        Ok([&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-"))
    }

    /// The number of items in the next block of an array or a map; 0 at its end.
    pub(super) fn block(&mut self) -> Read<usize> {
        let count = self.long()?;
        if count < 0 {
            // The block's size in bytes.
            self.long()?;
        }
        let count = usize::try_from(count.unsigned_abs()).ok().filter(|count| *count <= self.items_left);
        let count = count.ok_or("an array or a map has more items than the message has room for")?;
        self.items_left -= count;
        Ok(count)
    }
}
