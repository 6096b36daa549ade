//! `DEBUG HANG`: makes the server stuck for some seconds, to test the watchdog and what acts on it.

use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use ferric_engine::Engine;
use ferric_runtime::channel::recv;
use ferric_runtime::sync::Mutex;
use ferric_runtime::{thread, time};
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use crate::node::context::{Context, Fault, Outcome};

const MAX_SECONDS: i64 = 3600;

/// What the two threads of a deadlock wait for besides the shards. The watchdog names this type.
struct DeliberateDeadlock;

pub(super) fn hang(ctx: &mut Context<'_, '_>, kind: &[u8], seconds: &[u8]) -> Outcome {
    let is_loop = is_option(kind, "loop");
    if !is_loop && !is_option(kind, "deadlock") {
        return Err(Fault::error("ERR the kind of hang must be LOOP or DEADLOCK"));
    }
    let seconds = parse_i64(seconds).filter(|seconds| (0..=MAX_SECONDS).contains(seconds));
    let seconds = seconds.ok_or(Fault::error("ERR the time must be 0 to 3600 seconds"))?;
    ctx.move_to_worker()?;
    let engine = ctx.caller.server.engine();
    let shards = ctx.access.acquire_every()?;
    let end = time::now() + Duration::from_secs(seconds.unsigned_abs());
    if is_loop {
        while time::now() < end {
            thread::yield_now();
        }
    } else {
        deadlock(engine, end)
            .map_err(|error| Fault::Bytes(format!("ERR cannot start a thread: {error}").into()))?;
    }
    drop(shards);
    ctx.reply.ok();
    Ok(())
}

/// Waits until `end` for a lock whose holder waits for the shards, which the caller has locked.
fn deadlock(engine: &Arc<Engine>, end: Instant) -> std::io::Result<()> {
    let lock = Arc::new(Mutex::new(DeliberateDeadlock));
    let (has_locked, locked) = channel();
    let engine = Arc::clone(engine);
    let others = Arc::clone(&lock);
    thread::Builder::named("ferric-hang").spawn(move || {
        let _guard = others.lock();
        _ = has_locked.send(());
        engine.stats();
    })?;
    _ = recv(&locked);
    drop(lock.try_lock_until(end));
    Ok(())
}
