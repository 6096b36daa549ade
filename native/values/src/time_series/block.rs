//! Compresses up to [`MAX_SAMPLES`] consecutive samples.
//!
//! ```text
//! block  = plan:8 first-value:64 (time value)*     bits; the block's summary has the first time
//! time   = nothing                                 if the plan says that all intervals are equal
//!        | 0                                       the same interval again
//!        | 1 number                                the change of the interval
//! value  = 0                                       the same value again
//!        | 1 number                                the change of its integer under the plan's scale
//!        | 1 0{10} 1{7} bits:64                    a value that the scale cannot express
//! number = 0{q} 1 remainder:k                      a Rice code, for a quotient q below 10
//!        | 0{10} len:7 bits:len
//! ```
//!
//! Changes are mapped to 0, -1, 1, -2 … first. `k` follows the lengths of the previous numbers.

use ferric_engine::Malformed;
use smallvec::SmallVec;

use super::Sample;
use super::bits::{BitReader, BitWriter};
use super::part::Summary;

/// Maximum samples in a block. A late sample costs as much as encoding its block again.
pub(super) const MAX_SAMPLES: usize = 512;

const ESCAPE_ZEROS: u32 = 10;
const LEN_BITS: u32 = 7;
/// In place of a length: a value follows as it is.
const UNSCALED: u64 = (1 << LEN_BITS) - 1;

const MANTISSA_BITS: u8 = 52;
const SIGN: u64 = 1 << 63;
/// Each of them is exactly a double.
const POWERS_OF_TEN: [f64; 19] = [
    1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16,
    1e17, 1e18,
];
/// Every integer up to this one is exactly a double.
const MAX_EXACT: f64 = (1u64 << 53) as f64;
/// About this many values of a block suggest its decimal scales.
const PROBED_VALUES: usize = 16;

/// Bits of a plan's byte. The others hold the parameter of its scale.
const REGULAR: u8 = 0x80;
const BINARY: u8 = 0x40;

/// How values become integers that restore their exact bits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scale {
    /// The value without its decimal point, which has so many digits behind it.
    Decimal(u8),
    /// The bits of the double without so many trailing zeros, and with the sign last.
    Binary(u8),
}

impl Scale {
    #[inline]
    fn integer(self, value: f64) -> Option<u64> {
        let bits = value.to_bits();
        let integer = match self {
            Scale::Decimal(digits) => {
                let scaled = value * POWERS_OF_TEN[usize::from(digits)];
                let rounded = (scaled + 0.5f64.copysign(scaled)) as i64;
                (scaled.abs() < MAX_EXACT).then_some(rounded.cast_unsigned())?
            }
            Scale::Binary(zeros) => (bits & !SIGN) >> zeros << 1 | bits >> 63,
        };
        (self.value(integer).to_bits() == bits).then_some(integer)
    }

    #[inline(always)]
    fn value(self, integer: u64) -> f64 {
        match self {
            Scale::Decimal(digits) => {
                integer.cast_signed() as f64 / POWERS_OF_TEN[usize::from(digits)]
            }
            Scale::Binary(zeros) => f64::from_bits(integer >> 1 << zeros | integer << 63),
        }
    }

    /// The scales that are worth a try for these samples.
    fn candidates(samples: &[Sample]) -> SmallVec<Scale, 3> {
        let fewest_digits = |sample: &Sample| {
            let mut all = 0..POWERS_OF_TEN.len() as u8;
            all.find(|digits| Scale::Decimal(*digits).integer(sample.value).is_some())
        };
        // The newest sample is often the reason for a new plan.
        let probed = samples.iter().rev().step_by(samples.len().div_ceil(PROBED_VALUES).max(1));
        let mut digits: SmallVec<u8, PROBED_VALUES> = probed.filter_map(fewest_digits).collect();
        digits.sort_unstable();
        let decimal = digits.last().into_iter().chain(digits.get(digits.len() * 3 / 4));
        let mut scales: SmallVec<Scale, 3> = decimal.map(|it| Scale::Decimal(*it)).collect();
        scales.dedup();
        let used_bits = samples.iter().fold(0, |bits, sample| bits | sample.value.to_bits());
        scales.push(Scale::Binary((used_bits.trailing_zeros() as u8).min(MANTISSA_BITS)));
        scales
    }
}

/// What holds for a whole block.
#[derive(Clone, Copy)]
struct Plan {
    scale: Scale,
    /// All intervals are equal.
    is_regular: bool,
}

impl Plan {
    fn to_byte(self) -> u8 {
        let scale = match self.scale {
            Scale::Decimal(digits) => digits,
            Scale::Binary(zeros) => BINARY | zeros,
        };
        scale | if self.is_regular { REGULAR } else { 0 }
    }

    fn of_byte(byte: u8) -> Result<Plan, Malformed> {
        let parameter = byte & !(REGULAR | BINARY);
        let scale = match byte & BINARY != 0 {
            true if parameter <= MANTISSA_BITS => Scale::Binary(parameter),
            false if usize::from(parameter) < POWERS_OF_TEN.len() => Scale::Decimal(parameter),
            _ => return Err(Malformed),
        };
        Ok(Plan { scale, is_regular: byte & REGULAR != 0 })
    }
}

/// A Rice code that adapts to the numbers of one column.
#[derive(Clone, Copy, Default)]
struct Code {
    /// The recent length of the numbers, in sixteenths of a bit.
    recent_len: u32,
}

impl Code {
    #[inline(always)]
    fn remainder_bits(self) -> u32 {
        ((self.recent_len + 4) / 16).min(63)
    }

    #[inline(always)]
    fn follow(&mut self, number: u64) {
        self.recent_len = (3 * self.recent_len + 16 * (u64::BITS - number.leading_zeros())) / 4;
    }

    /// Writes the bit that announces a change, and its number.
    #[inline]
    fn put(&mut self, out: &mut BitWriter, change: u64) {
        let number = change << 1 ^ (change.cast_signed() >> 63).cast_unsigned();
        let remainder_bits = self.remainder_bits();
        let quotient = number >> remainder_bits;
        if quotient < ESCAPE_ZEROS.into() {
            out.put(1 | 2 << quotient, quotient as u32 + 2);
            out.put(number, remainder_bits);
            return self.follow(number);
        }
        let len = u64::BITS - number.leading_zeros();
        put_escape(out, len.into());
        out.put(number, len);
        self.recent_len = 16 * len;
    }

    #[inline(always)]
    fn read(&mut self, input: &mut BitReader<'_>) -> Change {
        let word = input.peek();
        if word & 1 == 0 {
            input.skip(1);
            return Change::None;
        }
        let quotient = (word >> 1).trailing_zeros();
        let number = if quotient < ESCAPE_ZEROS {
            input.skip(quotient + 2);
            let remainder_bits = self.remainder_bits();
            let number = u64::from(quotient) << remainder_bits | input.take(remainder_bits);
            self.follow(number);
            number
        } else {
            input.skip(1 + ESCAPE_ZEROS);
            let len = input.take(LEN_BITS) as u32;
            if len > u64::BITS {
                return Change::Unscaled(input.take(u64::BITS));
            }
            self.recent_len = 16 * len;
            input.take(len)
        };
        Change::By(number >> 1 ^ (number & 1).wrapping_neg())
    }
}

fn put_escape(out: &mut BitWriter, len: u64) {
    out.put(1 | len << (1 + ESCAPE_ZEROS), 1 + ESCAPE_ZEROS + LEN_BITS);
}

enum Change {
    None,
    By(u64),
    Unscaled(u64),
}

/// A block that takes further samples.
#[derive(Clone)]
pub(super) struct Encoder {
    pub summary: Summary,
    bits: BitWriter,
    plan: Plan,
    times: Code,
    values: Code,
    interval: u64,
    value_bits: u64,
    integer: u64,
    /// The values that its scales could not express, under all its plans.
    misfits: u32,
}

impl Encoder {
    /// The shortest encoding of these samples, which are in order. There is at least one.
    pub(super) fn of(samples: &[Sample]) -> Encoder {
        let all = Scale::candidates(samples).into_iter().map(|it| Encoder::scaled(samples, it));
        all.min_by_key(|it| it.bits.bit_len()).expect("the binary scale is always a candidate")
    }

    /// Other samples with this block's scale, which saves the search for one.
    pub(super) fn with_samples(&self, samples: &[Sample]) -> Encoder {
        Encoder::scaled(samples, self.plan.scale)
    }

    fn scaled(samples: &[Sample], scale: Scale) -> Encoder {
        let mut intervals = samples.windows(2).map(|pair| pair[1].time_ms - pair[0].time_ms);
        let first_interval = intervals.next();
        let plan = Plan { scale, is_regular: intervals.all(|it| Some(it) == first_interval) };
        let first = samples[0];
        let mut bits = BitWriter::with_capacity(samples.len());
        bits.put(plan.to_byte().into(), u8::BITS);
        bits.put(first.value.to_bits(), u64::BITS);
        let mut encoder = Encoder {
            summary: Summary::of(first),
            bits,
            plan,
            times: Code::default(),
            values: Code::default(),
            interval: 0,
            value_bits: first.value.to_bits(),
            integer: scale.integer(first.value).unwrap_or(0),
            misfits: 0,
        };
        samples[1..].iter().for_each(|sample| encoder.put(*sample));
        encoder
    }

    /// Adds a sample that is newer than all others.
    #[inline]
    pub(super) fn push(&mut self, sample: Sample) {
        let interval = sample.time_ms - self.summary.last_ms;
        if self.plan.is_regular && self.summary.count > 1 && interval != self.interval {
            return self.plan_again(Some(sample));
        }
        let misfits = self.misfits;
        self.put(sample);
        // Ever more seldom, so that values which no scale suits cost a bounded amount of work.
        if self.misfits != misfits && self.misfits.is_power_of_two() {
            self.plan_again(None);
        }
    }

    #[cold]
    fn plan_again(&mut self, sample: Option<Sample>) {
        let mut samples = self.samples();
        samples.extend(sample);
        *self = Encoder { misfits: self.misfits, ..Encoder::of(&samples) };
    }

    #[inline]
    fn put(&mut self, sample: Sample) {
        let interval = sample.time_ms - self.summary.last_ms;
        match interval.wrapping_sub(self.interval) {
            _ if self.plan.is_regular => {}
            0 => self.bits.put(0, 1),
            change => self.times.put(&mut self.bits, change),
        }
        self.interval = interval;
        self.summary.append(&Summary::of(sample));
        if sample.value.to_bits() == self.value_bits {
            return self.bits.put(0, 1);
        }
        self.value_bits = sample.value.to_bits();
        if let Some(integer) = self.plan.scale.integer(sample.value) {
            self.values.put(&mut self.bits, integer.wrapping_sub(self.integer));
            self.integer = integer;
        } else {
            put_escape(&mut self.bits, UNSCALED);
            self.bits.put(self.value_bits, u64::BITS);
            self.misfits += 1;
        }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        self.bits.bytes()
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.bits.heap_bytes()
    }

    pub(super) fn samples(&self) -> Vec<Sample> {
        let mut samples = Vec::new();
        decode(&self.summary, self.bytes(), &mut samples).expect("it has written these bits");
        samples
    }
}

/// Appends a block's samples. Their times increase from the summary's first to its last.
pub(super) fn decode(
    summary: &Summary,
    bytes: &[u8],
    out: &mut Vec<Sample>,
) -> Result<(), Malformed> {
    if summary.count > MAX_SAMPLES as u64 {
        return Err(Malformed);
    }
    let mut input = BitReader::new(bytes);
    let Plan { scale, is_regular } = Plan::of_byte(input.take(u8::BITS) as u8)?;
    let mut sample =
        Sample { time_ms: summary.first_ms, value: f64::from_bits(input.take(u64::BITS)) };
    let mut integer = scale.integer(sample.value).unwrap_or(0);
    let mut interval = match is_regular {
        true => (summary.last_ms - summary.first_ms) / (summary.count - 1).max(1),
        false => 0,
    };
    let mut times = Code::default();
    let mut values = Code::default();
    let mut is_ordered = true;
    out.reserve(summary.count as usize + 1);
    out.push(sample);
    out.extend((1..summary.count).map(|_| {
        if !is_regular && let Change::By(change) = times.read(&mut input) {
            interval = interval.wrapping_add(change);
        }
        let time_ms = sample.time_ms.wrapping_add(interval);
        is_ordered &= time_ms > sample.time_ms;
        sample.time_ms = time_ms;
        match values.read(&mut input) {
            Change::None => {}
            Change::By(change) => {
                integer = integer.wrapping_add(change);
                sample.value = scale.value(integer);
            }
            Change::Unscaled(bits) => sample.value = f64::from_bits(bits),
        }
        sample
    }));
    let is_valid = is_ordered && sample.time_ms == summary.last_ms && !input.has_overrun();
    if is_valid { Ok(()) } else { Err(Malformed) }
}
