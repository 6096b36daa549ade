//! The `cjson` library: JSON for scripts, compatible with the lua-cjson in Redis.

mod decode;
mod encode;

use std::ffi::c_int;

use mlua_sys as ffi;

use crate::errors::Thrown;
use crate::stack::{Kind, Outcome, Stack, native};

/// Maximum nesting depth, whatever a script sets. It must fit on the C stack.
const MAX_DEPTH: i64 = 1_000;

/// Options that scripts can set. They are reset for each script, because scripts share the
/// interpreter.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Settings {
    /// Whether sparse arrays are encoded as objects. Otherwise they are an error.
    sparse_convert: bool,
    /// An array is sparse if its length exceeds this multiple of its element count. 0 disables the
    /// check.
    sparse_ratio: i64,
    /// Arrays up to this length never count as sparse.
    sparse_safe: i64,
    encode_depth: i64,
    decode_depth: i64,
    /// Significant digits of numbers.
    precision: i64,
    encode_invalid: NonFinite,
    decode_invalid: bool,
    /// Has no effect, but scripts can read it back.
    keep_buffer: bool,
}

/// How NaN and infinities, which JSON lacks, are encoded.
#[derive(Clone, Copy, Debug, PartialEq)]
enum NonFinite {
    Refused,
    Written,
    Null,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            sparse_convert: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth: MAX_DEPTH,
            decode_depth: MAX_DEPTH,
            precision: 14,
            encode_invalid: NonFinite::Refused,
            decode_invalid: true,
            keep_buffer: true,
        }
    }
}

/// The upvalue that holds the settings of one instance of the library.
const SETTINGS: c_int = ffi::lua_upvalueindex(1);

/// The settings of the library instance that the running function belongs to.
fn settings(stack: Stack<'_>) -> &mut Settings {
    // SAFETY: `push_library` stored the settings there, every function of the library has this
    // upvalue, and none of them calls another.
    unsafe { &mut *stack.to_memory(SETTINGS).cast::<Settings>() }
}

/// Pushes the library and returns a pointer to its settings, which is valid while any of its
/// functions is alive.
pub(crate) fn push_library(stack: Stack<'_>) -> *mut Settings {
    stack.push_table(0, 16);
    let library = stack.len();
    let memory = stack.push_memory(size_of::<Settings>()).cast::<Settings>();
    // SAFETY: the userdata is large enough, and Lua aligns it for numbers.
    unsafe { memory.write(Settings::default()) };
    let functions = [
        ("encode", native(encode::encode)),
        ("decode", native(decode::decode)),
        ("encode_max_depth", native(|s| integer_setting(s, |it| &mut it.encode_depth, MAX_INT))),
        ("decode_max_depth", native(|s| integer_setting(s, |it| &mut it.decode_depth, MAX_INT))),
        ("encode_number_precision", native(|s| integer_setting(s, |it| &mut it.precision, 14))),
        ("encode_keep_buffer", native(|s| switch_setting(s, |it| &mut it.keep_buffer))),
        ("decode_invalid_numbers", native(|s| switch_setting(s, |it| &mut it.decode_invalid))),
        ("encode_invalid_numbers", native(invalid_numbers)),
        ("encode_sparse_array", native(sparse_array)),
        ("new", native(new)),
    ];
    for (name, function) in functions {
        stack.push_copy(library + 1);
        stack.push_function(function, 1);
        stack.set_field(library, name);
    }
    stack.pop(1);
    stack.push_null();
    stack.set_field(library, "null");
    for (name, text) in [("_NAME", "cjson"), ("_VERSION", "2.1.0")] {
        stack.push_text(text);
        stack.set_field(library, name);
    }
    memory
}

fn new(stack: Stack<'_>) -> Outcome {
    push_library(stack);
    Ok(1)
}

/// # Errors
/// The number of arguments is not 1.
fn expect_one(stack: Stack<'_>) -> Result<(), Thrown> {
    if stack.len() == 1 { Ok(()) } else { Err(stack.bad(1, "expected 1 argument")) }
}

const MAX_INT: i64 = i32::MAX as i64;

/// # Errors
/// There are more arguments than `max`.
fn at_most(stack: Stack<'_>, max: c_int) -> Result<(), Thrown> {
    if stack.len() <= max { Ok(()) } else { Err(stack.bad(max + 1, "found too many arguments")) }
}

/// Updates an integer setting if the argument is given, and pushes the setting's value.
fn integer(
    stack: Stack<'_>,
    at: c_int,
    setting: &mut i64,
    (min, max): (i64, i64),
) -> Result<(), Thrown> {
    if !stack.is_none_or_nil(at) {
        let value = i64::from(stack.integer(at)? as i32);
        if !(min..=max).contains(&value) {
            return Err(stack.bad(1, format!("expected integer between {min} and {max}")));
        }
        *setting = value;
    }
    stack.push_number(*setting as f64);
    Ok(())
}

fn integer_setting(stack: Stack<'_>, of: fn(&mut Settings) -> &mut i64, max: i64) -> Outcome {
    at_most(stack, 1)?;
    integer(stack, 1, of(settings(stack)), (1, max))?;
    Ok(1)
}

fn switch(stack: Stack<'_>, at: c_int, setting: &mut bool) -> Result<(), Thrown> {
    match stack.kind(at) {
        Kind::None | Kind::Nil => {}
        Kind::Boolean => *setting = stack.is_true(at),
        _ => *setting = option(stack, at, &["off", "on"])? == 1,
    }
    stack.push_boolean(*setting);
    Ok(())
}

fn switch_setting(stack: Stack<'_>, of: fn(&mut Settings) -> &mut bool) -> Outcome {
    at_most(stack, 1)?;
    switch(stack, 1, of(settings(stack)))?;
    Ok(1)
}

fn sparse_array(stack: Stack<'_>) -> Outcome {
    at_most(stack, 3)?;
    let settings = settings(stack);
    stack.truncate(3);
    switch(stack, 1, &mut settings.sparse_convert)?;
    integer(stack, 2, &mut settings.sparse_ratio, (0, MAX_INT))?;
    integer(stack, 3, &mut settings.sparse_safe, (0, MAX_INT))?;
    Ok(3)
}

fn invalid_numbers(stack: Stack<'_>) -> Outcome {
    at_most(stack, 1)?;
    let (settings, choices) =
        (settings(stack), [NonFinite::Refused, NonFinite::Written, NonFinite::Null]);
    match stack.kind(1) {
        Kind::None | Kind::Nil => {}
        Kind::Boolean => settings.encode_invalid = choices[usize::from(stack.is_true(1))],
        _ => settings.encode_invalid = choices[option(stack, 1, &["off", "on", "null"])?],
    }
    match settings.encode_invalid {
        NonFinite::Null => stack.push_text("null"),
        other => stack.push_boolean(other == NonFinite::Written),
    }
    Ok(1)
}

/// The index in `options` of the string argument at `at`.
fn option(stack: Stack<'_>, at: c_int, options: &[&str]) -> Result<usize, Thrown> {
    let word = stack.text(at)?;
    let found = options.iter().position(|option| option.as_bytes() == word);
    found.ok_or_else(|| stack.bad(at, [b"invalid option '", word, b"'"].concat()))
}
