//! Control sockets are in Linux's abstract namespace. They therefore need no writable directory,
//! have no path that could be too long or lose its permissions, and disappear with their process.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead, BufReader, Result};
use std::process::{Command, Output, Stdio};

use super::Platform;

const PREFIX: &str = "ferricstore/";

pub(crate) struct Linux;

impl Platform for Linux {
    const HAS_IO_URING: bool = true;
    /// An abstract name has at most 107 bytes, including the prefix.
    const MAX_SOCKET_NAME_LEN: usize = 93;

    fn prepare_socket(name: &str) -> Result<String> {
        Ok(format!("{PREFIX}{name}"))
    }

    fn socket_addresses(name: &str) -> Vec<String> {
        vec![format!("\0{PREFIX}{name}")]
    }

    fn socket_names() -> BTreeSet<String> {
        let Ok(table) = File::open("/proc/self/net/unix") else { return BTreeSet::new() };
        let name = |line: Vec<u8>| {
            let (_, name) = str::from_utf8(&line).ok()?.rsplit_once(" @")?;
            name.strip_prefix(PREFIX).map(str::to_owned)
        };
        BufReader::new(table).split(b'\n').map_while(Result::ok).filter_map(name).collect()
    }

    /// A pipe, which needs no writable directory.
    fn run_on_scratch_file(command: &mut Command) -> Result<Output> {
        command.arg("/proc/self/fd/0").stdin(Stdio::piped()).output()
    }
}
