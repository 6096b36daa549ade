//! Double precision: scores, coordinates and other numbers that Redis keeps as C's `double`.

use super::binary::{Format, Number};
use super::spelling::{Spelling, read};

/// 53 bits of significand, 11 of exponent.
const FORMAT: Format = Format { precision: 53, min_exponent: -1_074, max_exponent: 971 };

/// Longer texts are not read: no number needs them, and their cost would grow without bound.
const MAX_TEXT: usize = 1 << 20;

/// Parses a `double` as Redis does: `strtod` with no leading white space and no trailing bytes.
/// `None` for invalid syntax, NaN or a number out of range. Infinities are spelled `inf` or
/// `infinity`.
pub fn parse_f64(text: &[u8]) -> Option<f64> {
    if text.len() > MAX_TEXT {
        return None;
    }
    if let Some(number) = parse_plain(text) {
        return Some(number);
    }
    let number = match FORMAT.parse(text)? {
        Number::Infinite { negative: false } => return Some(f64::INFINITY),
        Number::Infinite { negative: true } => return Some(f64::NEG_INFINITY),
        Number::Finite(number) => number,
    };
    let hidden = 1u64 << (FORMAT.precision - 1);
    let biased = if number.significand & hidden == 0 {
        0
    } else {
        (number.exponent - FORMAT.min_exponent + 1) as u64
    };
    let sign = u64::from(number.negative) << 63;
    let fraction = number.significand & (hidden - 1);
    Some(f64::from_bits(sign | biased << (FORMAT.precision - 1) | fraction))
}

/// Fast path for short texts of digits with an optional sign and point, which is most client input.
/// The standard library also rounds these correctly, and is much faster.
#[inline]
fn parse_plain(text: &[u8]) -> Option<f64> {
    const MAX_PLAIN: usize = 32;
    // The conversion rounds as the parser would.
    if let Some(whole) = super::parse_i64(text) {
        return Some(whole as f64);
    }
    let plain = |byte: &u8| matches!(byte, b'0'..=b'9' | b'.' | b'-' | b'+');
    if text.len() > MAX_PLAIN || !text.iter().all(plain) {
        return None;
    }
    str::from_utf8(text).ok()?.parse().ok()
}

/// Parses the whole text as C's `strtod` does: leading white space is allowed, overflow gives
/// infinity, and underflow or an empty text gives 0. A NUL byte ends the text. `None` for invalid
/// syntax or NaN. Score ranges use this grammar.
pub fn parse_strtod(text: &[u8]) -> Option<f64> {
    let text = text.split(|&byte| byte == 0).next().unwrap_or_default();
    if text.is_empty() {
        return Some(0.0);
    }
    let is_space = |byte: &u8| matches!(byte, b' ' | b'\t'..=b'\r');
    let start = text.iter().position(|byte| !is_space(byte))?;
    let text = &text[start..];
    parse_f64(text).or_else(|| parse_out_of_range(text))
}

/// Infinity or 0 for a number that is too large or too small for a double.
fn parse_out_of_range(text: &[u8]) -> Option<f64> {
    if text.len() > MAX_TEXT {
        return None;
    }
    let (negative, large) = match read(text)? {
        Spelling::Infinity { negative } => (negative, true),
        Spelling::Decimal { negative, digits, exponent } => {
            (negative, exponent.saturating_add(digits.len() as i64) > 0)
        }
        Spelling::Hexadecimal { negative, significand, exponent, .. } => {
            let bits = i64::from(u128::BITS - significand.leading_zeros());
            (negative, exponent.saturating_add(bits) > 0)
        }
    };
    let magnitude = if large { f64::INFINITY } else { 0.0 };
    Some(if negative { -magnitude } else { magnitude })
}

/// The shortest digits of a double as RedisTimeSeries writes them: plainly from 1 up to 2^52, and
/// otherwise with an exponent, as in `1E-1`.
pub fn format_scientific(number: f64, out: &mut Vec<u8>) {
    const MAX_PLAIN: f64 = (1u64 << 52) as f64;
    let size = number.abs();
    if size == 0.0 || (1.0..MAX_PLAIN).contains(&size) {
        let mut buffer = ryu::Buffer::new();
        let text = buffer.format_finite(number);
        out.extend_from_slice(text.strip_suffix(".0").unwrap_or(text).as_bytes());
    } else if number.is_nan() {
        out.extend_from_slice(b"NaN");
    } else if number.is_infinite() {
        out.extend_from_slice(if number > 0.0 { b"Infinity" } else { b"-Infinity" });
    } else {
        let start = out.len();
        std::io::Write::write_fmt(out, format_args!("{number:E}")).expect("a vector takes all");
        // A larger integer is plain too if its shortest digits reach to its end.
        let digits = out[start..].iter().filter(|byte| byte.is_ascii_digit()).count();
        if matches!(
            (&out[start..], digits),
            ([.., b'E', b'1', b'5'], 18) | ([.., b'E', b'1', b'6'], 19)
        ) {
            let plain: Vec<u8> = out.drain(start..).take_while(|byte| *byte != b'E').collect();
            out.extend(plain.into_iter().filter(|byte| *byte != b'.'));
        }
    }
}

/// A double with 17 significant digits, as C's `%.17g` prints it.
pub fn format_17(number: f64) -> String {
    format_general::<17>(number)
}

/// A double with `DIGITS` significant digits, as C's `%.*g` prints it.
pub fn format_general<const DIGITS: usize>(number: f64) -> String {
    if !number.is_finite() {
        return if number.is_nan() { "nan".into() } else { format!("{number}") };
    }
    let scientific = format!("{number:.*e}", DIGITS - 1);
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let trimmed = |text: &str| text.trim_end_matches('0').trim_end_matches('.').to_owned();
    if (-4..DIGITS as i32).contains(&exponent) {
        let decimals = (DIGITS as i32 - 1 - exponent) as usize;
        let text = format!("{number:.decimals$}");
        return if decimals > 0 { trimmed(&text) } else { text };
    }
    let sign = if exponent < 0 { '-' } else { '+' };
    format!("{}e{sign}{:02}", trimmed(mantissa), exponent.abs())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn seventeen_digits_as_printf_prints_them() {
        for (number, expected) in [
            (0.0, "0"),
            (-0.0, "-0"),
            (3.0, "3"),
            (0.1, "0.10000000000000001"),
            (1e16, "10000000000000000"),
            (1e17, "1e+17"),
            (1.5e-5, "1.5e-05"),
            (0.0001, "0.0001"),
            (-123456.789, "-123456.789"),
            (f64::INFINITY, "inf"),
            (f64::NEG_INFINITY, "-inf"),
        ] {
            assert_eq!(format_17(number), expected);
        }
    }

    #[test]
    fn spellings() {
        for (text, value) in [
            ("1", 1.0),
            ("-1.5e3", -1500.0),
            (".5", 0.5),
            ("0x1.8p1", 3.0),
            ("5e-324", 5e-324),
            ("1.7976931348623157e308", f64::MAX),
            ("2.2250738585072014e-308", f64::MIN_POSITIVE),
            ("2.2250738585072011e-308", 2.225_073_858_507_201e-308),
            ("inf", f64::INFINITY),
            ("-Infinity", f64::NEG_INFINITY),
            ("9007199254740993", 9_007_199_254_740_992.0),
            ("9007199254740993.00000000000000000000000001", 9_007_199_254_740_994.0),
        ] {
            assert_eq!(parse_f64(text.as_bytes()), Some(value), "{text}");
        }
        for text in ["", "nan", "1e309", "1e-400", " 1", "1 ", "abc", "1.7976931348623159e308"] {
            assert_eq!(parse_f64(text.as_bytes()), None, "{text}");
        }
        assert!(parse_f64(b"-0").is_some_and(|zero| zero.is_sign_negative()));
    }

    #[test]
    fn parse_strtod_matches_c() {
        for (text, value) in [
            ("", 0.0),
            (" \t\n\x0b\x0c\r-1.5", -1.5),
            ("1\0x", 1.0),
            ("1e400", f64::INFINITY),
            ("-0x1p5000", f64::NEG_INFINITY),
            ("1e-400", 0.0),
            ("0x1p-5000", 0.0),
            ("+inf", f64::INFINITY),
            ("5e-324", 5e-324),
        ] {
            assert_eq!(parse_strtod(text.as_bytes()), Some(value), "{text:?}");
        }
        for text in [" ", "nan", "1 ", "(1", "--1", "1e", "."] {
            assert_eq!(parse_strtod(text.as_bytes()), None, "{text:?}");
        }
        assert!(parse_strtod(b"-1e-400").is_some_and(|zero| zero.is_sign_negative()));
    }

    proptest! {
        #[test]
        fn any_double_round_trips(bits: u64) {
            let value = f64::from_bits(bits);
            prop_assume!(!value.is_nan());
            prop_assert_eq!(parse_f64(format!("{value:e}").as_bytes()), Some(value));
        }

        #[test]
        fn agrees_with_the_standard_library(whole in "[0-9]{1,25}", part in "[0-9]{0,25}", ten in -330i32..310) {
            let text = format!("{whole}.{part}e{ten}");
            let expected: f64 = text.parse().expect("a number");
            let zero = whole.bytes().chain(part.bytes()).all(|byte| byte == b'0');
            let in_range = expected.is_finite() && (expected != 0.0 || zero);
            prop_assert_eq!(parse_f64(text.as_bytes()), in_range.then_some(expected));
        }
    }
}
