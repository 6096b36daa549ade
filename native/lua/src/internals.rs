//! Reads facts from Lua's own structures that its C API does not give, or only at a high cost.
//!
//! The structures below are the leading fields of those of Lua 5.1.5, the last release of 5.1,
//! which `build.rs` compiles into this crate. Nothing is written through them.

use std::ffi::{c_int, c_uint, c_void};
use std::slice;

use mlua_sys as ffi;

use crate::stack::{Kind, Stack};

/// The low bits of an instruction, and their value for an assignment to a global variable.
const OPCODE_MASK: u32 = 0x3f;
const SET_GLOBAL: u32 = 7;

/// `lua_State`.
#[repr(C)]
struct Thread {
    _next: *const c_void,
    _header: [u8; 3],
    top: *const Value,
    base: *const Value,
    _global: *const c_void,
    call: *const Call,
}

/// `CallInfo`.
#[repr(C)]
struct Call {
    _pointers: [*const c_void; 4],
    wanted_results: c_int,
}

/// `TValue`, whole.
#[repr(C)]
struct Value {
    payload: Payload,
    kind: c_int,
}

#[repr(C)]
union Payload {
    text: *const Text,
    number: f64,
}

/// `TString`, whole. The bytes follow it.
#[repr(C)]
union Text {
    _alignment: f64,
    head: TextHead,
}

#[derive(Clone, Copy)]
#[repr(C)]
struct TextHead {
    _next: *const c_void,
    _header: [u8; 3],
    _hash: c_uint,
    len: usize,
}

/// `Table`.
#[repr(C)]
struct Table {
    _next: *const c_void,
    _header: [u8; 3],
    log2_of_nodes: u8,
    metatable: *const c_void,
    _array: *const c_void,
    /// A node of the hash part begins with its value. There is always one node.
    first_node: *const Value,
    _lists: [*const c_void; 2],
    array_len: c_int,
}

/// `LClosure`.
#[repr(C)]
struct Closure {
    _next: *const c_void,
    _header: [u8; 2],
    is_native: u8,
    _upvalues: u8,
    _pointers: [*const c_void; 2],
    prototype: *const Prototype,
}

/// `Proto`.
#[repr(C)]
struct Prototype {
    _next: *const c_void,
    _header: [u8; 2],
    _constants: *const c_void,
    code: *const u32,
    inner: *const *const Prototype,
    _debug_information: [*const c_void; 4],
    _upvalue_and_constant_counts: [c_int; 2],
    code_len: c_int,
    _line_count: c_int,
    inner_len: c_int,
}

/// An argument of the running function.
pub(crate) enum Argument<'s> {
    Text(&'s [u8]),
    Number(f64),
    Other,
}

impl<'s> Stack<'s> {
    /// Passes on the values of the stack from the bottom, until `each` fails. A text is valid while
    /// its value stays on the stack.
    ///
    /// # Errors
    /// The error of `each`.
    #[inline]
    pub(crate) fn each_argument<E>(
        self,
        mut each: impl FnMut(Argument<'s>) -> Result<(), E>,
    ) -> Result<(), E> {
        let thread = self.state().cast::<Thread>();
        for position in 0.. {
            // SAFETY: the state is alive, and the values from `base` up to `top` are initialised.
            // Both are read again for each value, in case `each` has changed the stack. The kind
            // tells which field of the payload is valid, and a string's bytes follow its head.
            let argument = unsafe {
                let value = (*thread).base.wrapping_add(position);
                if value >= (*thread).top {
                    break;
                }
                match (*value).kind {
                    ffi::LUA_TSTRING => {
                        let text = (*value).payload.text;
                        Argument::Text(slice::from_raw_parts(text.add(1).cast(), (*text).head.len))
                    }
                    ffi::LUA_TNUMBER => Argument::Number((*value).payload.number),
                    _ => Argument::Other,
                }
            };
            each(argument)?;
        }
        Ok(())
    }

    /// Whether the caller of the running function discards its results, as a statement does.
    #[inline]
    pub(crate) fn discards_results(self) -> bool {
        // SAFETY: the state is alive, and always has a current call.
        unsafe { (*(*self.state().cast::<Thread>()).call).wanted_results == 0 }
    }

    /// The number of array slots of the value at `at`, if it is a table with nothing else: no
    /// metatable, and no entry in its hash part.
    #[inline]
    pub(crate) fn plain_array_slots(self, at: c_int) -> Option<usize> {
        if self.kind(at) != Kind::Table {
            return None;
        }
        // SAFETY: the value is a table, which the stack keeps alive.
        let (table, first_kind) = unsafe {
            let table = &*ffi::lua_topointer(self.state(), at).cast::<Table>();
            (table, (*table.first_node).kind)
        };
        let has_fields = table.log2_of_nodes > 0 || first_kind != ffi::LUA_TNIL;
        (table.metatable.is_null() && !has_fields).then_some(table.array_len as usize)
    }

    /// False if the value at `at` is a Lua function in which no code assigns to a global variable.
    /// That includes the functions that it defines.
    pub(crate) fn may_assign_globals(self, at: c_int) -> bool {
        if self.kind(at) != Kind::Function {
            return true;
        }
        // SAFETY: the value is a function, which the stack keeps alive with all its prototypes.
        // Each has as many instructions and inner prototypes as it says.
        unsafe {
            let closure = ffi::lua_topointer(self.state(), at).cast::<Closure>();
            if (*closure).is_native != 0 {
                return true;
            }
            let mut unchecked = vec![(*closure).prototype];
            while let Some(prototype) = unchecked.pop() {
                let Prototype { code, code_len, inner, inner_len, .. } = *prototype;
                if (0..code_len as usize).any(|at| *code.add(at) & OPCODE_MASK == SET_GLOBAL) {
                    return true;
                }
                unchecked.extend((0..inner_len as usize).map(|at| *inner.add(at)));
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stack::native;
    use crate::state::{State, compile};

    /// Runs `source`, and leaves its result on the stack.
    fn evaluate(state: &State, source: &str) {
        assert!(
            compile(state.stack(), source.as_bytes(), b"test", None) && state.call(0),
            "{source}"
        );
    }

    /// The hash under which Lua has interned `text`.
    fn hash_of(state: &State, text: &[u8]) -> c_uint {
        state.stack().push_text(text);
        // SAFETY: the value on top of the stack is a string.
        let hash = unsafe {
            let thread = state.stack().state().cast::<Thread>();
            (*(*(*thread).top.sub(1)).payload.text).head._hash
        };
        state.stack().truncate(0);
        hash
    }

    #[test]
    fn every_byte_of_a_long_string_counts_in_its_hash() {
        let state = State::new();
        for len in (32..=130).chain([1_000, 4_099]) {
            for filler in [0, b'x', 0xff] {
                let mut text = vec![filler; len];
                let unchanged = hash_of(&state, &text);
                for at in 0..len {
                    text[at] ^= 1;
                    assert_ne!(hash_of(&state, &text), unchanged, "byte {at} of {len}");
                    text[at] ^= 1;
                }
            }
        }
    }

    #[test]
    fn payloads_that_differ_only_in_an_id_have_short_chains() {
        const BUCKETS: usize = 4096;
        let state = State::new();
        for (before, after) in [(0, 900), (450, 450), (900, 20), (900, 0), (30, 0)] {
            let mut chains = [0; BUCKETS];
            for id in 1_000_000..1_000_000 + BUCKETS {
                let payload = format!("{}{id}{}", "a".repeat(before), "b".repeat(after));
                chains[hash_of(&state, payload.as_bytes()) as usize % BUCKETS] += 1;
            }
            let longest = chains.into_iter().max();
            assert!(longest <= Some(10), "{longest:?} with the ID after {before} bytes");
        }
    }

    #[test]
    fn only_tables_without_fields_and_metatable_are_plain() {
        let state = State::new();
        for (source, slots) in [
            ("{}", Some(0)),
            ("{1, nil, 3}", Some(3)),
            ("{1, a = 2}", None),
            ("{a = 1, b = 2, c = 3}", None),
            ("{[1] = 1}", None),
            ("setmetatable({1}, {})", None),
            ("'text'", None),
        ] {
            evaluate(&state, &format!("return {source}"));
            assert_eq!(state.stack().plain_array_slots(-1), slots, "{source}");
            state.stack().truncate(0);
        }
    }

    #[test]
    fn assignments_to_globals_are_found_at_any_depth() {
        let state = State::new();
        for (source, assigns) in [
            ("local a = b; c.d = a; return function() local e = f; e = 1 end", false),
            ("a = 1", true),
            ("function a() end", true),
            (
                "local function a() end return function() return function() a, b = 1, 2 end end",
                true,
            ),
        ] {
            assert!(compile(state.stack(), source.as_bytes(), b"test", None));
            assert_eq!(state.stack().may_assign_globals(-1), assigns, "{source}");
            state.stack().truncate(0);
        }
    }

    #[test]
    fn a_function_sees_its_arguments_and_whether_its_result_is_used() {
        let state = State::new();
        let describe = native(|stack| {
            let mut text = if stack.discards_results() { "unused" } else { "used" }.to_owned();
            stack.each_argument(|argument| {
                text += &match argument {
                    Argument::Text(bytes) => format!(" '{}'", bytes.escape_ascii()),
                    Argument::Number(number) => format!(" {number}"),
                    Argument::Other => " other".into(),
                };
                Ok(())
            })?;
            stack.push_text(text);
            stack.set_field(ffi::LUA_GLOBALSINDEX, "seen");
            Ok(0)
        });
        state.stack().push_function(describe, 0);
        state.stack().set_field(ffi::LUA_GLOBALSINDEX, "f");
        for (source, expected) in [
            ("f('a\\0b', -1.5, '', {}, nil)", "unused 'a\\x00b' -1.5 '' other other"),
            ("local a = f()", "used"),
            ("(function() return f(1) end)()", "used 1"),
            ("pcall(f, 'a')", "used 'a'"),
            ("coroutine.wrap(function() f(2) end)()", "unused 2"),
        ] {
            evaluate(&state, &format!("do {source} end return seen"));
            assert_eq!(state.stack().to_text(-1), Some(expected.as_bytes()), "{source}");
            state.stack().truncate(0);
        }
    }
}
