//! Writes the lines of INFO. There are hundreds, so numbers and texts bypass `std::fmt`.

use std::fmt::{Arguments, Display, Write};

use ferric_values::numbers::format_fixed;

const USUAL_TEXT_BYTES: usize = 8 << 10;

/// The value of a field.
pub(super) trait Value {
    fn append_to(&self, lines: &mut String);
}

macro_rules! integer_values {
    ($($integer:ty),*) => {$(
        impl Value for $integer {
            fn append_to(&self, lines: &mut String) {
                lines.push_str(itoa::Buffer::new().format(*self));
            }
        }
    )*};
}

integer_values!(u8, u16, u32, u64, usize, i32, i64);

impl Value for str {
    fn append_to(&self, lines: &mut String) {
        lines.push_str(self);
    }
}

impl Value for String {
    fn append_to(&self, lines: &mut String) {
        lines.push_str(self);
    }
}

impl Value for Arguments<'_> {
    fn append_to(&self, lines: &mut String) {
        // Writing to a String cannot fail.
        let _ = lines.write_fmt(*self);
    }
}

impl Value for dyn Display + '_ {
    fn append_to(&self, lines: &mut String) {
        format_args!("{self}").append_to(lines);
    }
}

impl<T: Value + ?Sized> Value for &T {
    fn append_to(&self, lines: &mut String) {
        (**self).append_to(lines);
    }
}

/// The text of INFO.
pub(super) struct Lines(String);

impl Lines {
    pub(super) fn new() -> Lines {
        Lines(String::with_capacity(USUAL_TEXT_BYTES))
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }

    pub(super) fn section(&mut self, title: &str) {
        if !self.0.is_empty() {
            self.0.push_str("\r\n");
        }
        self.0.push_str("# ");
        self.line(title);
    }

    pub(super) fn line(&mut self, line: impl Value) {
        line.append_to(&mut self.0);
        self.0.push_str("\r\n");
    }

    /// Not inlined into each of some hundred fields.
    #[inline(never)]
    pub(super) fn field(&mut self, name: &str, value: impl Value) {
        self.0.push_str(name);
        self.0.push(':');
        self.line(value);
    }

    /// Writes a byte count, both exact and human-readable.
    pub(super) fn bytes(&mut self, name: &str, bytes: u64) {
        self.field(name, bytes);
        self.0.push_str(name);
        self.field("_human", human(bytes));
    }
}

/// Formats a byte count in units of 1024.
fn human(bytes: u64) -> String {
    const UNITS: [char; 5] = ['K', 'M', 'G', 'T', 'P'];
    if bytes < 1024 {
        return format!("{bytes}B");
    }
    let mut value = bytes as f64 / 1024.0;
    let mut unit = 0;
    while value >= 1024.0 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    let mut text = format_fixed(value, 2);
    text.push(UNITS[unit]);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_formatted_with_units() {
        let shown = [0, 1023, 1024, 990_384, 25_276_510_208].map(human);
        assert_eq!(shown, ["0B", "1023B", "1.00K", "967.17K", "23.54G"]);
    }
}
