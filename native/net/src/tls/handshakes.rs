//! Threads that accept TLS clients and perform their handshakes.
//!
//! A handshake costs as much as hundreds of commands, so the event loops get a client only when
//! its handshake is complete.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::Builder;
use std::time::{Duration, Instant};

use ferric_runtime::sync::Mutex;
use ferric_runtime::watchdog;
use ferric_server::clients::Peer;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token, Waker};
use rustls::server::{AcceptedAlert, Acceptor};
use rustls::{CertificateError, ServerConnection};
use slab::Slab;
use socket2::Socket;

use crate::inbox::{Inbox, LoopEvent};
use crate::listener::{ACCEPT_RETRY, Listener};
use crate::network::Host;
use crate::stream::{Stream, flush_tls, unless_blocked};
use crate::throttle::Throttle;
use crate::tls::{Configs, TlsOptions, groups};

/// Handshakes in progress on all threads together. Further clients wait to be accepted.
const MAX_HANDSHAKES: usize = 1000;
/// How long a client may keep a thread waiting. Time spent on other handshakes does not count.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Reads for one client before the others have their turn.
const READS_PER_TURN: usize = 32;
/// The token of the waker and of all ports; those of clients are their slots.
const PORTS: Token = Token(usize::MAX);
const BOTH: Interest = Interest::READABLE.add(Interest::WRITABLE);

/// A port on which TLS clients arrive. Changing or closing it ends no connection.
pub struct TlsPort {
    /// `None` once the port is closed.
    open: Mutex<Option<(Listener, Arc<Configs>)>>,
    threads: Arc<Shared>,
}

impl TlsPort {
    /// Uses these options for the clients that arrive from now on.
    ///
    /// # Errors
    /// The options allow no TLS version.
    pub fn configure(&self, options: TlsOptions) -> io::Result<()> {
        let config = options.into_config()?;
        if let Some((_, current)) = &mut *self.open.lock() {
            *current = config;
        }
        Ok(())
    }

    /// Stops listening. The port is free when this returns.
    pub fn close(&self) {
        if let Some((listener, _)) = self.open.lock().take() {
            listener.close();
        }
        self.threads.ports.lock().retain(|port| !std::ptr::eq(&**port, self));
    }
}

/// The threads. They end when this is dropped.
pub(crate) struct Handshakes {
    shared: Arc<Shared>,
    threads: Vec<(mio::Registry, Waker)>,
}

#[derive(Default)]
struct Shared {
    ports: Mutex<Vec<Arc<TlsPort>>>,
    ended: AtomicBool,
}

impl Handshakes {
    /// Starts `count` threads, which give established clients to `inbox`.
    pub(crate) fn start(
        count: usize,
        inbox: &Arc<Inbox>,
        host: &Arc<dyn Host>,
    ) -> io::Result<Handshakes> {
        let mut handshakes = Handshakes { shared: Arc::default(), threads: Vec::new() };
        for _ in 0..count {
            let poll = Poll::new()?;
            let waker = Waker::new(poll.registry(), PORTS)?;
            handshakes.threads.push((poll.registry().try_clone()?, waker));
            let thread = HandshakeThread {
                poll,
                shared: Arc::clone(&handshakes.shared),
                inbox: Arc::clone(inbox),
                capacity: MAX_HANDSHAKES.div_ceil(count),
                pending: Slab::new(),
                deadlines: VecDeque::new(),
                waited: Duration::ZERO,
                failures: Throttle::default(),
            };
            let host = Arc::clone(host);
            Builder::new().name("ferric-tls".into()).spawn(move || {
                if catch_unwind(AssertUnwindSafe(|| thread.run())).is_err() {
                    host.failed();
                }
            })?;
        }
        Ok(handshakes)
    }

    pub(crate) fn listen(
        &self,
        listener: Listener,
        options: TlsOptions,
    ) -> io::Result<Arc<TlsPort>> {
        let open = Mutex::new(Some((listener, options.into_config()?)));
        let port = Arc::new(TlsPort { open, threads: Arc::clone(&self.shared) });
        self.shared.ports.lock().push(Arc::clone(&port));
        let registered = port.open.lock().as_ref().map_or(Ok(()), |(listener, _)| {
            self.threads.iter().try_for_each(|(registry, _)| listener.register(registry, PORTS))
        });
        registered.inspect_err(|_| port.close())?;
        Ok(port)
    }
}

impl Drop for Handshakes {
    fn drop(&mut self) {
        self.shared.ended.store(true, Ordering::SeqCst);
        let ports = std::mem::take(&mut *self.shared.ports.lock());
        ports.iter().for_each(|port| port.close());
        for (_, waker) in &self.threads {
            // This fails only if a wake-up is already pending.
            let _ = waker.wake();
        }
    }
}

struct HandshakeThread {
    poll: Poll,
    shared: Arc<Shared>,
    inbox: Arc<Inbox>,
    capacity: usize,
    pending: Slab<Handshake>,
    /// Deadlines in order, with their slots. A slot may have been reused since.
    deadlines: VecDeque<(Duration, usize)>,
    /// The clock of the deadlines: the time that this thread has waited for clients.
    waited: Duration,
    failures: Throttle,
}

struct Handshake {
    socket: Socket,
    peer: Peer,
    configs: Arc<Configs>,
    /// Reads the client's first message, which decides on the settings of `tls`.
    acceptor: Box<Acceptor>,
    tls: Option<Box<ServerConnection>>,
    deadline: Duration,
}

/// How far a handshake has come.
enum Step {
    Complete,
    Waits,
    /// More input may be there.
    Yields,
}

impl HandshakeThread {
    fn run(mut self) {
        let mut events = Events::with_capacity(self.capacity + 1);
        // Whether clients may be waiting to be accepted.
        let mut arrivals = false;
        watchdog::watch_thread();
        while !self.shared.ended.load(Ordering::SeqCst) {
            watchdog::progress();
            let deadline = self.deadlines.front().map(|(at, _)| at.saturating_sub(self.waited));
            let timeout = deadline.into_iter().chain(arrivals.then_some(ACCEPT_RETRY)).min();
            let start = Instant::now();
            if let Err(error) = self.poll.poll(&mut events, timeout) {
                assert!(error.kind() == ErrorKind::Interrupted, "polling failed: {error}");
            }
            self.waited += start.elapsed();
            for event in &events {
                match event.token() {
                    PORTS => arrivals = true,
                    Token(slot) => self.step(slot),
                }
            }
            self.expire();
            arrivals = arrivals && !self.accept_all();
        }
    }

    /// Returns false if clients may still be waiting, for lack of capacity or file descriptors.
    fn accept_all(&mut self) -> bool {
        let mut ports = self.shared.ports.lock().clone();
        // Round-robin, so that a busy port does not starve the others.
        while !ports.is_empty() && self.pending.len() < self.capacity {
            let mut has_failed = false;
            ports.retain(|port| {
                self.accept(port).unwrap_or_else(|error| {
                    self.failures.warn(format_args!("cannot accept a TLS client: {error}"));
                    has_failed = true;
                    true
                })
            });
            if has_failed {
                break;
            }
        }
        ports.is_empty()
    }

    /// False if no client waits at this port.
    fn accept(&mut self, port: &TlsPort) -> io::Result<bool> {
        let open = port.open.lock();
        let Some((listener, config)) = &*open else { return Ok(false) };
        let Some((socket, peer)) = listener.accept()? else { return Ok(false) };
        let (configs, acceptor) = (Arc::clone(config), Box::default());
        let (entry, deadline) = (self.pending.vacant_entry(), self.waited + TIMEOUT);
        let slot = entry.key();
        self.poll.registry().register(&mut SourceFd(&socket.as_raw_fd()), Token(slot), BOTH)?;
        entry.insert(Handshake { socket, peer, configs, acceptor, tls: None, deadline });
        self.deadlines.push_back((deadline, slot));
        Ok(true)
    }

    fn step(&mut self, slot: usize) {
        let Some(handshake) = self.pending.get_mut(slot) else { return };
        let fd = handshake.socket.as_raw_fd();
        let (registry, mut source) = (self.poll.registry(), SourceFd(&fd));
        let certifier = Arc::clone(&handshake.configs.certifier);
        let step = groups::with_certifier(&certifier, || handshake.step());
        let complete = step.and_then(|step| match step {
            Step::Complete => registry.deregister(&mut source).map(|()| true),
            Step::Waits => Ok(false),
            // Registering again repeats the event.
            Step::Yields => registry.reregister(&mut source, Token(slot), BOTH).map(|()| false),
        });
        match complete {
            Ok(false) => {}
            Ok(true) => {
                let Handshake { socket, peer, tls, .. } = self.pending.remove(slot);
                self.inbox.push(LoopEvent::Secured(Box::new((Stream::new(socket, tls), peer))));
            }
            Err(error) => self.fail(slot, &error),
        }
    }

    fn expire(&mut self) {
        let is_pending = |pending: &Slab<Handshake>, (deadline, slot): (Duration, usize)| {
            pending.get(slot).is_some_and(|handshake| handshake.deadline == deadline)
        };
        while let Some(&(deadline, slot)) = self.deadlines.front() {
            if is_pending(&self.pending, (deadline, slot)) {
                if deadline > self.waited {
                    break;
                }
                self.fail(slot, &ErrorKind::TimedOut.into());
            }
            self.deadlines.pop_front();
        }
        // The deadlines of completed handshakes pile up behind one silent client.
        if self.deadlines.len() > 4 * self.capacity {
            self.deadlines.retain(|entry| is_pending(&self.pending, *entry));
        }
    }

    fn fail(&mut self, slot: usize, error: &io::Error) {
        let address = self.pending.remove(slot).peer.address;
        // Load balancers check a port by connecting and closing.
        if !matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) {
            self.failures.warn(format_args!("TLS handshake with {address} failed: {error}"));
        }
    }
}

impl Handshake {
    fn step(&mut self) -> io::Result<Step> {
        for _ in 0..READS_PER_TURN {
            let Some(tls) = &mut self.tls else {
                if !receive(|| self.acceptor.read_tls(&mut &self.socket))? {
                    return Ok(Step::Waits);
                }
                self.tls = self.answer_hello().map_err(|(error, mut alert)| {
                    // The client may have gone.
                    let _ = alert.write_all(&mut &self.socket);
                    io::Error::other(explain(&error))
                })?;
                continue;
            };
            if !flush_tls(tls, &self.socket)? {
                return Ok(Step::Waits);
            }
            if !tls.is_handshaking() {
                return Ok(Step::Complete);
            }
            if !receive(|| tls.read_tls(&mut &self.socket))? {
                return Ok(Step::Waits);
            }
            if let Err(error) = tls.process_new_packets() {
                // Send the alert that gives the reason. The client may have disconnected.
                let _ = flush_tls(tls, &self.socket);
                return Err(io::Error::other(explain(&error)));
            }
        }
        Ok(Step::Yields)
    }

    /// `None` until the client's first message is complete.
    fn answer_hello(
        &mut self,
    ) -> Result<Option<Box<ServerConnection>>, (rustls::Error, AcceptedAlert)> {
        let Some(hello) = self.acceptor.accept()? else { return Ok(None) };
        let config = self.configs.choose(hello.client_hello().named_groups().unwrap_or_default());
        hello.into_connection(config).map(|tls| Some(Box::new(tls)))
    }
}

/// False if `read` would block. The end of the stream is an error during a handshake.
fn receive(read: impl FnMut() -> io::Result<usize>) -> io::Result<bool> {
    match unless_blocked(read)? {
        Some(0) => Err(ErrorKind::UnexpectedEof.into()),
        len => Ok(len.is_some()),
    }
}

fn explain(error: &rustls::Error) -> String {
    match error {
        rustls::Error::InvalidCertificate(CertificateError::Other(reason)) => reason.to_string(),
        rustls::Error::InvalidMessage(_) => format!("{error}; is the client configured for TLS?"),
        _ => error.to_string(),
    }
}
