//! The connection to a migration's source, which commands can inspect, drain or cancel.

use std::io::Write;
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use ferric_runtime::sync::{Condvar, Mutex};

use super::spool::Spool;

pub struct Connection {
    pub socket: TcpStream,
    pub writer: Mutex<Box<dyn Write + Send>>,
    pub spool: Spool,
    pub acks: Mutex<Acks>,
    pub acks_changed: Condvar,
    /// A takeover is waiting for the spool to drain.
    pub is_draining: AtomicBool,
}

#[derive(Default)]
pub struct Acks {
    /// The committed offset, once the source has accepted this replica.
    pub offset: Option<u64>,
    pub is_cancelled: bool,
}

impl Connection {
    /// Raises the committed offset that is acknowledged to the source.
    pub fn acknowledge(&self, offset: u64) {
        let mut acks = self.acks.lock();
        acks.offset = acks.offset.max(Some(offset));
        self.acks_changed.notify_all();
    }

    /// Stops receiving, so that the spool drains.
    pub(super) fn stop_receiving(&self) {
        self.is_draining.store(true, Relaxed);
        // It fails only if the connection has ended already.
        let _ = self.socket.shutdown(Shutdown::Both);
    }

    pub fn is_draining(&self) -> bool {
        self.is_draining.load(Relaxed)
    }

    pub fn cancel(&self) {
        self.spool.end("the connection was cancelled".into());
        self.stop_receiving();
        self.acks.lock().is_cancelled = true;
        self.acks_changed.notify_all();
    }
}
