//! EVAL, EVALSHA, FCALL, their read-only forms, SCRIPT and FUNCTION.

mod cache;
mod eval;
mod function;
#[cfg(test)]
mod function_tests;
#[cfg(test)]
mod tests;

pub(crate) use cache::note_refused;

use crate::context::Functions;

/// The command handlers.
pub(crate) const FUNCTIONS: Functions = &[
    ("eval", eval::eval),
    ("evalsha", eval::evalsha),
    ("eval_ro", eval::eval_ro),
    ("evalsha_ro", eval::evalsha_ro),
    ("fcall", function::fcall),
    ("fcall_ro", function::fcall_ro),
    ("function|delete", function::delete),
    ("function|dump", function::dump),
    ("function|flush", function::flush),
    ("function|help", function::help),
    ("function|kill", function::kill),
    ("function|list", function::list),
    ("function|load", function::load),
    ("function|restore", function::restore),
    ("function|stats", function::stats),
    ("script|debug", cache::debug),
    ("script|exists", cache::exists),
    ("script|flush", cache::flush),
    ("script|help", cache::help),
    ("script|kill", cache::kill),
    ("script|load", cache::load),
    ("script|show", cache::show),
];
