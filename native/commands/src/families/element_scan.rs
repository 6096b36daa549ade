//! Cursors, options and replies shared by HSCAN, SSCAN and ZSCAN.

use ferric_resp::Encoder;
use ferric_values::numbers::parse_strtoul;
use ferric_values::pattern::{is_option, matches};

use crate::arguments::parse_i64_or_fault;
use crate::context::Args;
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::stored::{Lookup, MAX_KEYS};

/// Maximum pattern-matching steps per scan on a normal scheduler.
const MAX_STEPS: usize = 150_000;

/// A cursor is a position of this many bits, below a fingerprint of the order that it refers to.
const POSITION_BITS: u32 = 32;
/// Fingerprints are 1 to this number, so that cursors stay below 10^14: Lua prints 14 digits.
const FINGERPRINTS: u64 = 100_000_000_000_000 / (1 << POSITION_BITS) - 1;

/// The parsed arguments of a scan.
#[derive(Debug, PartialEq, Eq)]
pub struct ElementScan<'a> {
    /// Where to resume.
    pub cursor: u64,
    /// About how many elements to visit.
    pub count: usize,
    /// Whether the reply includes the elements' values.
    pub values: bool,
    pattern: Option<&'a [u8]>,
}

/// Parses a cursor as C's `strtoul` does, except that white space is not skipped.
///
/// # Errors
/// The cursor is invalid.
pub fn parse_cursor(arg: &[u8]) -> Result<u64, Fault> {
    parse_strtoul(arg).ok_or(Fault::error("ERR invalid cursor"))
}

/// Parses the argument of COUNT.
pub(super) fn parse_count(arg: &[u8]) -> Result<usize, Fault> {
    usize::try_from(parse_i64_or_fault(arg)?).ok().filter(|count| *count > 0).ok_or(SYNTAX)
}

impl<'a> ElementScan<'a> {
    /// Parses `[MATCH pattern] [COUNT count]`. If elements have values, `omit_values` names the
    /// option that leaves them out.
    ///
    /// # Errors
    /// An option is unknown, or a number is invalid.
    pub fn parse(
        cursor: u64,
        mut args: Args<'a>,
        omit_values: Option<&str>,
    ) -> Result<ElementScan<'a>, Fault> {
        let values = omit_values.is_some();
        let mut scan = ElementScan { cursor, count: 10, values, pattern: None };
        while let [arg, rest @ ..] = args {
            if omit_values.is_some_and(|name| is_option(arg, name)) {
                scan.values = false;
                args = rest;
                continue;
            }
            let [value, rest @ ..] = rest else { return Err(SYNTAX) };
            if is_option(arg, "COUNT") {
                scan.count = parse_count(value)?;
            } else if is_option(arg, "MATCH") {
                // Every element matches a single star, also the empty one.
                scan.pattern = Some(*value).filter(|pattern| *pattern != b"*");
            } else {
                return Err(SYNTAX);
            }
            args = rest;
        }
        Ok(scan)
    }

    /// Scans and replies. `scan` visits elements from the cursor on, passing each one's text and
    /// the item that `write` encodes, and returns the next cursor. `stored` is the total number of
    /// elements, and `fingerprint` identifies their order.
    ///
    /// # Errors
    /// [`Fault::Rerun`] if the scan is too much work for a normal scheduler.
    pub fn reply<E: Copy>(
        &self,
        reply: &mut Encoder,
        lookup: &Lookup<'_>,
        (stored, fingerprint): (usize, u16),
        scan: impl FnOnce(u64, usize, &mut dyn FnMut(&[u8], E)) -> u64,
        write: impl Fn(&mut Encoder, E),
    ) -> Outcome {
        lookup.bound(self.count.min(stored), MAX_KEYS)?;
        let (mut found, mut steps) = (Vec::new(), 0usize);
        let order = (1 + u64::from(fingerprint) % FINGERPRINTS) << POSITION_BITS;
        // A position in another order says nothing about this one, so the scan starts over.
        let position = Some(self.cursor ^ order).filter(|it| it >> POSITION_BITS == 0);
        let next = scan(position.unwrap_or(0), self.count, &mut |text, element| {
            if let Some(pattern) = self.pattern {
                steps = steps.saturating_add(pattern.len().saturating_mul(text.len()));
                if lookup.bound(steps, MAX_STEPS).is_err() || !matches(pattern, text) {
                    return;
                }
            }
            found.push(element);
        });
        lookup.bound(steps, MAX_STEPS)?;
        let next = if next == 0 { 0 } else { order | next };
        reply.array(2);
        reply.bulk(itoa::Buffer::new().format(next).as_bytes());
        reply.array(found.len() * if self.values { 2 } else { 1 });
        for element in found {
            write(reply, element);
        }
        Ok(())
    }
}

/// The reply for a key that does not exist.
pub fn reply_nothing(reply: &mut Encoder) {
    reply.array(2);
    reply.bulk(b"0");
    reply.array(0);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options() {
        let args: &[&[u8]] = &[b"count", b"5", b"MATCH", b"a*", b"novalues"];
        let expected = ElementScan { cursor: 7, count: 5, values: false, pattern: Some(b"a*") };
        assert_eq!(ElementScan::parse(7, args, Some("NOVALUES")), Ok(expected));
        for (args, has_values) in [
            (args, false),
            (&[&b"COUNT"[..], b"0"][..], true),
            (&[b"MATCH"], true),
            (&[b"TYPE", b"hash"], true),
            (&[b"COUNT", b"-1"], false),
        ] {
            let fault = SYNTAX;
            assert_eq!(
                ElementScan::parse(0, args, has_values.then_some("NOVALUES")),
                Err(fault),
                "{args:?}"
            );
        }
        assert_eq!(parse_cursor(b"1x"), Err(Fault::error("ERR invalid cursor")));
    }
}
