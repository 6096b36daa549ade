//! The elements to sort, and their weights.

use std::cmp::Ordering;

use ferric_runtime::watchdog;
use ferric_values::numbers::parse_f64;

use crate::families::as_c_string;
pub(super) use crate::families::string_list::Strings;

/// The sort key of each element.
pub(super) enum Weights {
    /// Numbers.
    Scores(Vec<f64>),
    /// The elements themselves, as strings.
    Elements,
    /// Strings, and each element's index into them. An element may have none.
    Texts(Strings, Vec<Option<usize>>),
}

/// How strings are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Collation {
    /// All bytes.
    Binary,
    /// As C strings, up to the first NUL. Redis compares this way for replies, in the C locale.
    CString,
}

impl Collation {
    fn compare(self, a: &[u8], b: &[u8]) -> Ordering {
        match self {
            Collation::Binary => a.cmp(b),
            Collation::CString => as_c_string(a).cmp(as_c_string(b)),
        }
    }
}

impl Weights {
    /// The indices of the elements in ascending or descending order. Equal scores are ordered by
    /// element. Equal texts keep their order.
    pub(super) fn order(
        &self,
        elements: &Strings,
        collation: Collation,
        descending: bool,
    ) -> Vec<usize> {
        // One search for a NUL spares two in each comparison.
        let compared = if let Weights::Texts(texts, _) = self { texts } else { elements };
        let collation = if compared.has_nul() { collation } else { Collation::Binary };
        let directed = |order: Ordering| if descending { order.reverse() } else { order };
        let mut numbers: Vec<usize> = (0..elements.len()).collect();
        watchdog::finite(|| match self {
            Weights::Scores(scores) => numbers.sort_by(|&a, &b| {
                // None of them is NaN; and 0 equals -0.
                let order = scores[a].partial_cmp(&scores[b]).unwrap_or(Ordering::Equal);
                directed(order.then_with(|| elements.get(a).cmp(elements.get(b))))
            }),
            Weights::Elements => numbers
                .sort_by(|&a, &b| directed(collation.compare(elements.get(a), elements.get(b)))),
            Weights::Texts(texts, of) => numbers.sort_by(|&a, &b| {
                directed(match (of[a], of[b]) {
                    (Some(a), Some(b)) => collation.compare(texts.get(a), texts.get(b)),
                    (a, b) => a.is_some().cmp(&b.is_some()),
                })
            }),
        });
        numbers
    }
}

/// Parses a SORT weight as `strtod` does, from a C string with nothing left over. `None` if it is
/// not a number, is NaN, or is out of range. The empty text is 0.
pub(super) fn score(text: &[u8]) -> Option<f64> {
    let text = as_c_string(text);
    if text.is_empty() {
        return Some(0.0);
    }
    let is_space = |byte: &u8| matches!(byte, b' ' | b'\t'..=b'\r');
    let number = &text[text.iter().take_while(|byte| is_space(byte)).count()..];
    // Below the smallest normal number precision is lost, which C calls out of range.
    let exact =
        |value: &f64| !value.is_subnormal() || number.contains(&b'x') || number.contains(&b'X');
    parse_f64(number).filter(exact)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scores() {
        for (text, expected) in [
            ("", Some(0.0)),
            ("\0x", Some(0.0)),
            (" \t1.5", Some(1.5)),
            ("1\0x", Some(1.0)),
            ("0x10", Some(16.0)),
            ("-inf", Some(f64::NEG_INFINITY)),
            ("1 ", None),
            (" ", None),
            ("nan", None),
            ("x", None),
            ("1e400", None),
            ("1e-310", None),
        ] {
            assert_eq!(score(text.as_bytes()), expected, "{text:?}");
        }
    }

    fn strings(args: &[&str]) -> Strings {
        let mut strings = Strings::default();
        args.iter().for_each(|arg| strings.push(arg.as_bytes()));
        strings
    }

    #[test]
    fn orders() {
        let elements = strings(&["b", "a", "c", "a"]);
        let order = |weights: &Weights, descending| {
            weights.order(&elements, Collation::CString, descending)
        };
        assert_eq!(order(&Weights::Elements, false), [1, 3, 0, 2]);
        assert_eq!(order(&Weights::Elements, true), [2, 0, 1, 3]);
        let scores = Weights::Scores(vec![1.0, 1.0, -1.0, 2.0]);
        assert_eq!(order(&scores, false), [2, 1, 0, 3]);
        let texts =
            Weights::Texts(strings(&["y", "x", "x\0z"]), vec![Some(0), None, Some(1), Some(2)]);
        assert_eq!(order(&texts, false), [1, 2, 3, 0]);
        assert_eq!(texts.order(&elements, Collation::Binary, true), [0, 3, 2, 1]);
    }
}
