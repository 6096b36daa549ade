//! A cursor over a command's arguments.

use std::ops::RangeInclusive;

use ferric_values::numbers::parse_f64;

use crate::error::{Error, Result, excerpt, invalid, unsupported};

/// No keyword is longer than this.
const MAX_KEYWORD_BYTES: usize = 32;

/// Redis's causes of a bad argument.
const MISSING: &str = "Expected an argument, but none provided";
const MALFORMED: &str = "Could not convert argument to expected type";

/// The arguments that have not been read yet.
#[derive(Clone, Copy)]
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

    pub fn peek(&self) -> Option<&'a [u8]> {
        self.0.first().copied()
    }

    /// The number of arguments that are left.
    pub fn remaining(&self) -> usize {
        self.0.len()
    }

    /// The `N` values of `option`.
    pub fn values<const N: usize>(&mut self, option: &str) -> Result<&'a [&'a [u8]; N]> {
        let split = self.0.split_first_chunk();
        let (values, rest) = split.ok_or_else(|| invalid!("{option} requires {N} arguments"))?;
        self.0 = rest;
        Ok(values)
    }

    /// The value of `option`.
    pub fn value(&mut self, option: &str) -> Result<&'a [u8]> {
        self.next().ok_or_else(|| invalid!("Bad arguments for {option}: {MISSING}"))
    }

    pub fn integer(&mut self, option: &str, range: RangeInclusive<usize>) -> Result<usize> {
        integer(self.value(option)?, option, range)
    }

    /// A count, followed by that many arguments.
    pub fn list(&mut self, option: &str, max_count: usize) -> Result<&'a [&'a [u8]]> {
        let count = self.integer(option, 0..=max_count)?;
        self.0.split_off(..count).ok_or_else(|| invalid!("Bad arguments for {option}: {MISSING}"))
    }
}

/// Parses the value of `option` as an integer in a range.
pub(crate) fn integer(text: &[u8], option: &str, range: RangeInclusive<usize>) -> Result<usize> {
    let number = str::from_utf8(text).ok().and_then(|text| text.parse::<i128>().ok());
    let number = number.ok_or_else(|| invalid!("Bad arguments for {option}: {MALFORMED}"))?;
    usize::try_from(number).ok().filter(|number| range.contains(number)).ok_or_else(|| {
        let (min, max) = range.into_inner();
        invalid!("Bad arguments for {option}: Value is outside acceptable bounds ({min} to {max})")
    })
}

/// Parses the value of `option` as a finite number that is not negative.
pub(crate) fn non_negative(text: &[u8], option: &str) -> Result<f64> {
    parse_f64(text)
        .filter(|number| number.is_finite() && *number >= 0.0)
        .ok_or_else(|| invalid!("Bad arguments for {option}: {MALFORMED}"))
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

/// The same for an argument of a query command, at its position after the index's name.
pub(crate) fn unexpected_at(argument: &[u8], position: usize, unsupported: &[&str]) -> Error {
    match unexpected(argument, unsupported) {
        error if unsupported.contains(&keyword(argument).as_str()) => error,
        error => invalid!("{error} at position {position} for <main>"),
    }
}

/// The arguments of a query command after the index's name, with another default dialect.
pub fn with_dialect<'a>(dialect: usize, arguments: &[&'a [u8]]) -> Vec<&'a [u8]> {
    match (arguments, b"1234".get(dialect.wrapping_sub(1)..dialect)) {
        // A later option overrides this one.
        ([query, options @ ..], Some(digit)) if dialect > 1 => {
            [&[query, &b"DIALECT"[..], digit][..], options].concat()
        }
        _ => arguments.to_vec(),
    }
}
