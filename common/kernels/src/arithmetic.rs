//! Integer and decimal arithmetic in 64 bits, without a check for each row.
//!
//! A column has a *magnitude*: a number that no absolute value in it exceeds. The magnitude of a result follows from
//! those of the operands, and the result is exact if that fits 63 bits.
use crate::dispatch::vectorized;

/// A column of integers, or of unscaled decimals.
#[derive(Clone, Copy)]
pub enum Integers<'a> {
    I8(&'a [i8]),
    I16(&'a [i16]),
    I32(&'a [i32]),
    I64(&'a [i64]),
    I128(&'a [i128]),
}

impl Integers<'_> {
    pub(crate) fn rows(self) -> usize {
        match self {
            Self::I8(values) => values.len(),
            Self::I16(values) => values.len(),
            Self::I32(values) => values.len(),
            Self::I64(values) => values.len(),
            Self::I128(values) => values.len(),
        }
    }
}

/// What [`load`] returns, without the copy. `None` for 128 bits, where a second pass would cost more than the copy.
pub fn magnitude(values: Integers<'_>) -> Option<u64> {
    let bits = vectorized!(match values {
        Integers::I8(values) => Some(values.iter().fold(0_i8, |bits, &v| bits | (v ^ (v >> 7))) as u64),
        Integers::I16(values) => Some(values.iter().fold(0_i16, |bits, &v| bits | (v ^ (v >> 15))) as u64),
        Integers::I32(values) => Some(values.iter().fold(0_i32, |bits, &v| bits | (v ^ (v >> 31))) as u64),
        Integers::I64(values) => Some(values.iter().fold(0_i64, |bits, &v| bits | (v ^ (v >> 63))) as u64),
        Integers::I128(_) => None,
    });
    Some(bits? + 1)
}

#[inline(always)]
fn copy<T: Copy + Into<i64>>(values: &[T], out: &mut [i64]) -> u64 {
    let mut bits = 0_i64;
    for (out, &value) in out.iter_mut().zip(values) {
        *out = value.into();
        bits |= *out ^ (*out >> 63);
    }
    bits as u64 + 1
}

/// Copies the values and returns their magnitude, if they fit.
pub fn load(values: Integers<'_>, out: &mut [i64]) -> Option<u64> {
    vectorized!(match values {
        Integers::I8(values) => Some(copy(values, out)),
        Integers::I16(values) => Some(copy(values, out)),
        Integers::I32(values) => Some(copy(values, out)),
        Integers::I64(values) => Some(copy(values, out)),
        Integers::I128(values) => copy_halves(halves(values), out),
    })
}

/// The values as pairs of words, in the machine's order.
#[inline(always)]
#[expect(unsafe_code, reason = "the compiler does not vectorize loads of 128 bits")]
fn halves(values: &[i128]) -> &[[i64; 2]] {
    // SAFETY: both types have 16 bytes and no invalid values, and the pair needs no stricter alignment.
    unsafe { std::slice::from_raw_parts(values.as_ptr().cast(), values.len()) }
}

const LOW: usize = cfg!(target_endian = "big") as usize;
const HIGH: usize = 1 - LOW;

#[inline(always)]
fn copy_halves(values: &[[i64; 2]], out: &mut [i64]) -> Option<u64> {
    let (mut bits, mut excess) = (0_i64, 0_i64);
    for (out, value) in out.iter_mut().zip(values) {
        *out = value[LOW];
        bits |= value[LOW] ^ value[HIGH];
        excess |= value[HIGH] ^ (value[LOW] >> 63);
    }
    (excess == 0).then_some((bits as u64).wrapping_add(1))
}

/// Whether all values fit an `i64`.
pub fn fit_64_bits(values: &[i128]) -> bool {
    vectorized!(halves(values).iter().fold(0_i64, |excess, value| excess | (value[HIGH] ^ (value[LOW] >> 63)))) == 0
}

/// The least `n` for which all values are in `-2^n..2^n`.
pub fn bits_of_32(values: &[i32]) -> u32 {
    i32::BITS - vectorized!(values.iter().fold(0_i32, |bits, &v| bits | (v ^ (v >> 31)))).leading_zeros()
}

/// As [`bits_of_32`].
pub fn bits_of_64(values: &[i64]) -> u32 {
    i64::BITS - vectorized!(values.iter().fold(0_i64, |bits, &v| bits | (v ^ (v >> 63)))).leading_zeros()
}

/// `factor * value + offset`, for each value of a column.
#[derive(Clone, Copy)]
pub struct Operand<'a> {
    pub values: &'a [i64],
    /// Of `values`.
    pub magnitude: u64,
    pub factor: i64,
    pub offset: i64,
}

impl Operand<'_> {
    fn bound(&self) -> u64 {
        self.magnitude.saturating_mul(self.factor.unsigned_abs()).saturating_add(self.offset.unsigned_abs())
    }

    /// Whether it can be multiplied in 32 bits, which is one vector instruction instead of seven.
    fn is_narrow(&self) -> bool {
        (self.magnitude | self.factor.unsigned_abs() | self.bound()) >> 31 == 0
    }

    #[inline(always)]
    fn of<const NARROW: bool>(&self, value: i64) -> i64 {
        product::<NARROW>(value, self.factor).wrapping_add(self.offset)
    }
}

#[inline(always)]
fn product<const NARROW: bool>(a: i64, b: i64) -> i64 {
    if NARROW { i64::from(a as i32).wrapping_mul(i64::from(b as i32)) } else { a.wrapping_mul(b) }
}

/// What [`combine`] computes.
#[derive(Clone, Copy)]
pub enum Combination<'a> {
    Sum,
    Product,
    /// The second operand where this is 1, and the first where it is 0.
    Choice(&'a [i64]),
}

/// Writes the results, and returns their magnitude.
pub fn combine(how: Combination<'_>, a: Operand<'_>, b: Operand<'_>, out: &mut [i64]) -> u64 {
    if a.is_narrow() && b.is_narrow() {
        vectorized!(combine_as::<true>(how, a, b, out));
    } else {
        vectorized!(combine_as::<false>(how, a, b, out));
    }
    match how {
        Combination::Sum => a.bound().saturating_add(b.bound()),
        Combination::Product => a.bound().saturating_mul(b.bound()),
        Combination::Choice(_) => a.bound().max(b.bound()),
    }
}

#[inline(always)]
fn combine_as<const NARROW: bool>(how: Combination<'_>, a: Operand<'_>, b: Operand<'_>, out: &mut [i64]) {
    let rows = out.iter_mut().zip(a.values.iter().zip(b.values));
    match how {
        Combination::Sum => {
            for (out, (&x, &y)) in rows {
                *out = a.of::<NARROW>(x).wrapping_add(b.of::<NARROW>(y));
            }
        }
        Combination::Product => {
            for (out, (&x, &y)) in rows {
                *out = product::<NARROW>(a.of::<NARROW>(x), b.of::<NARROW>(y));
            }
        }
        // Most branches are a column or a constant, and need no multiplication.
        Combination::Choice(flags) if matches!((a.factor, b.factor), (0 | 1, 0 | 1)) => {
            let (a_mask, b_mask) = (-a.factor, -b.factor);
            for ((out, (&x, &y)), flag) in rows.zip(flags) {
                let first = flag.wrapping_sub(1);
                *out = ((x & a_mask).wrapping_add(a.offset) & first) | ((y & b_mask).wrapping_add(b.offset) & !first);
            }
        }
        Combination::Choice(flags) => {
            for ((out, (&x, &y)), flag) in rows.zip(flags) {
                let first = flag.wrapping_sub(1);
                *out = (a.of::<NARROW>(x) & first) | (b.of::<NARROW>(y) & !first);
            }
        }
    }
}

/// Writes 1 for each bit that is not set, and 0 for the others.
pub fn flag_unset(bits: &[u64], flags: &mut [i64]) {
    vectorized!(for (flags, &word) in flags.chunks_mut(64).zip(bits) {
        for (bit, flag) in flags.iter_mut().enumerate() {
            *flag = ((!word >> bit) & 1) as i64;
        }
    });
}

/// Sets the values whose flag is 1 to 0.
pub fn clear_flagged(flags: &[i64], values: &mut [i64]) {
    vectorized!(for (value, flag) in values.iter_mut().zip(flags) {
        *value &= flag.wrapping_sub(1);
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatch::at_each_level;

    fn near_powers(bits: u32) -> impl Iterator<Item = i128> {
        (0..bits).map(|n| 1_i128 << n).flat_map(|power| [power, power - 1, -power, -power - 1])
    }

    #[test]
    fn one_large_value_shows_in_the_magnitude() {
        at_each_level(|| {
            for (case, value) in near_powers(127).enumerate() {
                let (mut values, mut out) = ([0_i128; 67], [0_i64; 67]);
                values[case % 67] = value;
                let (magnitude, fits) = (load(Integers::I128(&values), &mut out), i64::try_from(value).is_ok());
                assert_eq!((magnitude.is_some(), fit_64_bits(&values)), (fits, fits));
                let Some(found) = magnitude else { continue };
                assert_eq!((out.map(i128::from), i128::from(found)), (values, (value + 1).max(-value)));
                let bits = bits_of_64(&out);
                assert_eq!(1 << bits, found.next_power_of_two());
                let (a, b, c) = (out.map(|v| v as i8), out.map(|v| v as i16), out.map(|v| v as i32));
                assert!(bits > 31 || bits_of_32(&c) == bits);
                let forms = [Integers::I8(&a), Integers::I16(&b), Integers::I32(&c), Integers::I64(&out)];
                for (form, width) in forms.into_iter().zip([8, 16, 32, 64]) {
                    let mut again = [0; 67];
                    assert!(bits >= width || (load(form, &mut again) == magnitude && again == out));
                    assert!(bits >= width || super::magnitude(form) == magnitude);
                }
            }
        });
    }

    #[test]
    fn results_are_exact_if_their_magnitude_fits() {
        at_each_level(|| {
            let (mut flags, mut out) = ([0_i64; 70], [7_i64; 70]);
            flag_unset(&[!6, !1], &mut flags);
            clear_flagged(&flags, &mut out);
            assert!(
                (0..70).all(|row| (flags[row], out[row]) == if [1, 2, 64].contains(&row) { (1, 0) } else { (0, 7) })
            );
            for (x, y) in near_powers(62).flat_map(|x| near_powers(34).map(move |y| (x, y))) {
                let a = Operand { values: &[x as i64; 70], magnitude: x.unsigned_abs() as u64, factor: 1, offset: 0 };
                let b = Operand { values: &[y as i64; 70], magnitude: y.unsigned_abs() as u64, factor: -2, offset: 1 };
                combine(Combination::Choice(&flags), a, Operand { factor: 0, ..b }, &mut out);
                assert_eq!(out, flags.map(|flag| if flag == 0 { x as i64 } else { 1 }));
                let y = 1 - 2 * y;
                for (how, exact) in [
                    (Combination::Sum, [x + y; 2]),
                    (Combination::Product, [x * y; 2]),
                    (Combination::Choice(&flags), [x, y]),
                ] {
                    let magnitude = combine(how, a, b, &mut out);
                    if magnitude >> 63 == 0 {
                        assert_eq!(out.map(i128::from), flags.map(|flag| exact[flag as usize]));
                        assert!(out.iter().all(|value| value.unsigned_abs() <= magnitude));
                    }
                }
            }
        });
    }
}
