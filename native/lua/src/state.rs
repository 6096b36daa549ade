//! Creates and closes a Lua state, and compiles source text in it.

use std::ffi::{CString, c_int};

use mlua_sys as ffi;

use crate::errors::annotate;
use crate::memory::allocate;
use crate::overrides::check_deadline;
use crate::runtime::Runtime;
use crate::stack::{Stack, native};
use crate::watch::INSTRUCTIONS_PER_CHECK;
use crate::{MAX_SOURCE, overrides};

/// The first of the fixed slots in Lua's registry, which precede the references to stored
/// functions. It maps each empty read-only proxy to the shared table behind it.
pub(crate) const PROXIES: c_int = 1;
/// The function `next`.
pub(crate) const NEXT: c_int = 2;
/// The message handler for uncaught errors.
pub(crate) const ANNOTATE: c_int = 3;
/// The globals of scripts.
pub(crate) const GLOBALS: c_int = 4;
/// The function that loads a library. `LOADED` is the one that cleans up afterwards.
pub(crate) const LOAD: c_int = 5;
pub(crate) const LOADED: c_int = 6;
/// The environment of libraries.
pub(crate) const LIBRARIES: c_int = 7;
/// The tables that the globals KEYS and ARGV refer to, or `false` while those are not set.
pub(crate) const KEYS: c_int = 8;
pub(crate) const ARGV: c_int = 9;

/// A Lua state.
pub(crate) struct State {
    raw: *mut ffi::lua_State,
    runtime: *mut Runtime,
}

// SAFETY: neither the state nor its runtime is tied to a thread. Only the owner of the `State` uses
// them. Other threads get only the `Watch`, which can be shared.
unsafe impl Send for State {}

impl State {
    /// Creates a state with the standard libraries that scripts may use, and installs the
    /// replacement functions.
    pub(crate) fn new() -> State {
        let runtime = Box::into_raw(Box::new(Runtime::new()));
        // SAFETY: `allocate` gets the runtime that it requires, which is freed after the state.
        // There is no memory limit yet, so no function raises an error.
        let state = unsafe {
            let raw = ffi::lua_newstate(allocate, runtime.cast());
            let state = State { raw, runtime };
            ffi::lua_atpanic(raw, panic);
            for open in
                [ffi::luaopen_base, ffi::luaopen_table, ffi::luaopen_string, ffi::luaopen_math]
            {
                ffi::lua_pushcclosure(raw, open, 0);
                ffi::lua_pushstring_(raw, c"".as_ptr());
                ffi::lua_call(raw, 1, 0);
            }
            ffi::lua_sethook(
                raw,
                Some(check_deadline),
                ffi::LUA_MASKCOUNT,
                INSTRUCTIONS_PER_CHECK as c_int,
            );
            state
        };
        let stack = state.stack();
        stack.truncate(0);
        stack.push_table(0, 0);
        stack.set_element(ffi::LUA_REGISTRYINDEX, PROXIES);
        stack.get_field(ffi::LUA_GLOBALSINDEX, "next");
        stack.set_element(ffi::LUA_REGISTRYINDEX, NEXT);
        stack.push_function(native(annotate), 0);
        stack.set_element(ffi::LUA_REGISTRYINDEX, ANNOTATE);
        overrides::install(stack);
        state
    }

    /// The state's stack.
    pub(crate) fn stack(&self) -> Stack<'_> {
        // SAFETY: the state is open while `self` lives, and `State` is not `Sync`, so no other
        // thread uses it.
        unsafe { Stack::new(self.raw) }
    }

    pub(crate) fn runtime(&self) -> &Runtime {
        // SAFETY: the runtime lives until `self` is dropped.
        unsafe { &*self.runtime }
    }

    /// Calls the function below the top `arguments` values under the configured memory limit, and
    /// replaces them all with one result or the error. Returns false on error.
    pub(crate) fn call(&self, arguments: c_int) -> bool {
        let stack = self.stack();
        let function = stack.len() - arguments;
        stack.get_element(ffi::LUA_REGISTRYINDEX, ANNOTATE);
        stack.insert(function);
        stack.runtime.memory.enforce();
        // Even an endless script is not stuck: others get `BUSY`, and it can be killed.
        let status = ferric_runtime::watchdog::finite(|| {
            // SAFETY: the function and its arguments are on the stack, and this call catches errors.
            unsafe { ffi::lua_pcall(self.raw, arguments, 1, function) }
        });
        stack.runtime.memory.suspend();
        // Overwrite the message handler with the result or error.
        stack.replace(function);
        status == ffi::LUA_OK
    }

    /// Sets by how many percent of its size after a collection the heap grows until the next one.
    pub(crate) fn set_heap_growth(&self, percent: c_int) {
        // SAFETY: this only stores the number.
        unsafe { ffi::lua_gc(self.raw, ffi::LUA_GCSETPAUSE, 100 + percent) };
    }

    /// Pops a value into the registry and returns its reference.
    pub(crate) fn keep(&self) -> c_int {
        // SAFETY: there is a value on the stack, and no memory limit applies outside of scripts.
        unsafe { ffi::luaL_ref(self.raw, ffi::LUA_REGISTRYINDEX) }
    }

    /// Sets the environment of the function on top to the table in this slot of the registry.
    pub(crate) fn set_environment(&self, slot: c_int) {
        self.stack().get_element(ffi::LUA_REGISTRYINDEX, slot);
        // SAFETY: a function and a table are on top of the stack.
        unsafe { ffi::lua_setfenv(self.raw, -2) };
    }
}

impl Drop for State {
    fn drop(&mut self) {
        // SAFETY: `self` is the only owner of the state and its runtime, and the state is closed
        // first.
        unsafe {
            (*self.runtime).memory.allow(None);
            ffi::lua_close(self.raw);
            drop(Box::from_raw(self.runtime));
        }
    }
}

/// Handles an error outside of a protected call, which must never happen. Lua would otherwise exit
/// the process.
unsafe extern "C-unwind" fn panic(_: *mut ffi::lua_State) -> c_int {
    panic!("Lua error outside of a script")
}

/// Compiles `text` and pushes the function. On failure, pushes the error and returns false.
/// Outside a run, `memory` limits the bytes that it takes.
pub(crate) fn compile(stack: Stack<'_>, text: &[u8], name: &[u8], memory: Option<usize>) -> bool {
    /// The first byte of bytecode, which the interpreter would run without verification.
    const BYTECODE_MARK: u8 = 0x1b;
    if text.first() == Some(&BYTECODE_MARK) {
        stack.push_text("attempt to load a compiled chunk");
        return false;
    }
    if text.len() > MAX_SOURCE {
        stack.push_text("script is too large");
        return false;
    }
    let end = name.iter().position(|&byte| byte == 0).unwrap_or(name.len());
    let name = CString::new(&name[..end]).unwrap_or_default();
    // Anchor the name on the stack. Otherwise the collector may free it while Lua 5.1's compiler
    // still uses it.
    stack.push_text(name.as_bytes());
    // Only the compiler is limited, because it catches a failed allocation.
    memory.inspect(|_| stack.runtime.memory.allow(memory));
    // SAFETY: `len` is the length of the text, the name is NUL-terminated, and errors are returned,
    // not raised.
    let status = unsafe {
        let (text, len) = (text.as_ptr().cast(), text.len());
        ffi::luaL_loadbuffer(stack.state(), text, len, name.as_ptr())
    };
    memory.inspect(|_| stack.runtime.memory.allow(None));
    stack.replace(-2);
    status == ffi::LUA_OK
}
