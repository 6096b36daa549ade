//! The network layer for client connections.
//!
//! Each thread serves a share of the clients ([`event_loop`]): it polls their sockets, runs the
//! commands that have arrived, syncs the log once for all of them, and sends the replies. Nothing
//! slow runs there. Long commands run on [`workers`], and waiting clients are woken through an
//! [`inbox`].

mod balance;
mod byte_queue;
pub mod client_tls;
mod connection;
mod event_loop;
mod held;
mod inbox;
mod links;
mod listener;
mod load;
mod network;
mod platform;
mod relay;
mod spare;
mod stream;
mod throttle;
mod timers;
mod tls;
mod workers;

pub use links::{Links, PeerStream, Peers};
pub use network::{Host, Network, Options};
pub use tls::handshakes::TlsPort;
pub use tls::{Certifier, ClientAuth, KeyPair, TlsOptions};
pub use workers::Workers;
