//! Doubles with a fixed number of decimals. The standard library often needs big numbers for that.

/// 10 to this power times a significand fits 128 bits.
const MAX_DECIMALS: usize = 19;

/// The same as `format!("{value:.decimals$}")`.
pub fn format_fixed(value: f64, decimals: usize) -> String {
    let Some(scaled) = scale(value.abs(), decimals) else { return format!("{value:.decimals$}") };
    let mut buffer = itoa::Buffer::new();
    let digits = buffer.format(scaled);
    let (whole, fraction) = digits.split_at(digits.len().saturating_sub(decimals));
    let mut text = String::with_capacity(whole.len() + decimals + "-0.".len());
    if value.is_sign_negative() {
        text.push('-');
    }
    text.push_str(if whole.is_empty() { "0" } else { whole });
    if decimals > 0 {
        text.push('.');
        text.extend(std::iter::repeat_n('0', decimals - fraction.len()));
        text.push_str(fraction);
    }
    text
}

/// A magnitude times 10 to the power of `decimals`, rounded half to even. `None` if too large.
fn scale(magnitude: f64, decimals: usize) -> Option<u64> {
    const FRACTION_BITS: u32 = f64::MANTISSA_DIGITS - 1;
    const EXPONENT_BIAS: u32 = 1023;
    let bits = magnitude.to_bits();
    let shift = (EXPONENT_BIAS + FRACTION_BITS).checked_sub((bits >> FRACTION_BITS) as u32)?;
    if shift == 0 || decimals > MAX_DECIMALS {
        return None;
    }
    if shift >= u128::BITS {
        return Some(0);
    }
    let significand = bits % (1 << FRACTION_BITS) + (1 << FRACTION_BITS);
    let exact = u128::from(significand) * u128::from(10u64.pow(decimals as u32));
    let odd = exact >> shift & 1;
    u64::try_from((exact + (1 << (shift - 1)) - 1 + odd) >> shift).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_text_is_that_of_the_standard_library(bits: u64, angle in -180.0..180.0, tie: i8) {
            let ties = f64::from(tie) / 32.0;
            for value in [f64::from_bits(bits), angle, angle * 1e-17, ties, -0.0, f64::NAN] {
                for decimals in [0, 2, 4, 17, 19, 20] {
                    prop_assert_eq!(format_fixed(value, decimals), format!("{value:.decimals$}"));
                }
            }
        }
    }
}
