//! Servers to import into, and the tool.

#![allow(dead_code, reason = "each test uses a part of it")]

#[path = "../../../../rdb/tests/rdb/common/mod.rs"]
pub mod common;

use std::path::Path;
use std::process::{Command, Output};

use common::redis::Redis;

/// A server to import into.
pub struct Target {
    pub redis: Redis,
    pub port: u16,
}

impl Target {
    pub fn start() -> Target {
        let redis = source(&[]);
        Target { port: redis.port(), redis }
    }

    /// Imports a file: exit status, standard output, standard error.
    pub fn import(&self, file: &Path, options: &str) -> (i32, String, String) {
        tool(file, &format!("--port {} {options}", self.port))
    }
}

/// A command in the format of an append-only file.
pub fn command(words: &[&str]) -> String {
    String::from_utf8(ferric_test_support::client::request(words)).expect("text")
}

/// Runs the tool: exit status, standard output, standard error.
pub fn tool(file: &Path, options: &str) -> (i32, String, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_ferricstore-tool"))
        .arg("import")
        .args(options.split_whitespace())
        .arg(file)
        .output();
    let Output { status, stdout, stderr } = output.expect("the tool runs");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (status.code().expect("an exit status"), text(stdout), text(stderr))
}

/// A server whose data are to be imported.
pub fn source(options: &[&str]) -> Redis {
    Redis::start(&[&["--enable-debug-command", "yes"], options].concat())
}
