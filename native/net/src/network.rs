//! All clients of a server that came over sockets, and the threads that serve them.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

use ferric_server::Server;
use parking_lot::Mutex;

use crate::event_loop::EventLoop;
use crate::inbox::{Inbox, News};
use crate::listener::Listener;
use crate::workers::Workers;

/// What surrounds the server.
pub trait Host: Send + Sync {
    /// A client wants the server stopped.
    fn shut_down(&self);

    /// A thread has failed, and with it its clients and the sockets that it listened on: the network is to be started anew.
    fn failed(&self);

    /// A client has been disconnected because more waits for it than `client-output-buffer-limit` allows.
    fn overflown(&self);

    /// A thread has run commands, or called who waited: the host may have noted on it whom it has to tell of that.
    fn after_commands(&self);
}

/// How clients are served.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Most threads, and as many for commands that take long. One serves all clients until it has more to do than it can
    /// while processors are idle.
    pub threads: usize,
    /// A client that reads nothing for so long, while a reply waits for it, is disconnected.
    pub send_timeout: Duration,
}

impl Default for Options {
    /// A thread for each processor that the process may use, and half a minute.
    fn default() -> Options {
        let threads = std::thread::available_parallelism().map_or(1, usize::from);
        Options { threads, send_timeout: Duration::from_secs(30) }
    }
}

/// The threads that serve the clients of one server.
pub struct Network {
    inboxes: Arc<[Arc<Inbox>]>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl Network {
    /// Starts the threads.
    ///
    /// # Errors
    /// The system has no thread or descriptor to give.
    pub fn start(
        server: Arc<Server>,
        host: Arc<dyn Host>,
        options: Options,
    ) -> io::Result<Network> {
        let workers = Arc::new(Workers::start(options.threads)?);
        let around = || (Arc::clone(&server), Arc::clone(&host), Arc::clone(&workers));
        let loops = (0..options.threads.max(1)).map(|_| EventLoop::new(around(), options));
        let loops = loops.collect::<io::Result<Vec<EventLoop>>>()?;
        let inboxes: Arc<[_]> = loops.iter().map(|one| Arc::clone(one.inbox())).collect();
        // If one cannot be started, dropping the network ends the others.
        let mut network = Network { inboxes: Arc::clone(&inboxes), threads: Mutex::default() };
        for event_loop in loops {
            let inboxes = Arc::clone(&inboxes);
            let thread = Builder::new().name("ferric-net".into());
            let host = Arc::clone(&host);
            let serve = move || {
                let _end = End(Arc::clone(event_loop.inbox()), host);
                event_loop.run(&inboxes);
            };
            network.threads.get_mut().push(thread.spawn(serve)?);
        }
        Ok(network)
    }

    /// Serves the clients that arrive on a listening socket, which must not block; options of their sockets are those that it
    /// has.
    ///
    /// # Errors
    /// It is no listening socket.
    pub fn listen(&self, socket: OwnedFd) -> io::Result<()> {
        self.inboxes[0].push(News::Listen(Listener::new(socket)?));
        Ok(())
    }

    /// Accepts no more clients, and ends all connections, each when its command is done, but none later than after `patience`. Returns when they have ended.
    pub fn stop(&self, patience: Duration) {
        self.end_after(patience);
        for thread in self.threads.lock().drain(..) {
            // A panic has been reported, and has ended its connections.
            let _ = thread.join();
        }
    }

    /// Has all connections end at once, without waiting for it.
    pub fn end(&self) {
        self.end_after(Duration::ZERO);
    }

    fn end_after(&self, patience: Duration) {
        let end = Instant::now() + patience;
        self.inboxes.iter().for_each(|inbox| inbox.push(News::Stop(end)));
    }
}

/// Says that a thread has ended, also by a panic, which ends its connections: it gets no new ones.
struct End(Arc<Inbox>, Arc<dyn Host>);

impl Drop for End {
    fn drop(&mut self) {
        self.0.end();
        if std::thread::panicking() {
            self.1.failed();
        }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.end();
    }
}
