//! Commands that a background thread sends to a leader, through the usual forwarding.

use std::time::Duration;

use ferric_runtime::{thread, time};

use crate::base::progress::Next;
use crate::node::context::Args;
use crate::node::server::Server;
use crate::node::server::connect::connect_own;

const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Returns the reply. `wait` pauses for it, and returns false to give up.
///
/// # Errors
/// There is no reply, and the command may or may not have run.
pub fn ask_leader(
    server: &Server,
    purpose: &str,
    args: Args<'_>,
    wait: &mut dyn FnMut() -> bool,
) -> Result<Vec<u8>, String> {
    let mut session = connect_own(server, purpose)?;
    let mut reply = Vec::new();
    while server.call(&mut session, args, &mut reply, true).next != Next::Read {
        if session.is_closing() || !wait() {
            return Err("the leader has not answered".into());
        }
    }
    Ok(reply)
}

/// A `wait` for [`ask_leader`] that gives up after `timeout`, or when the store closes.
pub fn waiting_for(server: &Server, timeout: Duration) -> impl FnMut() -> bool {
    let deadline = time::now() + timeout;
    move || {
        thread::sleep(POLL_INTERVAL);
        time::now() < deadline && !server.engine().is_closed()
    }
}
