//! Lua as Redis's scripts see it: a sandbox with Redis's libraries, and replies as Lua values. This
//! crate knows nothing about keys or clients; a [`Host`] runs the commands.
//!
//! **Choice of interpreter.** This is the reference implementation of Lua 5.1 (PUC-Rio), through
//! `mlua-sys`, and not Luau. Existing scripts were written and tested against it: `0.1 + 0.2 .. ''`
//! is `0.3` and `1e15 .. ''` is `1e+15`, messages such as
//! `attempt to index local 'x' (a nil value)` reach clients, and Redis's own tests compare them.
//! Luau formats numbers and messages differently, and an embedder cannot change that. Luau's
//! advantage is its sandbox. The following defenses replace it, listed by the classes of attack
//! that Redis has seen:
//!
//! | class | defense |
//! |---|---|
//! | bytecode (CVE-2015-4335) | `loadstring` and `load` accept only source text |
//! | files, processes, modules (CVE-2022-0543) | no `io`, `package` or `debug`; `os` has only `clock` |
//! | changing state shared with other scripts (CVE-2022-24735, CVE-2025-46818) | shared tables, including the string metatable, are exposed through empty read-only proxies; an interpreter that was modified anyway is discarded |
//! | C libraries (CVE-2022-24834, CVE-2024-31449) | cjson, cmsgpack, struct, bit and patterns are bounds-checked Rust |
//! | the collector frees a chunk's name during parsing (CVE-2025-49844) | the name is kept on the stack meanwhile |
//! | integer overflow in `unpack` (CVE-2025-46817) or in the lexer (CVE-2025-46819) | the range is checked first; a script has at most [`MAX_SOURCE`] bytes |
//! | endless loops, also in patterns | a [`Watch`] checks the clock every [`INSTRUCTIONS_PER_CHECK`] instructions, and the pattern matcher checks it too |
//! | C functions that loop over nonexistent elements, such as `table.insert` | positions are checked first |
//! | memory exhaustion | a limit for each interpreter, and for the output that native functions build from its values |
//! | C stack overflow | Lua allows 200 nested calls, and the native functions use little stack |

mod api;
mod bits;
mod cjson;
mod digest;
mod errors;
mod internals;
mod interpreter;
mod library;
mod memory;
mod msgpack;
mod number;
mod output_limits;
mod overrides;
mod packed;
mod patterns;
mod random;
mod reply;
mod runtime;
mod stack;
mod state;
mod watch;

pub use digest::{Digest, DigestBuildHasher};
pub use interpreter::{Chunk, End, Failure, Interpreter, Run};
pub use library::Registered;
pub use memory::Meter;
pub use watch::{Allowance, INSTRUCTIONS_PER_CHECK, Stop, Watch};

use ferric_resp::{DoubleFormat, Protocol};

/// Maximum length of a script, in bytes.
pub const MAX_SOURCE: usize = 16 << 20;

/// Runs the commands that a script calls.
pub trait Host {
    /// Runs a command and returns its reply, encoded for `protocol`.
    ///
    /// # Errors
    /// The command was not run.
    fn call(&mut self, args: &[&[u8]], protocol: Protocol) -> Result<&[u8], Refused>;

    /// How numbers are printed when a script passes them to a command.
    fn number_format(&self) -> DoubleFormat {
        DoubleFormat::Shortest
    }

    /// Whether the script's user may run a command; `None` if there is no such command.
    fn may_run(&mut self, args: &[&[u8]]) -> Option<bool>;

    /// Logs a line at a level from 0 (debug) to 3 (warning).
    fn log(&mut self, level: u8, text: &[u8]);
}

/// Why a command was not run.
#[derive(Debug)]
pub enum Refused {
    /// The script gets this error line, code first, and may continue.
    Error(Vec<u8>),
    /// The script must stop here. The host keeps the reason.
    Stop,
}
