//! The threads that serve a server's socket clients.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

use ferric_runtime::sync::Mutex;
use ferric_runtime::watchdog;
use ferric_server::Server;
use ferric_server::opening::Current;
use ferric_server::replication::stop_after_followers;

use crate::event_loop::EventLoop;
use crate::inbox::{Inbox, LoopEvent};
use crate::listener::Listener;
use crate::spare::Spare;
use crate::tls::TlsOptions;
use crate::tls::handshakes::{Handshakes, TlsPort};
use crate::workers::Workers;

/// Callbacks into the process that embeds the server.
pub trait Host: Send + Sync {
    /// A client wants the server stopped.
    fn shut_down(&self);

    /// A thread has failed, and its clients and listeners are lost. The host must restart the
    /// network.
    fn failed(&self);

    /// The current thread has run commands or wake-up callbacks. The host should deliver any
    /// notifications that it has queued on this thread meanwhile.
    fn after_commands(&self);
}

/// How clients are served.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Maximum number of event loop threads, and of workers for long commands. One thread serves
    /// all clients until it is saturated while processors are idle.
    pub threads: usize,
    /// A client whose query buffer is full, and that reads no reply for this long, is disconnected:
    /// it is probably still sending, and would wait forever.
    pub send_timeout: Duration,
}

impl Default for Options {
    /// The configured number of threads, and five seconds.
    fn default() -> Options {
        let threads = ferric_server::machine::threads::count();
        Options { threads, send_timeout: Duration::from_secs(5) }
    }
}

/// The threads that serve the clients of one server.
pub struct Network {
    inboxes: Arc<[Arc<Inbox>]>,
    host: Arc<dyn Host>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    /// Started with the first TLS port.
    handshakes: Mutex<Option<Handshakes>>,
    server: Current,
}

impl Network {
    /// Starts the threads.
    ///
    /// # Errors
    /// A thread or a file descriptor cannot be created.
    pub fn start(
        server: Arc<Server>,
        host: Arc<dyn Host>,
        options: Options,
    ) -> io::Result<Network> {
        let workers = Arc::new(Workers::start(options.threads)?);
        let around = || (Arc::clone(&server), Arc::clone(&host), Arc::clone(&workers));
        let loops =
            (0..options.threads.max(1)).map(|index| EventLoop::new(around(), index, options));
        let loops = loops.collect::<io::Result<Vec<EventLoop>>>()?;
        let inboxes: Arc<[_]> = loops.iter().map(|one| Arc::clone(one.inbox())).collect();
        let spare = Spare::new(loops.len());
        let shared = Arc::new(Shared { host, inboxes, spare });
        let running = |event_loop| Some(Box::new(Running { event_loop, shared: shared.clone() }));
        // The last thread begins as the spare.
        let starts: Vec<_> = loops.into_iter().map(running).chain([None]).collect();
        // If one cannot be started, dropping the network ends the others.
        let mut network = Network {
            inboxes: Arc::clone(&shared.inboxes),
            host: Arc::clone(&shared.host),
            threads: Mutex::default(),
            handshakes: Mutex::default(),
            server: server.current(),
        };
        for start in starts {
            let (thread, shared) = (Builder::new().name("ferric-net".into()), Arc::clone(&shared));
            network.threads.get_mut().push(thread.spawn(move || shared.serve(start))?);
        }
        Ok(network)
    }

    /// Serves the clients of a listening socket, which must be non-blocking. Their sockets inherit
    /// its options.
    ///
    /// # Errors
    /// The descriptor is not a listening socket.
    pub fn listen(&self, socket: OwnedFd) -> io::Result<()> {
        self.inboxes[0].push(LoopEvent::Listen(Listener::new(socket)?));
        Ok(())
    }

    /// As [`Network::listen`], for clients that use TLS.
    ///
    /// # Errors
    /// The descriptor is not a listening socket, the options allow no TLS version, or a thread
    /// cannot be started.
    pub fn listen_tls(&self, socket: OwnedFd, options: TlsOptions) -> io::Result<Arc<TlsPort>> {
        let mut started = self.handshakes.lock();
        // Half of the processors are left to the established clients.
        let count = self.inboxes.len().div_ceil(2);
        let handshakes = match &mut *started {
            Some(handshakes) => handshakes,
            none => none.insert(Handshakes::start(count, &self.inboxes[0], &self.host)?),
        };
        handshakes.listen(Listener::new(socket)?, options)
    }

    /// Stops accepting clients, and closes each connection when its command is done, or after
    /// `timeout` at the latest. Before that, replicas get as long to catch up. Returns when all are
    /// closed.
    pub fn stop(&self, timeout: Duration) {
        match self.server.get().filter(|_| !timeout.is_zero()) {
            Some(server) => _ = stop_after_followers(&server, timeout, &|| self.close(timeout)),
            None => self.close(timeout),
        }
    }

    fn close(&self, timeout: Duration) {
        self.end_after(timeout);
        for thread in self.threads.lock().drain(..) {
            // A panic has been reported, and has ended its connections.
            let _ = thread.join();
        }
    }

    /// Closes all connections immediately, without waiting for the threads.
    pub fn end(&self) {
        self.end_after(Duration::ZERO);
    }

    fn end_after(&self, timeout: Duration) {
        *self.handshakes.lock() = None;
        let end = Instant::now() + timeout;
        self.inboxes.iter().for_each(|inbox| inbox.push(LoopEvent::Stop(end)));
    }
}

/// State shared by the event loop threads.
struct Shared {
    host: Arc<dyn Host>,
    inboxes: Arc<[Arc<Inbox>]>,
    spare: Spare<Box<Running>>,
}

impl Shared {
    /// Runs an event loop, or stands by for one, until a loop ends on this thread or all have
    /// ended.
    fn serve(&self, mut own: Option<Box<Running>>) {
        watchdog::watch_thread();
        let take_over = || {
            let mut running = self.spare.wait()?;
            running.event_loop.take_over();
            Some(running)
        };
        while let Some(mut running) = own.or_else(take_over) {
            if !running.event_loop.run_until_sync(&self.inboxes) {
                return;
            }
            let server = Arc::clone(running.event_loop.server());
            let began = running.event_loop.load().begin_sync();
            own = self.spare.park_during(running, move || server.engine().sync());
            if let Some(running) = &mut own {
                running.event_loop.load().end_sync(began);
            } else {
                // The sync has run its waiters' callbacks on this thread.
                self.host.after_commands();
            }
        }
    }
}

/// An event loop. When it ends, also by a panic, its connections end and it gets no new ones.
struct Running {
    event_loop: EventLoop,
    shared: Arc<Shared>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.event_loop.inbox().end();
        self.shared.spare.note_end();
        if std::thread::panicking() {
            self.shared.host.failed();
        }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.end();
    }
}
