//! A sandboxed interpreter, and the results of running a script in it.

use std::cell::Cell;
use std::ffi::c_int;
use std::sync::Arc;

use ferric_resp::{Encoder, Protocol};
use mlua_sys as ffi;

use crate::Host;
use crate::api;
use crate::cjson::{self, Settings};
use crate::errors::SANDBOX;
use crate::reply;
use crate::stack::{Kind, Stack, truncated};
use crate::state::{self, ARGV, GLOBALS, KEYS, State};
use crate::watch::{Allowance, NO_MEMORY, Stop, Watch};
use crate::{bits, msgpack, packed};

/// The growth of the heap between collections, in percent. Each collection visits all compiled
/// scripts, which are most of the heap in a short run. Garbage counts toward a script's memory
/// limit, so a long run gets Lua's default.
const SHORT_RUN_HEAP_GROWTH_PERCENT: c_int = 200;
const HEAP_GROWTH_PERCENT: c_int = 100;

/// A Lua state in which scripts run, one after another.
pub struct Interpreter {
    pub(crate) state: State,
    /// The cjson settings that scripts can change. The library is never freed.
    json: *mut Settings,
    /// Whether the globals KEYS and ARGV are still set from an earlier script.
    has_keys: Cell<bool>,
}

// SAFETY: the settings belong to the state, which can be sent to another thread.
unsafe impl Send for Interpreter {}

/// A handle to a compiled script or a library function. It is valid only in the interpreter that
/// created it, for that interpreter's lifetime.
#[derive(Clone, Copy)]
pub struct Chunk {
    pub(crate) function: c_int,
    /// Whether this is a library function, which takes keys and arguments as parameters.
    pub(crate) is_library_function: bool,
}

/// The inputs of one script run.
pub struct Run<'r> {
    /// KEYS.
    pub keys: &'r [&'r [u8]],
    /// ARGV.
    pub arguments: &'r [&'r [u8]],
    /// Seeds `math.random`.
    pub seed: u32,
    /// The limits of this run.
    pub allowance: Allowance,
}

/// How a script ended.
#[derive(Debug)]
pub enum End {
    /// The script returned, and its reply has been written.
    Done,
    /// The script raised an uncaught error.
    Failed(Failure),
    /// The script was stopped from outside.
    Stopped(Stop),
}

/// An error that ended a script.
#[derive(Debug, PartialEq, Eq)]
pub struct Failure {
    /// The error line, code first.
    pub text: Vec<u8>,
    /// The chunk name and line where the error was raised.
    pub location: Option<(String, i64)>,
    /// Whether the error came from a command, and so is already in the error statistics.
    pub counted: bool,
}

impl Interpreter {
    /// Creates an interpreter. `version` is the value of `redis.REDIS_VERSION`.
    pub fn new(version: &str) -> Interpreter {
        let state = State::new();
        let stack = state.stack();
        let text = include_str!("sandbox.lua").as_bytes();
        assert!(state::compile(stack, text, SANDBOX.to_bytes(), None), "the sandbox compiles");
        stack.get_element(ffi::LUA_REGISTRYINDEX, state::PROXIES);
        api::push_library(stack, version);
        stack.push_table(0, 4);
        let json = cjson::push_library(stack);
        stack.set_field(-2, "cjson");
        for (name, push) in [
            ("cmsgpack", msgpack::push_library as fn(Stack<'_>)),
            ("struct", packed::push_library),
            ("bit", bits::push_library),
        ] {
            push(stack);
            stack.set_field(-2, name);
        }
        assert!(state.call(3), "the sandbox is made");
        for (index, location) in (2..).zip([GLOBALS, state::LOAD, state::LOADED, state::LIBRARIES])
        {
            stack.get_element(-1, index);
            stack.set_element(ffi::LUA_REGISTRYINDEX, location);
        }
        // Code compiled from now on gets this environment.
        stack.get_element(-1, 1);
        stack.replace(ffi::LUA_GLOBALSINDEX);
        for slot in [KEYS, ARGV] {
            stack.push_boolean(false);
            stack.set_element(ffi::LUA_REGISTRYINDEX, slot);
        }
        stack.truncate(0);
        Interpreter { state, json, has_keys: Cell::new(false) }
    }

    /// The handle through which a running script can be stopped.
    pub fn watch(&self) -> &Arc<Watch> {
        &self.state.runtime().watch
    }

    /// Compiles a script. Error messages refer to it as `name`.
    ///
    /// # Errors
    /// Lua's compile error.
    pub fn compile(&self, source: &[u8], name: &str) -> Result<Chunk, String> {
        self.compile_within(source, name, usize::MAX)
    }

    /// [`Interpreter::compile`], which fails if it takes more than `memory` bytes, or the meter
    /// denies them.
    ///
    /// # Errors
    /// Lua's compile error.
    pub fn compile_within(
        &self,
        source: &[u8],
        name: &str,
        memory: usize,
    ) -> Result<Chunk, String> {
        let stack = self.state.stack();
        if state::compile(stack, source, name.as_bytes(), Some(memory)) {
            // A script can reach its environment only by assigning to a global variable. Without
            // that it needs no read-only proxy, which would double the cost of reading one.
            if !stack.may_assign_globals(-1) {
                self.state.set_environment(GLOBALS);
            }
            return Ok(Chunk { function: self.state.keep(), is_library_function: false });
        }
        let text = String::from_utf8_lossy(stack.to_text(-1).unwrap_or_default()).into_owned();
        stack.truncate(0);
        Err(text)
    }

    /// Memory held by the Lua state, in bytes.
    pub fn memory(&self) -> usize {
        self.state.runtime().memory.held()
    }

    /// Sets a limit on its memory that applies besides each script's allowance.
    pub fn set_meter(&self, meter: Option<crate::Meter>) {
        self.state.runtime().memory.meter.set(meter);
    }

    /// Runs a script and writes its result to `out`.
    pub fn run(
        &self,
        script: &Chunk,
        run: &Run<'_>,
        host: &mut dyn Host,
        out: &mut Encoder,
    ) -> End {
        let (stack, mark) = (self.begin(&run.allowance), out.len());
        stack.runtime.protocol.set(Protocol::Resp2);
        stack.runtime.random.seed(run.seed);
        stack.get_element(ffi::LUA_REGISTRYINDEX, script.function);
        let arguments = self.push_arguments(script, run);
        stack.runtime.memory.allow(Some(run.allowance.memory));
        let is_done = stack.runtime.serve(host, || self.state.call(arguments));
        let end = if !is_done {
            failure(stack)
        } else if let Some((text, counted)) = reply::error_in(stack) {
            End::Failed(Failure { text, location: None, counted })
        } else if reply::write(out, stack, stack.runtime.protocol.get()).is_err() {
            failure(stack)
        } else {
            End::Done
        };
        if !matches!(end, End::Done) {
            out.truncate(mark);
        }
        self.end();
        end
    }

    /// Prepares the state for running a script or loading a library.
    pub(crate) fn begin(&self, allowance: &Allowance) -> Stack<'_> {
        let stack = self.state.stack();
        stack.runtime.watch.begin(allowance);
        stack.runtime.stopped.set(None);
        // A short run that reaches its limit is repeated as a long one.
        let is_short = allowance.work.is_some();
        let growth = if is_short { SHORT_RUN_HEAP_GROWTH_PERCENT } else { HEAP_GROWTH_PERCENT };
        self.state.set_heap_growth(growth);
        // SAFETY: `push_library` returned this pointer, the library is alive, and none of its
        // functions is running.
        unsafe { self.json.write(Settings::default()) };
        stack
    }

    /// Lifts the memory limit and clears the stack after a run.
    pub(crate) fn end(&self) {
        self.state.runtime().memory.allow(None);
        self.state.stack().truncate(0);
    }

    /// Passes keys and arguments: as globals to a script, as parameters to a library function.
    /// Returns the number of parameters pushed.
    fn push_arguments(&self, script: &Chunk, run: &Run<'_>) -> c_int {
        let stack = self.state.stack();
        if script.is_library_function {
            if self.has_keys.replace(false) {
                for (name, slot) in [("KEYS", KEYS), ("ARGV", ARGV)] {
                    stack.push_boolean(false);
                    stack.set_element(ffi::LUA_REGISTRYINDEX, slot);
                    stack.push_nil();
                    set_global(stack, name);
                }
            }
            push_texts(stack, run.keys);
            push_texts(stack, run.arguments);
            return 2;
        }
        self.has_keys.set(true);
        set_global_texts(stack, "KEYS", KEYS, run.keys);
        set_global_texts(stack, "ARGV", ARGV, run.arguments);
        0
    }
}

/// Pops a value into a global variable.
fn set_global(stack: Stack<'_>, name: &str) {
    stack.get_element(ffi::LUA_REGISTRYINDEX, GLOBALS);
    stack.insert(-2);
    stack.set_field(-2, name);
    stack.pop(1);
}

/// Makes a global variable, whose table is also in `slot` of the registry, an array of `words`.
/// Nothing that a script has made outlives it, so the last script's table is used again if
/// overwriting its elements makes it equal to a new one.
fn set_global_texts(stack: Stack<'_>, name: &str, slot: c_int, words: &[&[u8]]) {
    stack.get_element(ffi::LUA_REGISTRYINDEX, slot);
    if stack.plain_array_slots(-1) == Some(words.len()) {
        fill(stack, words);
    } else {
        push_texts(stack, words);
        stack.push_copy(-1);
        stack.set_element(ffi::LUA_REGISTRYINDEX, slot);
        set_global(stack, name);
    }
    stack.pop(1);
}

fn push_texts(stack: Stack<'_>, words: &[&[u8]]) {
    stack.push_table(words.len(), 0);
    fill(stack, words);
}

/// Stores `words` in the table on top of the stack.
fn fill(stack: Stack<'_>, words: &[&[u8]]) {
    for (index, word) in (1..).zip(words) {
        stack.push_text(word);
        stack.set_element(-2, index);
    }
}

/// Converts the uncaught error on top of the stack into the run's result.
pub(crate) fn failure(stack: Stack<'_>) -> End {
    if let Some(why) = stack.runtime.stopped.get() {
        return End::Stopped(why);
    }
    if stack.kind(-1) != Kind::Table {
        let text = stack.to_text(-1).unwrap_or(b"execution failure");
        // A short run that is out of memory must be retried as a long run.
        if text == NO_MEMORY && stack.runtime.watch.is_short() {
            return End::Stopped(Stop::Long);
        }
        return End::Failed(Failure {
            text: [b"ERR ", text].concat(),
            location: None,
            counted: false,
        });
    }
    let (text, counted) =
        reply::error_in(stack).unwrap_or_else(|| (b"ERR execution failure".to_vec(), false));
    stack.get_field(-1, "line");
    let line = stack.to_number(-1).map(truncated);
    stack.get_field(-2, "source");
    let source = stack.to_text(-1).map(|source| String::from_utf8_lossy(source).into_owned());
    stack.pop(2);
    End::Failed(Failure { text, location: source.zip(line), counted })
}
