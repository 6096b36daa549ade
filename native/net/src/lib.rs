//! The sockets of a server's clients.
//!
//! Each thread here has some of the clients ([`event_loop`]): it waits for all of their sockets at once, runs the commands
//! that came, has the log synced once for all of them, and sends the replies. Nothing that takes long is done there:
//! long commands are run by [`workers`], and who waits for something is told through an [`inbox`].

mod balance;
mod byte_queue;
pub mod client_tls;
mod connection;
mod event_loop;
mod inbox;
mod links;
mod listener;
mod load;
mod network;
mod platform;
mod relay;
mod standby;
mod stream;
mod throttle;
mod timers;
mod tls;
mod workers;

pub use links::{Links, PeerStream, Peers};
pub use network::{Host, Network, Options};
pub use tls::handshakes::TlsPort;
pub use tls::{Certifier, ClientAuth, KeyPair, TlsOptions};
