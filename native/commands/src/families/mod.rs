//! The commands, in one file or folder per family. Each exports its rows of the command table.

pub mod bitmaps;
pub mod dump;
pub mod element_scan;
pub mod geo;
pub mod hashes;
pub mod hyperloglog;
pub mod json;
mod key_specs;
pub mod keys;
pub mod lists;
mod paged_algebra;
pub mod probabilistic;
pub mod sampling;
pub mod sets;
pub mod sort;
pub mod sorted_sets;
pub mod streams;
mod string_list;
pub mod strings;
pub mod suggestions;
pub mod time_series;
mod unpaged_algebra;
mod vector_sets;

use ferric_resp::Encoder;

use crate::fault::{Fault, Outcome};
use crate::table::Command;

/// The data commands' part of the command table. This is the only place to register a new family.
pub const FAMILIES: &[&[Command]] = &[
    strings::COMMANDS,
    sorted_sets::COMMANDS,
    geo::COMMANDS,
    bitmaps::COMMANDS,
    hyperloglog::COMMANDS,
    lists::COMMANDS,
    hashes::COMMANDS,
    sets::COMMANDS,
    sort::COMMANDS,
    streams::COMMANDS,
    probabilistic::bloom::COMMANDS,
    probabilistic::cuckoo::COMMANDS,
    probabilistic::count_min::COMMANDS,
    probabilistic::top_k::COMMANDS,
    probabilistic::t_digest::COMMANDS,
    json::COMMANDS,
    time_series::COMMANDS,
    vector_sets::COMMANDS,
    suggestions::COMMANDS,
    keys::COMMANDS,
    dump::COMMANDS,
];

/// Replies with a container command's help: a header, `lines` about the subcommands, and HELP
/// itself.
pub fn help(reply: &mut Encoder, container: &str, lines: &[&str]) -> Outcome {
    reply.array(lines.len() + 3);
    reply.simple(&format!("{container} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"));
    for line in lines {
        reply.simple(line);
    }
    reply.simple("HELP");
    reply.simple("    Prints this help.");
    Ok(())
}

/// The error for a wrong number of arguments.
pub fn wrong_arity(command: &str) -> Fault {
    format!("ERR wrong number of arguments for '{command}' command").into()
}

/// Truncates an argument at the first NUL, as Redis does when it quotes one as a C string in an
/// error.
pub fn as_c_string(arg: &[u8]) -> &[u8] {
    &arg[..memchr::memchr(0, arg).unwrap_or(arg.len())]
}

/// An error that ends with an argument. Redis removes line breaks from the end of an error.
pub fn error_ending_with(text: &str, arg: &[u8]) -> Fault {
    let mut arg = as_c_string(arg);
    while let [rest @ .., b'\r' | b'\n'] = arg {
        arg = rest;
    }
    Fault::Bytes([text.as_bytes(), arg].concat())
}
