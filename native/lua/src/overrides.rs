//! Replacements and guards for the standard Lua functions that could run forever, catch a script's
//! termination, modify shared state, or load bytecode.

use std::ffi::c_int;

use mlua_sys as ffi;

use crate::errors::{self, Thrown, check_caught};
use crate::stack::{Kind, Outcome, Stack, enter, native};
use crate::state::{self, PROXIES};
use crate::watch::Stop;
use crate::{MAX_SOURCE, patterns};

/// Maximum number of results of a native function: Lua 5.1's stack limit, minus a margin for the
/// other values on its stacks.
pub(crate) const MAX_RESULTS: usize = 7_000;

const READ_ONLY: &str = "Attempt to modify a readonly table";

/// The first upvalue of a replacement: the original function.
const ORIGINAL: c_int = ffi::lua_upvalueindex(1);

/// Replaces functions in a table, keeping each original as an upvalue.
fn replace(stack: Stack<'_>, table: c_int, functions: &[(&str, ffi::lua_CFunction)]) {
    for &(name, function) in functions {
        stack.get_field(table, name);
        stack.push_function(function, 1);
        stack.set_field(table, name);
    }
}

/// Installs the replacements in Lua's global tables.
pub(crate) fn install(stack: Stack<'_>) {
    let of_all: &[(&str, ffi::lua_CFunction)] = &[
        ("collectgarbage", guarded(collect)),
        ("load", load),
        ("loadstring", native(load_string)),
        ("pairs", native(pairs)),
        ("pcall", protected_call),
        ("rawget", guarded(raw_get)),
        ("rawset", guarded(unless_proxy)),
        ("setmetatable", guarded(unless_proxy)),
        ("unpack", guarded(unpack)),
        ("xpcall", uncaught),
        ("refuse", native(|stack| Err(stack.fail(READ_ONLY)))),
        ("missing", native(missing)),
        ("clock", native(clock)),
    ];
    let of_tables = [("insert", guarded(insert)), ("sort", guarded(sort))];
    let of_math = [("random", native(random)), ("randomseed", native(seed))];
    replace(stack, ffi::LUA_GLOBALSINDEX, of_all);
    for (name, functions) in [
        ("coroutine", &[("resume", uncaught as ffi::lua_CFunction)][..]),
        ("math", &of_math),
        ("string", &[("rep", guarded(repeat))]),
        ("string", &patterns::functions()),
        ("table", &of_tables),
    ] {
        stack.get_field(ffi::LUA_GLOBALSINDEX, name);
        replace(stack, stack.len(), functions);
        stack.pop(1);
    }
}

/// The outcome of a guard: `Some` with a result count to skip the original function, or `None` to
/// call it.
type Guard = Result<Option<c_int>, Thrown>;

/// Wraps a standard Lua function in a guard. The original runs in the same call frame, so its
/// errors name the function that the script called.
fn guarded<F>(_: F) -> ffi::lua_CFunction
where
    F: for<'s> Fn(Stack<'s>) -> Guard + Copy + 'static,
{
    const { assert!(size_of::<F>() == 0, "the closure must not capture anything") };
    behind::<F>
}

unsafe extern "C-unwind" fn behind<F>(state: *mut ffi::lua_State) -> c_int
where
    F: for<'s> Fn(Stack<'s>) -> Guard + Copy + 'static,
{
    // SAFETY: a zero-sized type has no bytes that could be invalid, and `guarded` was given a value
    // of it.
    let guard = unsafe { std::ptr::NonNull::<F>::dangling().read() };
    // SAFETY: Lua calls this with the running state, and nothing here has a destructor.
    match unsafe { enter(state, guard) } {
        Some(results) => results,
        // SAFETY: as above.
        None => unsafe { original(state) },
    }
}

/// Runs the standard function that the running function replaces.
///
/// # Safety
/// The caller was called by Lua with this state, and holds no value with a destructor.
unsafe fn original(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: guaranteed by the caller. `replace` stored the original function in the upvalue.
    unsafe { ffi::lua_tocfunction(state, ORIGINAL).map_or(0, |function| function(state)) }
}

/// Whether the value at `at` is a read-only proxy. If so, pushes the table behind it.
fn push_proxied(stack: Stack<'_>, at: c_int) -> bool {
    if stack.kind(at) != Kind::Table || !stack.get_metatable(at) {
        return false;
    }
    stack.pop(1);
    stack.get_element(ffi::LUA_REGISTRYINDEX, PROXIES);
    stack.push_copy(at);
    stack.get(-2);
    let is_proxy = !stack.is_none_or_nil(-1);
    stack.replace(-2);
    if !is_proxy {
        stack.pop(1);
    }
    is_proxy
}

/// Whether the value at `at` is a read-only proxy for a shared table.
pub(crate) fn is_proxy(stack: Stack<'_>, at: c_int) -> bool {
    let is_proxy = push_proxied(stack, at);
    if is_proxy {
        stack.pop(1);
    }
    is_proxy
}

/// Raises an error if the first argument is a read-only proxy.
fn unless_proxy(stack: Stack<'_>) -> Guard {
    if is_proxy(stack, 1) {
        stack.push_text(READ_ONLY);
        return Err(Thrown);
    }
    Ok(None)
}

fn raw_get(stack: Stack<'_>) -> Guard {
    if push_proxied(stack, 1) {
        stack.replace(1);
    }
    Ok(None)
}

fn pairs(stack: Stack<'_>) -> Outcome {
    stack.table(1)?;
    if push_proxied(stack, 1) {
        stack.push_table(0, 0);
        stack.push_nil();
        while stack.next(-3) {
            stack.push_copy(-2);
            stack.insert(-2);
            stack.set(-4);
        }
        stack.replace(1);
    }
    stack.get_element(ffi::LUA_REGISTRYINDEX, state::NEXT);
    stack.push_copy(1);
    stack.push_nil();
    Ok(3)
}

/// Stops a short run if `amount` of uninterruptible work exceeds its allowance.
fn work(stack: Stack<'_>, amount: f64) -> Guard {
    match stack.runtime.watch.check_work(amount) {
        Some(why) => Err(errors::stop(stack, why)),
        None => Ok(None),
    }
}

fn sort(stack: Stack<'_>) -> Guard {
    unless_proxy(stack)?;
    stack.table(1)?;
    work(stack, stack.length(1) as f64)
}

/// Checks the position. Lua's C function truncates it to 32 bits, and could then shift two billion
/// nonexistent elements.
fn insert(stack: Stack<'_>) -> Guard {
    /// Well below any position that real scripts use.
    const MIN_POSITION: f64 = -65_536.0;
    unless_proxy(stack)?;
    if stack.kind(1) == Kind::Table
        && stack.len() == 3
        && let Some(position) = stack.to_number(2)
        && !(MIN_POSITION..=f64::from(i32::MAX)).contains(&position)
    {
        return Err(stack.bad(2, "position out of bounds"));
    }
    Ok(None)
}

/// Checks the range, whose length would overflow an integer in Lua's C function.
fn unpack(stack: Stack<'_>) -> Guard {
    stack.table(1)?;
    let first = i64::from(stack.integer_or(2, 1)? as i32);
    let last = i64::from(stack.integer_or(3, stack.length(1) as i64)? as i32);
    if last - first >= i64::from(i32::MAX) {
        return Err(stack.fail("too many results to unpack"));
    }
    Ok(None)
}

fn repeat(stack: Stack<'_>) -> Guard {
    let (text, count) = (stack.text(1)?, stack.number(2)?);
    if text.is_empty() {
        return Ok(Some({
            stack.push_text("");
            1
        }));
    }
    work(stack, text.len() as f64 * count / 16.0)
}

/// Scripts cannot stop or tune the garbage collector, because later scripts share it.
fn collect(stack: Stack<'_>) -> Guard {
    let known: [&[u8]; 4] = [b"stop", b"restart", b"setpause", b"setstepmul"];
    if stack.kind(1) == Kind::Text && known.contains(&stack.text(1)?) {
        stack.push_number(0.0);
        return Ok(Some(1));
    }
    Ok(None)
}

fn missing(stack: Stack<'_>) -> Outcome {
    let name = match stack.kind(2) {
        Kind::Text | Kind::Number => String::from_utf8_lossy(stack.text(2)?).into_owned(),
        other => other.name().to_owned(),
    };
    let text = format!("Script attempted to access nonexistent global variable '{name}'");
    Err(stack.fail(text))
}

fn clock(stack: Stack<'_>) -> Outcome {
    stack.push_number(stack.runtime.watch.elapsed().as_secs_f64());
    Ok(1)
}

fn random(stack: Stack<'_>) -> Outcome {
    let sample = stack.runtime.random.next();
    let integer = |position| Ok::<_, Thrown>(stack.integer(position)? as i32);
    let (low, high, last) = match stack.len() {
        0 => {
            stack.push_number(sample);
            return Ok(1);
        }
        1 => (1, integer(1)?, 1),
        2 => (integer(1)?, integer(2)?, 2),
        _ => return Err(stack.fail("wrong number of arguments")),
    };
    if low > high {
        return Err(stack.bad(last, "interval is empty"));
    }
    let span = f64::from(high) - f64::from(low) + 1.0;
    stack.push_number((sample * span).floor() + f64::from(low));
    Ok(1)
}

fn seed(stack: Stack<'_>) -> Outcome {
    stack.runtime.random.seed(stack.integer(1)? as u32);
    Ok(0)
}

/// `pcall`. For an error in the form of a reply, the script gets only its text.
unsafe extern "C-unwind" fn protected_call(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: Lua calls this with the running state, and nothing here has a destructor. The stack
    // has space for one value beyond the arguments, which is inserted at the position of the first
    // result.
    unsafe {
        let arguments = enter(state, |stack| {
            if stack.len() == 0 {
                return Err(stack.bad(1, "value expected"));
            }
            stack.push_boolean(true);
            stack.insert(1);
            Ok(stack.len() - 2)
        });
        if ffi::lua_pcall(state, arguments, ffi::LUA_MULTRET, 0) == ffi::LUA_OK {
            return ffi::lua_gettop(state);
        }
        enter(state, |stack| {
            check_caught(stack)?;
            if stack.kind(-1) == Kind::Table {
                match stack.get_field(-1, "err") {
                    Kind::Text | Kind::Number => stack.replace(-2),
                    _ => stack.pop(1),
                }
            }
            stack.push_boolean(false);
            stack.replace(1);
            Ok(2)
        })
    }
}

/// Wraps a standard function that catches errors, so that it cannot catch a script's termination.
unsafe extern "C-unwind" fn uncaught(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: Lua calls this with the running state, and nothing here has a destructor.
    unsafe {
        let results = original(state);
        enter(state, |stack| {
            if results > 0 && !stack.is_true(-results) {
                check_caught(stack)?;
            }
            Ok(results)
        })
    }
}

/// Compiles `text`. Pushes the function, or nil and the compile error.
fn loaded(stack: Stack<'_>, text: &[u8], name: &[u8]) -> Outcome {
    if state::compile(stack, text, name, None) {
        return Ok(1);
    }
    stack.push_nil();
    stack.insert(-2);
    Ok(2)
}

fn load_string(stack: Stack<'_>) -> Outcome {
    let text = stack.text(1)?;
    work(stack, text.len() as f64)?;
    let name = if stack.is_none_or_nil(2) { text } else { stack.text(2)? };
    loaded(stack, text, name)
}

/// `load`, which gets the source text in parts from a reader function.
unsafe extern "C-unwind" fn load(state: *mut ffi::lua_State) -> c_int {
    const PARTS: c_int = 3;
    // SAFETY: Lua calls this with the running state, and nothing here has a destructor.
    unsafe {
        enter(state, |stack| {
            if !stack.is_none_or_nil(2) {
                stack.text(2)?;
            }
            if stack.kind(1) != Kind::Function {
                return Err(stack.mistyped(1, "function"));
            }
            stack.truncate(2);
            stack.push_table(0, 0);
            Ok(())
        });
        let (mut count, mut len) = (0, 0);
        loop {
            ffi::lua_pushvalue(state, 1);
            let failed = ffi::lua_pcall(state, 0, 1, 0) != ffi::LUA_OK;
            let more = enter(state, |stack| {
                if failed {
                    check_caught(stack)?;
                    return Ok(None);
                }
                if stack.is_none_or_nil(-1) {
                    return Ok(Some(false));
                }
                let Some(part) = stack.to_text(-1) else {
                    stack.fail("reader function must return a string");
                    return Ok(None);
                };
                len += part.len();
                if len > MAX_SOURCE {
                    return Err(errors::no_memory(stack));
                }
                let is_end = part.is_empty();
                stack.set_element(PARTS, count + 1);
                Ok(Some(!is_end))
            });
            match more {
                Some(true) => count += 1,
                Some(false) => break,
                None => {
                    return enter(state, |stack| {
                        stack.push_nil();
                        stack.insert(-2);
                        Ok(2)
                    });
                }
            }
        }
        enter(state, |stack| {
            let mut text = Vec::with_capacity(len);
            for at in 1..=count {
                stack.get_element(PARTS, at);
                text.extend_from_slice(stack.to_text(-1).unwrap_or_default());
                stack.pop(1);
            }
            let name = stack.to_text(2).unwrap_or(b"=(load)");
            loaded(stack, &text, name)
        })
    }
}

/// The hook that checks the deadline and the kill flag every `INSTRUCTIONS_PER_CHECK` instructions.
pub(crate) unsafe extern "C-unwind" fn check_deadline(
    state: *mut ffi::lua_State,
    _: *mut ffi::lua_Debug,
) {
    // SAFETY: Lua calls this with the running state, and nothing here has a destructor.
    unsafe {
        enter(state, |stack| {
            let why: Option<Stop> = stack.runtime.watch.check();
            why.map_or(Ok(()), |why| Err(errors::stop(stack, why)))
        });
    }
}
