//! The code and arguments of a script or function call.

use ferric_commands::Args;

use super::Script;
use super::libraries::Member;
use super::pool::Worker;
use super::shebang::Flags;
use super::source::Hints;

/// The code that a call runs.
#[derive(Clone, Copy)]
pub enum Code<'a> {
    /// A script.
    Script(&'a Script),
    /// A function, and the text of its library.
    Function(&'a Member, &'a [u8]),
}

impl<'a> Code<'a> {
    pub fn flags(self) -> Flags {
        match self {
            Code::Script(script) => script.flags,
            Code::Function(member, _) => member.function().flags,
        }
    }

    pub fn hints(self) -> &'a Hints {
        match self {
            Code::Script(script) => &script.hints,
            Code::Function(member, _) => &member.function().hints,
        }
    }

    /// The name that error messages use for the code.
    pub fn name(self) -> String {
        match self {
            Code::Script(script) => script.digest.to_string(),
            Code::Function(member, _) => member.function().name.clone(),
        }
    }

    /// Whether an interpreter has the code, or can get it quickly: loading a library or compiling a
    /// long script may be slow.
    pub(crate) fn is_ready_in(self, worker: &Worker) -> bool {
        match self {
            Code::Script(script) => worker.has_compiled(script),
            Code::Function(member, _) => worker.has(&member.library),
        }
    }
}

/// A script or a function with its keys and arguments.
pub struct Call<'a> {
    pub code: Code<'a>,
    pub keys: Args<'a>,
    pub arguments: Args<'a>,
    /// The call must not write.
    pub read_only: bool,
}
