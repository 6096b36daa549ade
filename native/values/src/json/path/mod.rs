//! Paths, which select the values of a document that a command works on.
//!
//! Two notations exist. A JSONPath begins with `$` and matches any number of values. A *legacy*
//! path (`.`, `.a.b`, `a.b`, `["a"]`, `[0]`) is the same without the `$`, and commands reply to it
//! with one value or an error.
//!
//! The syntax is RFC 9535 with RedisJSON's differences, which rule out the crates for the RFC:
//!
//! - a name after a dot may contain any character except whitespace, control characters and syntax
//!   characters (`.` `[` `]` `(` `)` `,` `'` `"`, in filters also comparisons and `&` `|`);
//! - a dot may come before a bracket: `$.[0]`, `$.["a"]`;
//! - filters have optional parentheses, also compare with arrays and objects, and support `=~`: the
//!   text on the left matches the regular expression on the right (a string, or the result of a
//!   path), in the syntax of the crate `regex`; an invalid expression matches nothing;
//! - if a path in a filter finds several values, a comparison may hold for any of them;
//! - the functions are `length`, `count`, `value`, `match` and `search`.
//!
//! RedisJSON 8's arithmetic, set operators and further functions in filters are not supported, nor
//! are expressions outside of filters (`$.a + 1`, `$.a.length()`).
//!
//! Every evaluation terminates: it has a [`Budget`], and nesting in a path is bounded.

mod dialect;
mod evaluate;
mod filter;
mod parse;
#[cfg(test)]
mod tests;

pub use dialect::Dialect;
pub use evaluate::{Budget, Matches, Stop};
pub use parse::PathError;

use filter::Filter;

/// A parsed path.
pub struct Path {
    legacy: bool,
    segments: Vec<Segment>,
}

/// A part of a path that leads from some values to others.
struct Segment {
    /// Whether the segment also applies to all descendants (`..`).
    descends: bool,
    selectors: Vec<Selector>,
}

/// Which elements or members of a value.
enum Selector {
    Name(Box<str>),
    /// Negative: from the end.
    Index(i64),
    All,
    Slice(Slice),
    Where(Filter),
}

/// Every `step`-th element between `from` and `to`.
struct Slice {
    from: Option<i64>,
    to: Option<i64>,
    step: i64,
}

impl Path {
    /// Parses a path.
    ///
    /// # Errors
    /// The text is not a valid path.
    pub fn parse(text: &str) -> Result<Path, PathError> {
        parse::path(text)
    }

    /// The legacy path to the document itself.
    pub fn root() -> Path {
        Path { legacy: true, segments: Vec::new() }
    }

    /// Whether it is in the legacy notation.
    pub fn is_legacy(&self) -> bool {
        self.legacy
    }

    /// Whether it is the document itself.
    pub fn is_root(&self) -> bool {
        self.segments.is_empty()
    }

    /// Whether no match can contain another one or be the same.
    pub fn is_disjoint(&self) -> bool {
        self.segments.iter().all(|segment| !segment.descends && segment.is_disjoint())
    }

    /// Whether the path consists of single steps, and so names one location.
    pub fn is_static(&self) -> bool {
        self.segments.iter().all(Segment::is_step)
    }

    /// The name of the last step, if that is one to a member.
    pub fn last_name(&self) -> Option<&str> {
        match self.segments.last()?.selectors.as_slice() {
            [selector] => selector.name(),
            _ => None,
        }
    }
}

impl Selector {
    fn name(&self) -> Option<&str> {
        match self {
            Selector::Name(name) => Some(name),
            _ => None,
        }
    }
}

impl Segment {
    fn is_disjoint(&self) -> bool {
        let mut names: Vec<_> = self.selectors.iter().map(Selector::name).collect();
        names.sort_unstable();
        let distinct = names.windows(2).all(|pair| pair[0] != pair[1]);
        names.len() == 1 || (names.iter().all(Option::is_some) && distinct)
    }

    fn is_step(&self) -> bool {
        !self.descends && matches!(self.selectors[..], [Selector::Name(_) | Selector::Index(_)])
    }
}
