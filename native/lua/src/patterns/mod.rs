//! `string.find`, `match`, `gmatch` and `gsub` in Rust, because Lua's own cannot be interrupted and
//! do not bound their use of the C stack.

mod matcher;
mod output;
#[cfg(test)]
mod tests;

use std::ffi::c_int;

use mlua_sys as ffi;

use crate::errors::{self, Thrown};
use crate::output_limits::Growth;
use crate::stack::{Kind, Outcome, Stack, enter, native};
use matcher::{Capture, Error, Matcher};
use output::Output;

/// The functions by their names.
pub(crate) fn functions() -> [(&'static str, ffi::lua_CFunction); 5] {
    let matches = native(matches);
    [
        ("find", native(find)),
        ("match", native(find_captures)),
        ("gmatch", matches),
        ("gfind", matches),
        ("gsub", substitute),
    ]
}

impl Error {
    #[cold]
    fn throw(self, stack: Stack<'_>) -> Thrown {
        match self {
            Error::Pattern(text) => stack.fail(text),
            Error::Stop(why) => errors::stop(stack, why),
        }
    }
}

/// The pattern argument, up to the first zero byte, as in Lua.
fn pattern(stack: Stack<'_>) -> Result<&[u8], Thrown> {
    let pattern = stack.text(2)?;
    Ok(memchr::memchr(0, pattern).map_or(pattern, |end| &pattern[..end]))
}

/// Converts the third argument, which counts from 1 or if negative from the end, into a 0-based
/// offset.
fn start(stack: Stack<'_>, len: usize) -> Result<usize, Thrown> {
    let offset = stack.integer_or(3, 1)?;
    let from_start = if offset < 0 { offset.saturating_add(len as i64) } else { offset - 1 };
    Ok(from_start.clamp(0, len as i64) as usize)
}

/// The pattern without a `^` at its beginning, and whether it had one.
fn anchor(pattern: &[u8]) -> (&[u8], bool) {
    match pattern {
        [b'^', rest @ ..] => (rest, true),
        _ => (pattern, false),
    }
}

fn find(stack: Stack<'_>) -> Outcome {
    let (text, whole, pattern) = (stack.text(1)?, stack.text(2)?, pattern(stack)?);
    let start = start(stack, text.len())?;
    if stack.is_true(4) || !pattern.iter().any(|byte| b"^$*+?.([%-".contains(byte)) {
        return Ok(match memchr::memmem::find(&text[start..], whole) {
            Some(at) => push_range(stack, start + at, start + at + whole.len()),
            None => nothing(stack),
        });
    }
    let (pattern, anchored) = anchor(pattern);
    let mut matcher = Matcher::new(text, pattern, &stack.runtime.watch);
    let found = matcher.find(start, anchored).map_err(|error| error.throw(stack))?;
    let Some(range) = found else { return Ok(nothing(stack)) };
    push_range(stack, range.start, range.end);
    stack.reserve(matcher.captures().len() as c_int)?;
    for capture in matcher.captures() {
        push_capture(stack, text, *capture)?;
    }
    Ok(2 + matcher.captures().len() as c_int)
}

fn find_captures(stack: Stack<'_>) -> Outcome {
    let (text, (pattern, anchored)) = (stack.text(1)?, anchor(pattern(stack)?));
    let start = start(stack, text.len())?;
    let mut matcher = Matcher::new(text, pattern, &stack.runtime.watch);
    let found = matcher.find(start, anchored).map_err(|error| error.throw(stack))?;
    let Some(range) = found else { return Ok(nothing(stack)) };
    push_captures(stack, text, Capture::Text(range.start, range.end), &matcher)
}

fn nothing(stack: Stack<'_>) -> c_int {
    stack.push_nil();
    1
}

/// Pushes the 1-based positions of the first and the last byte.
fn push_range(stack: Stack<'_>, start: usize, end: usize) -> c_int {
    stack.push_number((start + 1) as f64);
    stack.push_number(end as f64);
    2
}

fn push_capture(stack: Stack<'_>, text: &[u8], capture: Capture) -> Result<(), Thrown> {
    match capture {
        Capture::Text(start, end) => stack.push_text(&text[start..end]),
        Capture::Position(at) => stack.push_number((at + 1) as f64),
        Capture::Open(_) => return Err(stack.fail("unfinished capture")),
    }
    Ok(())
}

/// Pushes the captures, or the whole match if the pattern has none.
fn push_captures(stack: Stack<'_>, text: &[u8], whole: Capture, matcher: &Matcher<'_>) -> Outcome {
    let captures = matcher.captures();
    if captures.is_empty() {
        push_capture(stack, text, whole)?;
        return Ok(1);
    }
    stack.reserve(captures.len() as c_int)?;
    captures.iter().try_for_each(|capture| push_capture(stack, text, *capture))?;
    Ok(captures.len() as c_int)
}

/// `gmatch`: a function that returns the next match each time.
fn matches(stack: Stack<'_>) -> Outcome {
    stack.text(1)?;
    let pattern = pattern(stack)?;
    stack.truncate(2);
    stack.push_text(pattern);
    stack.replace(2);
    stack.push_number(0.0);
    stack.push_function(native(next_match), 3);
    Ok(1)
}

fn next_match(stack: Stack<'_>) -> Outcome {
    const TEXT: c_int = ffi::lua_upvalueindex(1);
    const PATTERN: c_int = ffi::lua_upvalueindex(2);
    const OFFSET: c_int = ffi::lua_upvalueindex(3);
    let text = |at| stack.to_text(at).unwrap_or_default();
    let (text, pattern) = (text(TEXT), text(PATTERN));
    let offset = stack.to_number(OFFSET).unwrap_or_default() as usize;
    let mut matcher = Matcher::new(text, pattern, &stack.runtime.watch);
    let found = matcher.find(offset, false).map_err(|error| error.throw(stack))?;
    let Some(range) = found else {
        stack.push_number((text.len() + 1) as f64);
        stack.replace(OFFSET);
        return Ok(0);
    };
    // After an empty match the next one begins a byte further.
    stack.push_number((range.end + usize::from(range.is_empty())) as f64);
    stack.replace(OFFSET);
    push_captures(stack, text, Capture::Text(range.start, range.end), &matcher)
}

/// The state of a `gsub` call.
#[derive(Clone, Copy)]
struct Progress {
    /// Input bytes consumed.
    at: usize,
    matches: i64,
    /// Maximum number of replacements.
    max_matches: i64,
    output: Output,
}

/// `gsub` checks the clock after this many matches, because a table or a C function as replacement
/// executes no Lua instructions.
const MATCHES_PER_CHECK: i64 = 256;

/// The stack position of the replacement argument of `gsub`.
const REPLACEMENT: c_int = 3;

/// `gsub`.
unsafe extern "C-unwind" fn substitute(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: Lua calls this with the running state, and nothing here has a destructor.
    unsafe {
        let Some((mut progress, by_function)) = enter(state, begin) else { return 2 };
        // Each step ends at a match whose replacement comes from the script's function or table.
        let mut found = enter(state, |stack| step(stack, &mut progress));
        while let Some((start, end, arguments)) = found {
            if by_function {
                ffi::lua_call(state, arguments, 1);
            } else {
                ffi::lua_gettable_(state, REPLACEMENT);
            }
            found = enter(state, |stack| {
                put(stack, &mut progress, (start, end))?;
                step(stack, &mut progress)
            });
        }
        enter(state, |stack| {
            let text = stack.text(1)?;
            progress.output.add(stack, text.get(progress.at..).unwrap_or_default());
            progress.output.push(stack);
            stack.push_number(progress.matches as f64);
            Ok(2)
        })
    }
}

/// Checks the arguments of `gsub`. With a string as replacement, does the whole substitution and
/// returns `None`. Otherwise returns the initial state and whether the replacement is a function.
fn begin(stack: Stack<'_>) -> Result<Option<(Progress, bool)>, Thrown> {
    let (text, by) = (stack.text(1)?, stack.kind(REPLACEMENT));
    let pattern = pattern(stack)?;
    let max_matches = i64::from(stack.integer_or(4, text.len() as i64 + 1)? as i32);
    match by {
        Kind::Text | Kind::Number => {
            by_template(stack, max_matches)?;
            return Ok(None);
        }
        Kind::Function | Kind::Table => {}
        _ => return Err(stack.bad(REPLACEMENT, "string/function/table expected")),
    }
    stack.truncate(REPLACEMENT);
    stack.push_text(pattern);
    stack.replace(2);
    let output = Output::new(stack, text.len() + text.len() / 4);
    Ok(Some((Progress { at: 0, matches: 0, max_matches, output }, by == Kind::Function)))
}

/// Finds the next match and pushes the operands for its replacement: the function and the captures,
/// or for a table only the first capture. Returns the match's range and the number of captures
/// pushed.
fn step(
    stack: Stack<'_>,
    progress: &mut Progress,
) -> Result<Option<(usize, usize, c_int)>, Thrown> {
    let (text, (pattern, anchored)) = (stack.text(1)?, anchor(stack.text(2)?));
    if progress.matches % MATCHES_PER_CHECK == MATCHES_PER_CHECK - 1
        && let Some(why) = stack.runtime.watch.check()
    {
        return Err(errors::stop(stack, why));
    }
    let is_done = progress.matches >= progress.max_matches || progress.at > text.len();
    if is_done || anchored && progress.matches > 0 {
        return Ok(None);
    }
    let mut matcher = Matcher::new(text, pattern, &stack.runtime.watch);
    let found = matcher.find(progress.at, anchored).map_err(|error| error.throw(stack))?;
    let Some(range) = found else { return Ok(None) };
    progress.matches += 1;
    progress.output.add(stack, &text[progress.at..range.start]);
    let whole = Capture::Text(range.start, range.end);
    let arguments = if stack.kind(REPLACEMENT) == Kind::Function {
        stack.push_copy(REPLACEMENT);
        push_captures(stack, text, whole, &matcher)?
    } else {
        push_capture(stack, text, matcher.captures().first().copied().unwrap_or(whole))?;
        1
    };
    Ok(Some((range.start, range.end, arguments)))
}

/// Pops the replacement for a match and appends it to the output.
fn put(
    stack: Stack<'_>,
    progress: &mut Progress,
    (start, end): (usize, usize),
) -> Result<(), Thrown> {
    let text = stack.text(1)?;
    let by = match stack.kind(-1) {
        Kind::Text | Kind::Number => stack.to_text(-1).unwrap_or_default(),
        _ if !stack.is_true(-1) => &text[start..end],
        other => {
            return Err(stack.fail(format!("invalid replacement value (a {})", other.name())));
        }
    };
    progress.output.add(stack, by);
    stack.pop(1);
    progress.at = end;
    if start == end {
        progress.output.add(stack, text.get(end..=end).unwrap_or_default());
        progress.at += 1;
    }
    Ok(())
}

/// `gsub` with a string as replacement.
fn by_template(stack: Stack<'_>, max_matches: i64) -> Result<(), Thrown> {
    let (text, (pattern, anchored)) = (stack.text(1)?, anchor(pattern(stack)?));
    let mut matcher = Matcher::new(text, pattern, &stack.runtime.watch);
    let mut by =
        Template { stack, text, template: stack.text(REPLACEMENT)?, growth: Growth::new(stack) };
    let (mut out, mut at, mut matches) = (stack.runtime.take_buffer(), 0, 0);
    while matches < max_matches && at <= text.len() {
        let found = matcher.find(at, anchored).map_err(|error| error.throw(stack))?;
        let Some(range) = found else { break };
        matches += 1;
        out.extend_from_slice(&text[at..range.start]);
        let whole = Capture::Text(range.start, range.end);
        by.expand(whole, matcher.captures(), &mut out)?;
        at = range.end;
        if range.is_empty() {
            out.extend(text.get(at));
            at += 1;
        }
        if anchored {
            break;
        }
    }
    out.extend_from_slice(text.get(at..).unwrap_or_default());
    stack.push_text(&out);
    stack.push_number(matches as f64);
    stack.runtime.put_buffer(out);
    Ok(())
}

/// The replacement string of `gsub`.
struct Template<'t> {
    stack: Stack<'t>,
    /// The text being searched.
    text: &'t [u8],
    template: &'t [u8],
    growth: Growth<'t>,
}

impl Template<'_> {
    /// Appends the template, with captures for `%1` and so on, and the match for `%0`.
    fn expand(
        &mut self,
        whole: Capture,
        captures: &[Capture],
        out: &mut Vec<u8>,
    ) -> Result<(), Thrown> {
        self.growth.check(out.len())?;
        let mut bytes = self.template.iter();
        while let Some(&byte) = bytes.next() {
            if byte != b'%' {
                out.push(byte);
                continue;
            }
            let capture = match bytes.next() {
                Some(b'0') => whole,
                Some(b'1') if captures.is_empty() => whole,
                Some(&digit @ b'1'..=b'9') => {
                    let capture = captures.get(usize::from(digit - b'1')).copied();
                    capture.ok_or_else(|| self.stack.fail("invalid capture index"))?
                }
                Some(&other) => {
                    out.push(other);
                    continue;
                }
                None => {
                    out.push(0);
                    continue;
                }
            };
            self.growth.check(out.len())?;
            match capture {
                Capture::Text(start, end) => out.extend_from_slice(&self.text[start..end]),
                Capture::Position(at) => out.extend_from_slice((at + 1).to_string().as_bytes()),
                Capture::Open(_) => return Err(self.stack.fail("unfinished capture")),
            }
        }
        Ok(())
    }
}
