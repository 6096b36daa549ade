//! Lua's patterns, as section 5.4.1 of its manual describes them.

use std::ops::Range;

use smallvec::SmallVec;

use crate::watch::{Stop, Watch};

/// Maximum number of captures in a pattern.
const MAX_CAPTURES: usize = 32;
/// Maximum recursion depth of the matcher.
const MAX_DEPTH: usize = 200;
/// Matcher steps between two checks of the clock.
const STEPS_PER_CHECK: u32 = 4_096;

/// Why matching failed without a result.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Error {
    /// The pattern is invalid.
    Pattern(&'static str),
    /// The script must stop.
    Stop(Stop),
}

type Result<T> = std::result::Result<T, Error>;

/// A capture: the match of a pair of parentheses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Capture {
    /// Starts at this offset and is not closed yet.
    Open(usize),
    /// The start and end offsets of the captured text.
    Text(usize, usize),
    /// A position capture, `()`.
    Position(usize),
}

/// Matches one pattern against one text.
pub(super) struct Matcher<'m> {
    text: &'m [u8],
    pattern: &'m [u8],
    watch: &'m Watch,
    steps: u32,
    depth: usize,
    captures: SmallVec<Capture, 4>,
}

impl<'m> Matcher<'m> {
    pub(super) fn new(text: &'m [u8], pattern: &'m [u8], watch: &'m Watch) -> Matcher<'m> {
        Matcher { text, pattern, watch, steps: 0, depth: 0, captures: SmallVec::new() }
    }

    /// The captures of the last match.
    pub(super) fn captures(&self) -> &[Capture] {
        &self.captures
    }

    /// The first match that starts at or after `from`, or exactly at `from` if `anchored`.
    pub(super) fn find(&mut self, from: usize, anchored: bool) -> Result<Option<Range<usize>>> {
        let first = self.first_byte().filter(|_| !anchored);
        let mut start = from;
        while start <= self.text.len() {
            if let Some(first) = first
                && self.text.get(start) != Some(&first)
            {
                let Some(at) = memchr::memchr(first, &self.text[start..]) else { break };
                start += at;
            }
            self.captures.clear();
            if let Some(end) = self.matches(start, 0)? {
                return Ok(Some(start..end));
            }
            if anchored {
                break;
            }
            start += 1;
        }
        Ok(None)
    }

    /// The literal byte that every match starts with, if the pattern obviously has one.
    fn first_byte(&self) -> Option<u8> {
        let (&first, rest) = self.pattern.split_first()?;
        let is_itself = !b"^$*+?.([%-)".contains(&first);
        (is_itself && !matches!(rest, [b'*' | b'?' | b'-', ..])).then_some(first)
    }

    fn count_step(&mut self) -> Result<()> {
        self.steps += 1;
        if self.steps.is_multiple_of(STEPS_PER_CHECK)
            && let Some(stop) = self.watch.check()
        {
            return Err(Error::Stop(stop));
        }
        Ok(())
    }

    /// Matches the pattern from offset `p` against the text from offset `s`. Returns the end of the
    /// match.
    fn matches(&mut self, s: usize, p: usize) -> Result<Option<usize>> {
        if self.depth == MAX_DEPTH {
            return Err(Error::Pattern("pattern too complex"));
        }
        self.depth += 1;
        let end = self.matches_here(s, p);
        self.depth -= 1;
        end
    }

    fn matches_here(&mut self, mut s: usize, mut p: usize) -> Result<Option<usize>> {
        loop {
            self.count_step()?;
            let rest = &self.pattern[p..];
            match *rest {
                [] => return Ok(Some(s)),
                [b'(', b')', ..] => return self.open(s, p + 2, Capture::Position(s)),
                [b'(', ..] => return self.open(s, p + 1, Capture::Open(s)),
                [b')', ..] => return self.close(s, p + 1),
                [b'$'] => return Ok((s == self.text.len()).then_some(s)),
                [b'%', b'b', ..] => match self.balanced(s, p + 2)? {
                    Some(end) => (s, p) = (end, p + 4),
                    None => return Ok(None),
                },
                [b'%', b'f', ..] => match self.frontier(s, p + 2)? {
                    Some(next) => p = next,
                    None => return Ok(None),
                },
                [b'%', digit @ b'0'..=b'9', ..] => match self.repeats(s, digit)? {
                    Some(end) => (s, p) = (end, p + 2),
                    None => return Ok(None),
                },
                _ => {
                    let end = self.end_of_class(p)?;
                    match self.pattern.get(end) {
                        Some(b'*') => return self.max_expand(s, p..end, 0),
                        Some(b'+') => return self.max_expand(s, p..end, 1),
                        Some(b'-') => return self.min_expand(s, p..end),
                        Some(b'?') => {
                            if self.matches_class(s, p..end)
                                && let Some(found) = self.matches(s + 1, end + 1)?
                            {
                                return Ok(Some(found));
                            }
                            p = end + 1;
                        }
                        _ if self.matches_class(s, p..end) => (s, p) = (s + 1, end),
                        _ => return Ok(None),
                    }
                }
            }
        }
    }

    fn open(&mut self, s: usize, p: usize, capture: Capture) -> Result<Option<usize>> {
        if self.captures.len() == MAX_CAPTURES {
            return Err(Error::Pattern("too many captures"));
        }
        let level = self.captures.len();
        self.captures.push(capture);
        let end = self.matches(s, p)?;
        if end.is_none() {
            self.captures.truncate(level);
        }
        Ok(end)
    }

    fn close(&mut self, s: usize, p: usize) -> Result<Option<usize>> {
        let is_open = |capture: &Capture| matches!(capture, Capture::Open(_));
        let level = self.captures.iter().rposition(is_open);
        let level = level.ok_or(Error::Pattern("invalid pattern capture"))?;
        let Capture::Open(start) = self.captures[level] else { return Ok(None) };
        self.captures[level] = Capture::Text(start, s);
        let end = self.matches(s, p)?;
        if end.is_none() {
            self.captures[level] = Capture::Open(start);
        }
        Ok(end)
    }

    /// `%bxy`: text that starts with x and ends with the balancing y.
    fn balanced(&mut self, s: usize, p: usize) -> Result<Option<usize>> {
        let [open, close, ..] = self.pattern[p..] else {
            return Err(Error::Pattern("unbalanced pattern"));
        };
        if self.text.get(s) != Some(&open) {
            return Ok(None);
        }
        let mut level = 1;
        for (at, &byte) in self.text.iter().enumerate().skip(s + 1) {
            self.count_step()?;
            if byte == close {
                level -= 1;
                if level == 0 {
                    return Ok(Some(at + 1));
                }
            } else if byte == open {
                level += 1;
            }
        }
        Ok(None)
    }

    /// `%f[set]`: matches where a byte is in the set and the previous one is not. Returns the
    /// pattern offset after the set.
    fn frontier(&mut self, s: usize, p: usize) -> Result<Option<usize>> {
        if self.pattern.get(p) != Some(&b'[') {
            return Err(Error::Pattern("missing '[' after '%f' in pattern"));
        }
        let end = self.end_of_class(p)?;
        let before = if s == 0 { 0 } else { self.text[s - 1] };
        let here = self.text.get(s).copied().unwrap_or_default();
        let set = &self.pattern[p..end];
        Ok((!is_in_set(before, set) && is_in_set(here, set)).then_some(end))
    }

    /// `%1`: a back-reference to a capture.
    fn repeats(&self, s: usize, digit: u8) -> Result<Option<usize>> {
        let capture = usize::from(digit).checked_sub(usize::from(b'1'));
        let Some(Capture::Text(start, end)) = capture.and_then(|at| self.captures.get(at)) else {
            return Err(Error::Pattern("invalid capture index"));
        };
        let again = &self.text[*start..*end];
        Ok(self.text[s..].starts_with(again).then_some(s + again.len()))
    }

    /// The end offset of the character class that starts at `p`.
    fn end_of_class(&self, p: usize) -> Result<usize> {
        const UNFINISHED: Error = Error::Pattern("malformed pattern (missing ']')");
        match self.pattern[p..] {
            [b'%'] => Err(Error::Pattern("malformed pattern (ends with '%')")),
            [b'%', ..] => Ok(p + 2),
            [b'[', ..] => {
                let mut at = p + 1 + usize::from(self.pattern.get(p + 1) == Some(&b'^'));
                // A `]` in first position is a member of the set.
                loop {
                    at += match self.pattern.get(at) {
                        None => return Err(UNFINISHED),
                        Some(b'%') if at + 1 < self.pattern.len() => 2,
                        Some(b'%') => return Err(UNFINISHED),
                        Some(_) => 1,
                    };
                    if self.pattern.get(at) == Some(&b']') {
                        return Ok(at + 1);
                    }
                }
            }
            _ => Ok(p + 1),
        }
    }

    /// Whether the byte at `s` exists and matches the class in this range of the pattern.
    fn matches_class(&self, s: usize, class: Range<usize>) -> bool {
        let Some(&byte) = self.text.get(s) else { return false };
        match self.pattern[class.clone()] {
            [b'.'] => true,
            [b'%', class] => is_in_class(byte, class),
            [b'[', ..] => is_in_set(byte, &self.pattern[class]),
            [same, ..] => byte == same,
            [] => false,
        }
    }

    /// Greedy repetition: takes as many bytes as possible, then backtracks until the rest matches.
    fn max_expand(
        &mut self,
        s: usize,
        class: Range<usize>,
        min_expand: usize,
    ) -> Result<Option<usize>> {
        let mut count = 0;
        while self.matches_class(s + count, class.clone()) {
            count += 1;
            self.count_step()?;
        }
        while count >= min_expand {
            if let Some(end) = self.matches(s + count, class.end + 1)? {
                return Ok(Some(end));
            }
            if count == 0 {
                break;
            }
            count -= 1;
        }
        Ok(None)
    }

    /// Lazy repetition: takes as few bytes as possible for the rest to match.
    fn min_expand(&mut self, mut s: usize, class: Range<usize>) -> Result<Option<usize>> {
        loop {
            if let Some(end) = self.matches(s, class.end + 1)? {
                return Ok(Some(end));
            }
            if !self.matches_class(s, class.clone()) {
                return Ok(None);
            }
            s += 1;
        }
    }
}

/// Whether a byte is in the class named by `%` and this letter. A capital letter negates the class.
fn is_in_class(byte: u8, class: u8) -> bool {
    let is = match class.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return byte == class,
    };
    is != class.is_ascii_uppercase()
}

/// Whether a byte is in a set, given with its brackets.
fn is_in_set(byte: u8, set: &[u8]) -> bool {
    let inner = &set[1..set.len() - 1];
    let (wanted, mut rest) = match inner {
        [b'^', rest @ ..] => (false, rest),
        rest => (true, rest),
    };
    loop {
        let (found, next) = match *rest {
            [] => return !wanted,
            [b'%', class, ref next @ ..] => (is_in_class(byte, class), next),
            [low, b'-', high, ref next @ ..] => ((low..=high).contains(&byte), next),
            [same, ref next @ ..] => (byte == same, next),
        };
        if found {
            return wanted;
        }
        rest = next;
    }
}
