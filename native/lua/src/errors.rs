//! Errors that native functions raise in scripts, and errors that terminate a script.

use std::ffi::{CStr, c_int};

use mlua_sys as ffi;

use crate::overrides::is_proxy;
use crate::stack::{Kind, Stack};
use crate::watch::{NO_MEMORY, Stop};

/// The chunk name of the sandbox's Lua code. Error locations skip its frames.
pub(crate) const SANDBOX: &CStr = c"=sandbox";

/// Marks that an error is being raised. The error value is on top of the stack.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Thrown;

/// Terminates the script with an error that it cannot catch.
#[cold]
pub(crate) fn stop(stack: Stack<'_>, why: Stop) -> Thrown {
    stack.runtime.stopped.set(Some(why));
    stack.push_null();
    Thrown
}

/// Raises an out-of-memory error. A short run is stopped instead, to be retried as a long run.
#[cold]
pub(crate) fn no_memory(stack: Stack<'_>) -> Thrown {
    if stack.runtime.watch.is_short() {
        return stop(stack, Stop::Long);
    }
    stack.push_text(NO_MEMORY);
    Thrown
}

/// Pushes an error table. `counted` means that the error is already in the error statistics.
pub(crate) fn push_error(stack: Stack<'_>, text: &[u8], counted: bool) {
    stack.push_table(0, 4);
    stack.push_text(text);
    stack.set_field(-2, "err");
    if counted {
        stack.push_boolean(true);
        stack.set_field(-2, "ignore_error_stats_update");
    }
}

/// Raises an error in the form of a reply, with the code `ERR`.
#[cold]
pub(crate) fn reply(stack: Stack<'_>, text: &str) -> Thrown {
    push_error(stack, format!("ERR {text}").as_bytes(), false);
    Thrown
}

/// Call with a caught error on top of the stack. Raises it again if scripts must not catch it.
pub(crate) fn check_caught(stack: Stack<'_>) -> Result<(), Thrown> {
    if stack.runtime.stopped.get().is_some() {
        return Err(Thrown);
    }
    let is_short = stack.runtime.watch.is_short();
    // `coroutine.wrap` prefixes the message with a location.
    let has_none = || stack.to_text(-1).is_some_and(|text| text.ends_with(NO_MEMORY));
    if is_short
        && (stack.runtime.memory.has_refused() || stack.kind(-1) == Kind::Text && has_none())
    {
        return Err(stop(stack, Stop::Long));
    }
    Ok(())
}

/// The message handler for uncaught errors. It runs where the error was raised, and converts the
/// error into a table with its source and line.
pub(crate) fn annotate(stack: Stack<'_>) -> Result<c_int, Thrown> {
    if check_caught(stack).is_err() {
        return Ok(1);
    }
    if is_proxy(stack, 1) {
        push_error(stack, b"ERR execution failure", false);
        stack.replace(1);
    }
    if stack.kind(1) != Kind::Table {
        let text = match stack.kind(1) {
            Kind::Text | Kind::Number => stack.to_text(1).unwrap_or_default().to_vec(),
            Kind::Boolean => stack.is_true(1).to_string().into_bytes(),
            other => other.name().into(),
        };
        push_error(stack, &[b"ERR ", text.as_slice()].concat(), false);
        stack.replace(1);
    }
    if let Some((source, line)) = location(stack) {
        stack.push_text(source);
        stack.set_field(1, "source");
        stack.push_number(line.into());
        stack.set_field(1, "line");
    }
    stack.truncate(1);
    Ok(1)
}

/// Source and line of the function that raised the error, or of its caller if it is a C function.
fn location(stack: Stack<'_>) -> Option<(Vec<u8>, c_int)> {
    let frame_at = |level| {
        stack.inspect(level, c"Sl", |frame: &ffi::lua_Debug| {
            // SAFETY: Lua has set both fields to NUL-terminated strings.
            let (source, what) =
                unsafe { (CStr::from_ptr(frame.source), CStr::from_ptr(frame.what)) };
            (source.to_bytes().to_vec(), frame.currentline, what == c"C")
        })
    };
    let mut level = 1;
    let mut found = frame_at(level)?;
    if found.2 {
        level += 1;
        found = frame_at(level)?;
    }
    while found.0 == SANDBOX.to_bytes() {
        level += 1;
        found = frame_at(level)?;
    }
    Some((found.0, found.1))
}
