//! Runs the server without the Erlang VM, for profilers and performance counters: `cargo run
//! --release -p ferric-bench --bin serve -- DIRECTORY PORT [async [untimed]] [posix]`.
//!
//! It is not an example of ferric-net, because Cargo builds those with the features of the tests,
//! and the simulation's checks would be counted.

use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use ferric_engine::io::{Backend, open_backend};
use ferric_engine::{Durability, Options};
use ferric_net::{Host, Network, Options as Serving};
use ferric_server::ServerOptions;
use socket2::SockRef;

struct Process;

impl Host for Process {
    fn shut_down(&self) {
        std::process::exit(0);
    }

    fn failed(&self) {
        std::process::exit(1);
    }

    fn after_commands(&self) {}
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().collect();
    let (directory, port) = (&arguments[1], arguments[2].parse::<u16>()?);
    // valgrind lets no other thread run while one waits for io_uring.
    let posix = arguments.iter().any(|word| word == "posix");
    let backend = if posix { Backend::Posix } else { Backend::Auto };
    let mut options = Options::new(directory, open_backend(backend)?);
    options.shards = 2;
    if arguments.iter().any(|word| word == "async") {
        // Overwriting a record costs less until it is committed. With commits on a timer, a slower
        // machine would therefore count more instructions.
        let is_untimed = arguments.iter().any(|word| word == "untimed");
        let interval = if is_untimed { Duration::from_secs(3600) } else { Durability::INTERVAL };
        options.durability = Durability::Async { interval };
    }
    let server = Arc::new(ferric_server::open(options, ServerOptions::default())?);
    let network = Network::start(server, Arc::new(Process), Serving::default())?;
    let listener = TcpListener::bind(("127.0.0.1", port))?;
    listener.set_nonblocking(true)?;
    // Accepted connections inherit this option from the listener, as in the release.
    SockRef::from(&listener).set_tcp_nodelay(true)?;
    network.listen(OwnedFd::from(listener))?;
    loop {
        std::thread::park();
    }
}
