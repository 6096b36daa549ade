//! The compressed chunks of RedisTimeSeries, a variant of the encoding in "Gorilla: A Fast,
//! Scalable, In-Memory Time Series Database" (Pelkonen and others, 2015).
//!
//! ```text
//! chunk = size count bits first-value first-time last-time last-interval last-value
//!         leading trailing data
//! data  = (time value)*           for each sample after the first; lowest bit first
//! time  = 1{n} 0 change           the change of the interval, in 0, 5, 8, 11, 15 or 32 bits
//!       | 1{6} change:64
//! value = 0                       the same value again
//!       | 1 0 bits                its XOR with the last one, between the same zeros as before
//!       | 1 1 leading:5 (len - 1):6 bits
//! ```

use ferric_rdb::Error;
use ferric_rdb::encode::ModuleWriter;
use ferric_rdb::module::Data;
use ferric_values::time_series::Sample;
use ferric_values::time_series::bits::{BitReader, BitWriter};

use super::super::MALFORMED;

/// The widths of a change of the interval, by the number of ones before it.
const CHANGE_BITS: [u32; 7] = [0, 5, 8, 11, 15, 32, 64];
const MAX_LEADING: u32 = 31;
const WINDOW_BITS: u32 = 5 + 6;

/// The zeros around the last XOR that stated them.
#[derive(Clone, Copy)]
struct Window {
    leading: u32,
    trailing: u32,
}

impl Window {
    const INITIAL: Window = Window { leading: 32, trailing: 32 };

    fn len(self) -> u32 {
        u64::BITS - self.leading - self.trailing
    }
}

/// Keeps the lowest `len` bits of a number, and extends their sign.
fn sign_extended(bits: u64, len: u32) -> u64 {
    let unused = u64::BITS - len;
    (bits.checked_shl(unused).unwrap_or(0).cast_signed() >> unused.min(63)).cast_unsigned()
}

/// Writes one chunk. Only the chunk of an empty series may have no samples.
pub(super) fn write(out: &mut ModuleWriter<'_>, samples: &[Sample], min_bytes: usize) {
    let first = samples.first().copied().unwrap_or(Sample { time_ms: 0, value: 0.0 });
    let mut bits = BitWriter::with_capacity(2 * samples.len());
    let mut window = Window::INITIAL;
    let mut previous = first;
    let mut interval = 0u64;
    for &sample in samples.iter().skip(1) {
        let change = (sample.time_ms - previous.time_ms).wrapping_sub(interval);
        interval = sample.time_ms - previous.time_ms;
        let fits = |len: &u32| sign_extended(change, *len) == change;
        let ones = CHANGE_BITS.iter().position(fits).unwrap_or(CHANGE_BITS.len() - 1);
        bits.put((1 << ones) - 1, (ones as u32 + 1).min(CHANGE_BITS.len() as u32 - 1));
        bits.put(change, CHANGE_BITS[ones]);
        put_xor(&mut bits, &mut window, sample.value.to_bits() ^ previous.value.to_bits());
        previous = sample;
    }
    let mut data = bits.bytes().to_vec();
    // Redis reads whole words, also the one behind the last bit.
    data.resize((data.len() + 1).next_multiple_of(8).max(min_bytes), 0);
    out.unsigned([data.len() as u64, samples.len() as u64, bits.bit_len() as u64]);
    out.unsigned([first.value.to_bits(), first.time_ms, previous.time_ms, interval]);
    out.unsigned([previous.value.to_bits(), window.leading.into(), window.trailing.into()]);
    out.string(&data);
}

fn put_xor(bits: &mut BitWriter, window: &mut Window, xor: u64) {
    if xor == 0 {
        return bits.put(0, 1);
    }
    let own =
        Window { leading: xor.leading_zeros().min(MAX_LEADING), trailing: xor.trailing_zeros() };
    let fits = own.leading >= window.leading && own.trailing >= window.trailing;
    if fits && window.len() <= own.len() + WINDOW_BITS {
        bits.put(0b01, 2);
    } else {
        *window = own;
        bits.put(u64::from(0b11 | own.leading << 2 | (own.len() - 1) << 7), 2 + WINDOW_BITS);
    }
    bits.put(xor >> window.trailing, window.len());
}

/// Passes the samples of the next chunk to `add`.
pub(super) fn read(
    data: &mut Data<'_>,
    add: &mut dyn FnMut(Sample) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut header = [0; 10];
    for field in &mut header {
        *field = data.unsigned()?;
    }
    let [_, count, _, mut value_bits, mut time_ms, ..] = header;
    let bytes = data.string()?;
    let mut bits = BitReader::new(&bytes);
    let mut window = Window::INITIAL;
    let mut interval = 0u64;
    for number in 0..count {
        if number > 0 {
            let ones = bits.peek().trailing_ones().min(CHANGE_BITS.len() as u32 - 1);
            bits.skip((ones + 1).min(CHANGE_BITS.len() as u32 - 1));
            let len = CHANGE_BITS[ones as usize];
            interval = interval.wrapping_add(sign_extended(bits.take(len), len));
            time_ms = time_ms.wrapping_add(interval);
            value_bits ^= read_xor(&mut bits, &mut window)?;
        }
        if bits.has_overrun() {
            return Err(MALFORMED);
        }
        add(Sample { time_ms, value: f64::from_bits(value_bits) })?;
    }
    Ok(())
}

fn read_xor(bits: &mut BitReader<'_>, window: &mut Window) -> Result<u64, Error> {
    if bits.take(1) == 0 {
        return Ok(0);
    } else if bits.take(1) == 1 {
        let leading = bits.take(5) as u32;
        let len = bits.take(6) as u32 + 1;
        *window =
            Window { leading, trailing: (u64::BITS - leading).checked_sub(len).ok_or(MALFORMED)? };
    }
    Ok(bits.take(window.len()) << window.trailing)
}
