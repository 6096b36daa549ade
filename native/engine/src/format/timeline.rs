//! Names for the histories of a log, and for positions in them.

use std::fmt::{Display, Formatter};
use std::str::FromStr;

use crate::Lsn;

/// One linear history of a log. Copies of a store that continue independently have different
/// timelines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timeline(pub u64);

impl Display for Timeline {
    fn fmt(&self, out: &mut Formatter<'_>) -> std::fmt::Result {
        write!(out, "{:016x}", self.0)
    }
}

impl FromStr for Timeline {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Timeline, &'static str> {
        let is_hex = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let id = u64::from_str_radix(text, 16).ok().filter(|_| is_hex);
        id.map(Timeline).ok_or("a timeline is 16 hexadecimal digits")
    }
}

/// A boundary between two frames.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    /// The number of the next frame.
    pub frame: u64,
    /// Where that frame begins, unless it is the first of a later segment. One boundary can
    /// therefore have several addresses: compare positions by `frame`.
    pub address: Lsn,
}
