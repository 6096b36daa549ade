//! Resolves the addresses of peers without letting a slow name server block a link.
//!
//! The system's lookup cannot be interrupted, and may take most of a minute for a name that does
//! not exist yet. So lookups run on threads of their own, a new one begins while earlier ones hang,
//! and the last known address is used meanwhile. The handshake detects an address that was
//! reassigned.

use std::collections::HashMap;
use std::io::{Error, ErrorKind, Result};
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

/// How long a caller waits for an answer, and so the time between overlapping lookups of a name.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Limit on unanswered lookups of one name. The system times each out within about a minute.
const MAX_PENDING: usize = 64;

type Lookup = dyn Fn(&str) -> Result<Vec<SocketAddr>> + Send + Sync;

pub(crate) struct Resolver {
    lookup: Arc<Lookup>,
    timeout: Duration,
    /// One entry for each address that a peer has had.
    names: Mutex<HashMap<String, Arc<Name>>>,
}

#[derive(Default)]
struct Name {
    state: Mutex<State>,
    answered: Condvar,
}

#[derive(Default)]
struct State {
    /// Lookups are numbered from 1.
    started: u64,
    started_at: Option<Instant>,
    pending: usize,
    /// The latest lookup that has ended, and why it failed.
    ended: u64,
    error: Option<(ErrorKind, String)>,
    known: Vec<SocketAddr>,
}

impl Default for Resolver {
    fn default() -> Resolver {
        Resolver::new(Arc::new(|name| name.to_socket_addrs().map(Vec::from_iter)), TIMEOUT)
    }
}

impl Resolver {
    fn new(lookup: Arc<Lookup>, timeout: Duration) -> Resolver {
        Resolver { lookup, timeout, names: Mutex::default() }
    }

    /// The current addresses of `host:port`, or else the last known ones.
    pub(crate) fn resolve(&self, address: &str) -> Result<Vec<SocketAddr>> {
        if let Ok(literal) = address.parse() {
            return Ok(vec![literal]);
        }
        let name = Arc::clone(self.names.lock().entry(address.to_owned()).or_default());
        let mut state = name.state.lock();
        let is_hanging = state.ended < state.started
            && state.started_at.is_some_and(|at| at.elapsed() >= self.timeout);
        if (state.ended == state.started || is_hanging) && state.pending < MAX_PENDING {
            self.start(&name, address, state.started + 1)?;
            (state.started, state.started_at) = (state.started + 1, Some(Instant::now()));
            state.pending += 1;
        }
        let awaited = state.started;
        if !is_hanging || state.known.is_empty() {
            let deadline = state.started_at.unwrap_or_else(Instant::now) + self.timeout;
            name.answered.wait_while_until(&mut state, |it| it.ended < awaited, deadline);
        }
        match &state.error {
            _ if !state.known.is_empty() => Ok(state.known.clone()),
            Some((kind, text)) if state.ended >= awaited => Err(Error::new(*kind, text.clone())),
            _ => Err(Error::new(ErrorKind::TimedOut, "the lookup of its name has timed out")),
        }
    }

    fn start(&self, name: &Arc<Name>, address: &str, number: u64) -> Result<()> {
        let (name, lookup, address) = (Arc::clone(name), Arc::clone(&self.lookup), address.into());
        let run = move || {
            let address: String = address;
            let outcome = lookup(&address);
            let mut state = name.state.lock();
            state.pending -= 1;
            // A late answer must not replace a newer one.
            let is_latest = number > state.ended;
            match outcome {
                Ok(found) if is_latest || state.known.is_empty() => state.known = found,
                Err(error) if is_latest => state.error = Some((error.kind(), error.to_string())),
                _ => {}
            }
            state.ended = state.ended.max(number);
            name.answered.notify_all();
        };
        std::thread::Builder::new().name("ferric-lookup".into()).spawn(run).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};

    use ferric_test_support::{Receive, eventually};

    use super::*;

    type Answer = Result<Vec<SocketAddr>>;

    fn address(port: u16) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([127, 0, 0, 1], port))]
    }

    /// A resolver that never waits, and a way to answer each lookup that it begins.
    fn manual() -> (Resolver, impl Fn() -> Sender<Answer>) {
        let (begun, lookups) = channel();
        let lookup = move |_: &str| {
            let (sender, answer) = channel();
            begun.send(sender).map_err(Error::other)?;
            answer.recv().map_err(Error::other)?
        };
        (Resolver::new(Arc::new(lookup), Duration::ZERO), move || lookups.receive("a lookup"))
    }

    fn answer(resolver: &Resolver, lookup: &Sender<Answer>, answer: Answer) {
        let pending = || resolver.names.lock()["peer:1"].state.lock().pending;
        let before = pending();
        lookup.send(answer).expect("it waits");
        eventually("the lookup ends", || pending() < before);
    }

    #[test]
    fn a_hanging_lookup_does_not_hold_up_the_next_one() {
        let (resolver, next) = manual();
        assert_eq!(resolver.resolve("peer:1").expect_err("no answer").kind(), ErrorKind::TimedOut);
        let hanging = next();
        assert!(resolver.resolve("peer:1").is_err());
        answer(&resolver, &next(), Ok(address(1)));
        answer(&resolver, &hanging, Ok(address(2)));
        assert_eq!(resolver.resolve("peer:1").expect("the newer answer"), address(1));
    }

    #[test]
    fn the_last_known_address_is_used_until_there_is_another() {
        let (resolver, next) = manual();
        assert!(resolver.resolve("peer:1").is_err());
        answer(&resolver, &next(), Ok(address(1)));
        for later in [Err(ErrorKind::NotFound.into()), Ok(address(2))] {
            assert_eq!(resolver.resolve("peer:1").expect("known"), address(1));
            answer(&resolver, &next(), later);
        }
        assert_eq!(resolver.resolve("peer:1").expect("known"), address(2));
    }

    #[test]
    fn unanswered_lookups_are_bounded() {
        let (resolver, _next) = manual();
        (0..2 * MAX_PENDING).for_each(|_| assert!(resolver.resolve("peer:1").is_err()));
        assert_eq!(resolver.names.lock()["peer:1"].state.lock().pending, MAX_PENDING);
    }
}
