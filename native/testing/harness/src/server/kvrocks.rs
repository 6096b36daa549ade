//! Kvrocks as a peer: a Redis-compatible server on RocksDB.

use std::fs;
use std::io;
use std::path::Path;
use std::process::Stdio;

use ferric_test_support::Deadline;

use super::process::{Process, killed_with_parent};
use super::{free_port, ready};

/// A running Kvrocks that syncs every write. It is killed when this is dropped.
pub struct Kvrocks {
    process: Process,
    port: u16,
}

impl Kvrocks {
    /// Starts `program` with its data in `dir`. Of `memory` bytes, three quarters go to the block
    /// cache, which also holds indexes and filters, and the rest to write buffers.
    ///
    /// # Errors
    /// It cannot be started, or does not answer.
    pub fn start(program: &Path, dir: &Path, memory: u64) -> io::Result<Kvrocks> {
        fs::create_dir_all(dir)?;
        let (port, mebibytes) = (free_port()?, memory >> 20);
        let workers = std::thread::available_parallelism()?.get() * 4;
        let (cache, buffer, shown) = (mebibytes / 4 * 3, (mebibytes / 8).max(1), dir.display());
        let settings = format!(
            "bind 127.0.0.1\nport {port}\ndir {shown}\nlog-dir {shown}\nworkers {workers}\n\
             rocksdb.block_cache_size {cache}\nrocksdb.write_buffer_size {buffer}\n\
             rocksdb.max_write_buffer_number 2\nrocksdb.cache_index_and_filter_blocks yes\n\
             rocksdb.write_options.sync yes\nrocksdb.wal_size_limit_mb 1\n"
        );
        let file = dir.join("kvrocks.conf");
        fs::write(&file, settings)?;
        let mut command = killed_with_parent(program);
        command.arg("-c").arg(file).stdout(Stdio::null());
        let (mut process, deadline) = (Process::spawn(command)?, Deadline::start());
        while let Err(why) = ready::answers_ping(port, None) {
            if deadline.has_passed() || process.ended()?.is_some() {
                return Err(io::Error::other(format!("Kvrocks has not started: {why}")));
            }
            deadline.pause();
        }
        Ok(Kvrocks { process, port })
    }

    /// Its TCP port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Its process ID.
    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// As [`super::Server::pause`].
    ///
    /// # Errors
    /// It does not stop.
    pub fn pause(&self) -> io::Result<()> {
        self.process.pause()
    }

    /// Resumes it after a pause.
    pub fn resume(&self) {
        self.process.resume();
    }
}
