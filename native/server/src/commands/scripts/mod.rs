//! EVAL, EVALSHA, FCALL, their read-only forms, SCRIPT and FUNCTION.

pub(crate) mod cache;
pub(crate) mod eval;
pub(crate) mod function;
#[cfg(test)]
mod function_tests;
#[cfg(test)]
mod memory_tests;
#[cfg(test)]
mod tests;
