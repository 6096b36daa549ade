//! Numbers as C's `printf` and `strtod` write and read them.

use std::io::Write as _;

/// Appends a number with at most `digits` significant digits (up to 17), as `%.*g` prints it.
pub(crate) fn write_general(out: &mut Vec<u8>, number: f64, digits: usize) {
    /// Integers below this are written in full if at least 14 digits are allowed.
    const PLAIN_INTEGER_LIMIT: f64 = 1e14;
    if number.fract() == 0.0 && number.abs() < PLAIN_INTEGER_LIMIT && digits >= 14 {
        return write_integer(out, number as i64, number.is_sign_negative());
    }
    if !number.is_finite() {
        let text: &[u8] = match (number.is_nan(), number.is_sign_negative()) {
            (true, false) => b"nan",
            (true, true) => b"-nan",
            (false, false) => b"inf",
            (false, true) => b"-inf",
        };
        return out.extend_from_slice(text);
    }
    // Scientific notation: one digit, a point, the other digits, `e` and the exponent.
    let mut scientific = [0; 32];
    let mut room = &mut scientific[..];
    let _ = write!(room, "{:.*e}", digits - 1, number.abs());
    let unused = room.len();
    let text = &scientific[..scientific.len() - unused];
    let end = text.iter().position(|&byte| byte == b'e').unwrap_or(text.len());
    let exponent = str::from_utf8(text.get(end + 1..).unwrap_or_default());
    let exponent: i32 = exponent.ok().and_then(|it| it.parse().ok()).unwrap_or_default();
    let (first, rest) = (text[0], text.get(2..end).unwrap_or_default());
    let kept = rest.iter().rposition(|&digit| digit != b'0').map_or(0, |last| last + 1);
    let rest = &rest[..kept];
    if number.is_sign_negative() {
        out.push(b'-');
    }
    if exponent < -4 || exponent >= digits as i32 {
        out.push(first);
        if !rest.is_empty() {
            out.push(b'.');
            out.extend_from_slice(rest);
        }
        out.extend_from_slice(if exponent < 0 { b"e-" } else { b"e+" });
        let exponent = exponent.unsigned_abs();
        if exponent < 10 {
            out.push(b'0');
        }
        return write_integer(out, exponent.into(), false);
    }
    if exponent < 0 {
        out.extend_from_slice(b"0.");
        out.resize(out.len() + (-1 - exponent) as usize, b'0');
        out.push(first);
        return out.extend_from_slice(rest);
    }
    let (whole, fraction) = rest.split_at(rest.len().min(exponent as usize));
    out.push(first);
    out.extend_from_slice(whole);
    out.resize(out.len() + exponent as usize - whole.len(), b'0');
    if !fraction.is_empty() {
        out.push(b'.');
        out.extend_from_slice(fraction);
    }
}

/// Appends a whole number; zero may be negative.
fn write_integer(out: &mut Vec<u8>, number: i64, is_negative: bool) {
    if is_negative {
        out.push(b'-');
    }
    let (mut digits, mut start, mut rest) = ([0; 20], 20, number.unsigned_abs());
    loop {
        start -= 1;
        digits[start] = b'0' + (rest % 10) as u8;
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    out.extend_from_slice(&digits[start..]);
}

/// Parses the number at the start of `text` as `strtod` does, but without skipping white space.
/// Returns its value and the bytes consumed, which are 0 if there is no number.
pub(crate) fn read(text: &[u8]) -> (f64, usize) {
    let (sign, start) = match text.first() {
        Some(b'-') => (-1.0, 1),
        Some(b'+') => (1.0, 1),
        _ => (1.0, 0),
    };
    let rest = &text[start..];
    let begins = |name: &str| {
        rest.get(..name.len()).is_some_and(|head| head.eq_ignore_ascii_case(name.as_bytes()))
    };
    for (name, value) in [("infinity", f64::INFINITY), ("inf", f64::INFINITY), ("nan", f64::NAN)] {
        if begins(name) {
            return (sign * value, start + name.len());
        }
    }
    if begins("0x") && rest.get(2).is_some_and(|digit| digit.is_ascii_hexdigit() || *digit == b'.')
    {
        let (value, length) = hexadecimal(&rest[2..]);
        return (sign * value, start + 2 + length);
    }
    let length = decimal_length(rest);
    let value = str::from_utf8(&rest[..length]).ok().and_then(|number| number.parse::<f64>().ok());
    value.map_or((0.0, 0), |value| (sign * value, start + length))
}

/// The length of the unsigned decimal number at the start of `text`.
fn decimal_length(text: &[u8]) -> usize {
    let digits = |from: usize| text[from..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    let whole = digits(0);
    let mut end = whole;
    if text.get(end) == Some(&b'.') {
        let fraction = digits(end + 1);
        if whole + fraction == 0 {
            return 0;
        }
        end += 1 + fraction;
    }
    if end > 0 && matches!(text.get(end), Some(b'e' | b'E')) {
        let signed = usize::from(matches!(text.get(end + 1), Some(b'+' | b'-')));
        let exponent = if end + 1 + signed < text.len() { digits(end + 1 + signed) } else { 0 };
        if exponent > 0 {
            end += 1 + signed + exponent;
        }
    }
    end
}

/// Parses a hexadecimal number after its `0x`. Returns its value and the bytes consumed.
fn hexadecimal(text: &[u8]) -> (f64, usize) {
    let (mut value, mut scale, mut at, mut in_fraction) = (0.0f64, 0i32, 0, false);
    while let Some(&byte) = text.get(at) {
        match char::from(byte).to_digit(16) {
            Some(digit) => {
                value = value * 16.0 + f64::from(digit);
                scale -= if in_fraction { 4 } else { 0 };
            }
            None if byte == b'.' && !in_fraction => in_fraction = true,
            None => break,
        }
        at += 1;
    }
    if matches!(text.get(at), Some(b'p' | b'P')) {
        let exponent = &text[at + 1..];
        let signed = usize::from(matches!(exponent.first(), Some(b'+' | b'-')));
        let digits = exponent.iter().skip(signed).take_while(|byte| byte.is_ascii_digit()).count();
        if digits > 0 {
            let number = str::from_utf8(&exponent[..signed + digits]).unwrap_or_default();
            scale = scale.saturating_add(number.parse().unwrap_or_default());
            at += 1 + signed + digits;
        }
    }
    (value * 2f64.powi(scale), at)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn general(number: f64, digits: usize) -> String {
        let mut out = Vec::new();
        write_general(&mut out, number, digits);
        String::from_utf8(out).expect("text")
    }

    #[test]
    fn numbers_are_written_as_printf_does() {
        for (number, digits, text) in [
            (0.1 + 0.2, 14, "0.3"),
            (1e15, 14, "1e+15"),
            (123456789012345.0, 14, "1.2345678901234e+14"),
            (1.0, 14, "1"),
            (-2.5, 14, "-2.5"),
            (0.0001, 14, "0.0001"),
            (0.00001, 14, "1e-05"),
            (3.17159, 3, "3.17"),
            (9.99, 2, "10"),
            (100.0, 1, "1e+02"),
            (0.0, 14, "0"),
            (-0.0, 14, "-0"),
            (-120.0, 14, "-120"),
            (120.0, 2, "1.2e+02"),
            (-1234.5, 14, "-1234.5"),
            (1200.0, 3, "1.2e+03"),
            (1e13, 14, "10000000000000"),
            (1e14, 14, "1e+14"),
            (1e100, 14, "1e+100"),
            (0.00012345, 14, "0.00012345"),
            (2f64.powi(53) + 2.0, 17, "9007199254740994"),
            (f64::NEG_INFINITY, 14, "-inf"),
        ] {
            assert_eq!(general(number, digits), text);
        }
    }

    #[test]
    fn numbers_are_read_as_strtod_does() {
        for (text, number, length) in [
            ("12,", 12.0, 2),
            ("-1.5e3x", -1500.0, 6),
            ("1e", 1.0, 1),
            ("1e+", 1.0, 1),
            (".5", 0.5, 2),
            (".", 0.0, 0),
            ("", 0.0, 0),
            ("-", 0.0, 0),
            ("0x1F]", 31.0, 4),
            ("0x.8p1", 1.0, 6),
            ("0x", 0.0, 1),
            ("Infinityx", f64::INFINITY, 8),
            ("007", 7.0, 3),
            ("1e999", f64::INFINITY, 5),
        ] {
            assert_eq!(read(text.as_bytes()), (number, length), "{text}");
        }
        assert!(read(b"-NaN").0.is_nan());
    }
}
