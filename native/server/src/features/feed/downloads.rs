//! Downloads frames for the change feed from the archive, after compaction has removed them from
//! the log. A bucket may take seconds to respond, so the command is suspended meanwhile.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use ferric_runtime::thread;
use ferric_runtime::watchdog;

use super::Feed;
use super::archive::Request;

const MAX_THREADS: usize = 4;

pub(crate) fn start_download(feed: &Arc<Feed>, request: Request) {
    let mut queue = feed.downloads.lock();
    queue.requests.push_back(request);
    if queue.threads == MAX_THREADS {
        return;
    }
    let feed = Arc::clone(feed);
    match thread::Builder::named("ferric-feed").spawn(move || run(&feed)) {
        Ok(_) => queue.threads += 1,
        Err(error) => {
            let request = queue.requests.pop_back();
            drop(queue);
            request.into_iter().for_each(|(.., done)| done(Err(error.to_string())));
        }
    }
}

fn run(feed: &Feed) {
    while let Some((download, timeline, slot, done)) = next_request(feed) {
        watchdog::progress();
        // The client has disconnected if this is the slot's only reference.
        if Arc::strong_count(&slot) == 1 {
            continue;
        }
        let outcome = catch_unwind(AssertUnwindSafe(download));
        let outcome = outcome.unwrap_or_else(|_| Err("internal error".into()));
        let keep = |frames| feed.archived.keep(timeline, frames);
        done(outcome.map(|frames| *slot.lock() = frames.map(keep)));
    }
}

/// Takes the next request. On `None` the calling thread must exit, as it is no longer counted.
fn next_request(feed: &Feed) -> Option<Request> {
    let mut queue = feed.downloads.lock();
    let request = queue.requests.pop_front();
    queue.threads -= usize::from(request.is_none());
    request
}
