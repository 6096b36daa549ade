//! Lets followers catch up before a clean stop closes their connections.

use std::time::Duration;

use ferric_runtime::{thread, time};

use super::consumer::Caller;
use crate::features::replication::Replication;
use crate::node::server::Server;

const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Longer than any stop takes.
const PAUSE_MS: &[u8] = b"60000";

/// Waits at most `timeout` until the connected followers have all writes, and then calls `close`.
/// Logs and returns those that are behind.
pub fn stop_after_followers(server: &Server, timeout: Duration, close: &dyn Fn()) -> Vec<String> {
    let began = time::now();
    let wait = |is_done: &mut dyn FnMut() -> bool| {
        while !is_done() && time::since(began) < timeout {
            thread::sleep(POLL_INTERVAL);
        }
    };
    let replicas = &Replication::of(server).replicas;
    let links = replicas.links();
    // A cluster goes on writing, and its other nodes serve the rest.
    let pauses = !links.is_empty() && !server.is_clustered();
    if pauses {
        let mut caller = Caller::default();
        wait(&mut || {
            let outcome = caller.poll_command(server, &[b"CLIENT", b"PAUSE", PAUSE_MS, b"WRITE"]);
            if let Some(Err(why)) = &outcome {
                log::warn!("cannot pause writes while the followers catch up: {why}");
            }
            outcome.is_some()
        });
    }
    let written = server.engine().written();
    let lagging = || links.iter().filter(|link| link.status(written).lag_bytes > 0);
    wait(&mut || !lagging().any(|link| link.is_attached()));
    let mut behind = replicas.absent();
    behind.extend(lagging().map(|link| link.plan.name()));
    behind.extend(replicas.stopped().iter().map(|(plan, _)| plan.name()));
    behind.sort_unstable();
    behind.dedup();
    if !behind.is_empty() {
        log::warn!("stopping, although these followers are behind: {}", behind.join(", "));
    }
    close();
    super::roster::note_stop(server);
    if pauses {
        // An embedded store outlives its server.
        server.node.pause.end();
    }
    behind
}
