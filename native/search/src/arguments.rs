//! A cursor over a command's arguments.

use std::ops::RangeInclusive;

use ferric_values::numbers::parse_f64;

use crate::error::{Error, Result, excerpt, invalid, unsupported};

/// No keyword is longer than this.
const MAX_KEYWORD_BYTES: usize = 32;

/// The arguments that have not been read yet.
pub(crate) struct Arguments<'a>(&'a [&'a [u8]]);

impl<'a> Arguments<'a> {
    pub fn new(arguments: &'a [&'a [u8]]) -> Arguments<'a> {
        Arguments(arguments)
    }

    pub fn next(&mut self) -> Option<&'a [u8]> {
        self.0.split_off_first().copied()
    }

    /// Consumes the next argument if it is `keyword`, in any case.
    pub fn accept(&mut self, keyword: &str) -> bool {
        self.0.first().is_some_and(|next| next.eq_ignore_ascii_case(keyword.as_bytes()))
            && self.next().is_some()
    }

    /// The value of `option`.
    pub fn value(&mut self, option: &str) -> Result<&'a [u8]> {
        self.next().ok_or_else(|| invalid!("Bad arguments for {option}: a value is missing"))
    }

    pub fn integer(&mut self, option: &str, range: RangeInclusive<usize>) -> Result<usize> {
        integer(self.value(option)?, option, range)
    }

    /// A count, followed by that many arguments.
    pub fn list(&mut self, option: &str, max_count: usize) -> Result<&'a [&'a [u8]]> {
        let count = self.integer(option, 0..=max_count)?;
        self.0
            .split_off(..count)
            .ok_or_else(|| invalid!("Bad arguments for {option}: expected {count} values"))
    }
}

/// Parses the value of `option` as an integer in a range.
pub(crate) fn integer(text: &[u8], option: &str, range: RangeInclusive<usize>) -> Result<usize> {
    let number = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    number.filter(|number| range.contains(number)).ok_or_else(|| {
        let (min, max) = range.into_inner();
        invalid!("Bad arguments for {option}: expected an integer from {min} to {max}")
    })
}

/// Parses the value of `option` as a finite number that is not negative.
pub(crate) fn non_negative(text: &[u8], option: &str) -> Result<f64> {
    parse_f64(text)
        .filter(|number| number.is_finite() && *number >= 0.0)
        .ok_or_else(|| invalid!("Bad arguments for {option}: expected a number of at least 0"))
}

/// An argument in upper case, to be matched against keywords. Empty if it cannot be one.
pub(crate) fn keyword(argument: &[u8]) -> String {
    let text = str::from_utf8(argument).ok().filter(|text| text.len() <= MAX_KEYWORD_BYTES);
    text.unwrap_or_default().to_ascii_uppercase()
}

/// The error for an unexpected argument, which may be one of Redis's `unsupported_options`.
pub(crate) fn unexpected(argument: &[u8], unsupported_options: &[&str]) -> Error {
    let option = keyword(argument);
    if unsupported_options.contains(&option.as_str()) {
        unsupported("Option", option.as_bytes())
    } else {
        invalid!("Unknown argument `{}`", excerpt(argument))
    }
}
