//! The IDs of statements and requests: ascending UUIDs of version 7, without a system call for each.
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::crypto::ring;
use uuid::Uuid;

use crate::runtime::clock::now_ms;

/// Of a UUID's bits after its time, those before its variant and those after it.
const HIGH_BITS: u32 = 12;
const LOW_BITS: u32 = 62;
const RANDOM_BITS: u32 = HIGH_BITS + LOW_BITS;
/// Within a millisecond, IDs differ by a random step of so many bits (RFC 9562, "monotonic random").
const STEP_BITS: u32 = 48;
/// IDs whose random bits are fetched at once.
const AT_ONCE: usize = 64;

static SEQUENCE: Mutex<Sequence> = Mutex::new(Sequence { last: 0, random: Vec::new() });

/// A new ID as text. It sorts after all that this function has returned before.
#[doc(hidden)]
#[must_use]
pub fn new_statement_id() -> Arc<str> {
    let id = SEQUENCE.lock().advance(now_ms());
    let mut buffer = Uuid::encode_buffer();
    let text: &str = id.hyphenated().encode_lower(&mut buffer);
    Arc::from(text)
}

struct Sequence {
    /// The time of the last ID, followed by its random bits.
    last: u128,
    /// From the operating system, and not used yet.
    random: Vec<u128>,
}

impl Sequence {
    fn advance(&mut self, now_ms: u64) -> Uuid {
        let random = self.draw();
        self.last = if u128::from(now_ms) > (self.last >> RANDOM_BITS) {
            (u128::from(now_ms) << RANDOM_BITS) | lowest(random, RANDOM_BITS)
        } else {
            self.last + 1 + lowest(random, STEP_BITS)
        };
        let (time, high) = (self.last >> RANDOM_BITS, lowest(self.last >> LOW_BITS, HIGH_BITS));
        Uuid::from_u128((time << 80) | (7 << 76) | (high << 64) | (0b10 << LOW_BITS) | lowest(self.last, LOW_BITS))
    }

    fn draw(&mut self) -> u128 {
        if self.random.is_empty() {
            let mut bytes = [[0_u8; 16]; AT_ONCE];
            if ring::default_provider().secure_random.fill(bytes.as_flattened_mut()).is_ok() {
                self.random.extend(bytes.map(u128::from_le_bytes));
            }
        }
        self.random.pop().unwrap_or_else(|| Uuid::new_v4().as_u128())
    }
}

fn lowest(value: u128, bits: u32) -> u128 {
    value & ((1 << bits) - 1)
}

#[cfg(test)]
mod tests {
    use uuid::Variant;

    use super::*;

    #[test]
    fn ids_have_their_time_and_ascend_also_when_the_clock_goes_back() {
        let mut sequence = Sequence { last: 0, random: Vec::new() };
        let first = sequence.advance(5_250);
        assert_eq!(first.get_timestamp().unwrap().to_unix(), (5, 250_000_000));
        let mut ids = vec![first];
        ids.extend([5_250, 5_251, 9].repeat(AT_ONCE).into_iter().map(|now| sequence.advance(now)));
        assert!(ids.windows(2).all(|pair| pair[0] < pair[1]));
        assert!(ids.iter().all(|id| id.get_version_num() == 7 && id.get_variant() == Variant::RFC4122));

        let text = new_statement_id();
        assert_eq!(Uuid::parse_str(&text).unwrap().to_string(), &*text);
        assert!(text < new_statement_id());
    }
}
