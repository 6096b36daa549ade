//! Parsing of SORT's options.

use ferric_values::pattern::is_option;

use super::pattern::{Pattern, has_star};
use super::vector::Collation;
use crate::arguments::parse_i64_or_fault;
use crate::context::Args;
use crate::fault::{Fault, SYNTAX};

/// The sort criterion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// The elements' existing order.
    Kept {
        /// From the last to the first.
        reversed: bool,
    },
    /// The elements, as strings.
    ByElements,
    /// The strings that BY names.
    ByTexts,
    /// The elements or the values that BY names, as numbers.
    ByScores,
}

/// SORT's options.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Options<'a> {
    /// The last BY, if there is one.
    pub(super) by: Option<Pattern<'a>>,
    /// A BY pattern names the same key for every element, so they keep their order.
    pub(super) unsorted: bool,
    /// ALPHA: as strings, not as numbers.
    pub(super) alpha: bool,
    /// DESC.
    pub(super) descending: bool,
    /// Number of elements to skip; negative for none.
    offset: i64,
    /// Number of elements to return; negative for all.
    count: i64,
    /// The GET patterns. Without any, the elements themselves are returned.
    get: Vec<Pattern<'a>>,
    /// The destination of STORE.
    pub(super) store: Option<&'a [u8]>,
    /// A script gets the result.
    in_script: bool,
}

impl<'a> Options<'a> {
    /// Parses the options. `may_store` allows STORE.
    pub(super) fn parse(
        mut args: Args<'a>,
        may_store: bool,
        in_script: bool,
    ) -> Result<Options<'a>, Fault> {
        let mut options = Options {
            by: None,
            unsorted: false,
            alpha: false,
            descending: false,
            offset: 0,
            count: -1,
            get: Vec::new(),
            store: None,
            in_script,
        };
        while !args.is_empty() {
            args = options.read(args, may_store)?;
        }
        Ok(options)
    }

    /// Parses one option and returns the remaining arguments.
    fn read(&mut self, args: Args<'a>, may_store: bool) -> Result<Args<'a>, Fault> {
        Ok(match *args {
            [arg, ref rest @ ..] if is_option(arg, "ASC") => {
                self.descending = false;
                rest
            }
            [arg, ref rest @ ..] if is_option(arg, "DESC") => {
                self.descending = true;
                rest
            }
            [arg, ref rest @ ..] if is_option(arg, "ALPHA") => {
                self.alpha = true;
                rest
            }
            [arg, offset, count, ref rest @ ..] if is_option(arg, "LIMIT") => {
                self.offset = parse_i64_or_fault(offset)?;
                self.count = parse_i64_or_fault(count)?;
                rest
            }
            [arg, key, ref rest @ ..] if may_store && is_option(arg, "STORE") => {
                self.store = Some(key);
                rest
            }
            [arg, pattern, ref rest @ ..] if is_option(arg, "BY") => {
                self.by = Some(Pattern::parse(pattern));
                self.unsorted |= !has_star(pattern);
                rest
            }
            [arg, pattern, ref rest @ ..] if is_option(arg, "GET") => {
                self.get.push(Pattern::parse(pattern));
                rest
            }
            _ => return Err(SYNTAX),
        })
    }

    /// The option, if any, whose patterns name keys that are unknown until the elements are read.
    pub(super) fn needs_any_key(&self) -> Option<&'static str> {
        match () {
            () if self.by.is_some() && !self.unsorted => Some("BY"),
            () if !self.get.is_empty() => Some("GET"),
            () => None,
        }
    }

    /// The values to return for each element.
    pub(super) fn columns(&self) -> &[Pattern<'a>] {
        if self.get.is_empty() { &[Pattern::Element] } else { &self.get }
    }

    /// The order of the result. A set has none to keep.
    pub(super) fn order(&self, is_set: bool) -> Order {
        if self.unsorted && is_set && (self.store.is_some() || self.in_script) {
            // A stored result or a script must not depend on the set's internal order.
            Order::ByElements
        } else if self.unsorted {
            Order::Kept { reversed: self.descending && !is_set }
        } else if !self.alpha {
            Order::ByScores
        } else if self.by.is_some() {
            Order::ByTexts
        } else {
            Order::ByElements
        }
    }

    /// How strings are compared: as C strings for a reply, and as bytes for STORE.
    pub(super) fn collation(&self) -> Collation {
        if self.store.is_some() { Collation::Binary } else { Collation::CString }
    }

    /// The start and length of the range that LIMIT selects from `len` elements.
    pub(super) fn limit(&self, len: usize) -> (usize, usize) {
        let from = usize::try_from(self.offset.max(0)).unwrap_or(usize::MAX).min(len);
        let count = usize::try_from(self.count).unwrap_or(usize::MAX).min(len - from);
        (from, count)
    }

    /// Whether keys are read whose names depend on the elements.
    pub(super) fn reads_other_keys(&self) -> bool {
        let by = self.by.iter().filter(|_| !self.unsorted);
        by.chain(&self.get).any(|pattern| matches!(pattern, Pattern::Key { .. }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(text: &str) -> Vec<&[u8]> {
        text.split(' ').map(str::as_bytes).collect()
    }

    #[test]
    fn all_options_together() {
        let args = args("by w* limit 1 -5 GET # get v*->f desc ALPHA store d asc Store e");
        let options = Options::parse(&args, true, false).expect("valid");
        assert!(options.alpha && !options.descending && !options.unsorted);
        assert!(options.reads_other_keys());
        assert_eq!(options.get[0], Pattern::Element);
        assert_eq!(options.store, Some(&b"e"[..]));
        assert_eq!(options.limit(10), (1, 9));
    }

    #[test]
    fn once_unsorted_always_unsorted() {
        let args = args("BY nosort BY w*");
        let options = Options::parse(&args, true, false).expect("valid");
        assert!(options.unsorted && !options.reads_other_keys());
    }

    #[test]
    fn errors() {
        for text in ["LIMIT 1", "GET", "BY", "STORE", "nonsense", "ALPHA x"] {
            let args = args(text);
            let fault = Options::parse(&args, true, false);
            assert_eq!(fault, Err(SYNTAX), "{text}");
        }
        assert!(Options::parse(&args("STORE x"), false, false).is_err());
        let (args, fault) = (args("LIMIT x 1"), "ERR value is not an integer or out of range");
        assert_eq!(Options::parse(&args, true, false), Err(Fault::error(fault)));
    }

    #[test]
    fn limits() {
        for (offset, count, expected) in [
            ("0", "-1", (0, 5)),
            ("1", "2", (1, 2)),
            ("4", "9223372036854775807", (4, 1)),
            ("5", "1", (5, 0)),
            ("9223372036854775807", "1", (5, 0)),
            ("-9223372036854775808", "2", (0, 2)),
            ("2", "0", (2, 0)),
        ] {
            let args = [&b"LIMIT"[..], offset.as_bytes(), count.as_bytes()];
            let options = Options::parse(&args, true, false).expect("valid");
            assert_eq!(options.limit(5), expected, "{offset} {count}");
        }
    }
}
