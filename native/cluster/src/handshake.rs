//! The handshake between nodes, in which each side proves that it knows the cookie.
//!
//! 1. Both send [`MAGIC`] and a nonce. A nonce that begins with [`OFFERS_TLS`] offers encryption;
//!    to the previous release it is random bytes like any others.
//! 2. If both have offered it, the TLS handshake follows.
//! 3. The dialing side sends its hello message, with an HMAC of that message, both nonces and the
//!    TLS session's channel binding, keyed by the cookie. The other side answers likewise if the
//!    HMAC is right.
//!
//! So a proof is worthless on any other connection, and removing the offer in transit fails the
//! handshake instead of turning encryption off.
//!
//! While the cookie is rotated, a node accepts the previous one too, and answers with the one that
//! the dialing side has used.

use std::io::{Error, ErrorKind, Read, Result, Write};
use std::net::TcpStream;
use std::time::Duration;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use crate::stream::Stream;

const MAGIC: &[u8; 8] = b"FERNODE1";
const NONCE_BYTES: usize = 16;
/// Leaves 80 random bits. An older node sends it by chance once in 2^48 connections.
const OFFERS_TLS: &[u8; 6] = b"TLS1.3";
const DIGEST_BYTES: usize = 32;
/// Enough for a hello message with a hundred long names.
const MAX_HELLO_BYTES: usize = 64 << 10;
/// How long another node may take for each step.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Whether a peer that cannot encrypt is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Plaintext {
    Allowed,
    Refused,
}

/// One end of a new connection.
pub(crate) struct Handshake {
    stream: Stream,
    dials: bool,
    /// Keyed by the cookie.
    mac: Hmac<Sha256>,
    /// Keyed by the previous cookie. It replaces `mac` if that does not fit the peer's proof.
    previous_mac: Option<Hmac<Sha256>>,
    /// Identifies this connection: both nonces and the channel binding.
    context: Vec<u8>,
}

impl Handshake {
    /// # Errors
    /// The connection fails, the peer is not a node, or it cannot encrypt although that is
    /// required.
    pub(crate) fn begin(
        mut socket: TcpStream,
        secret: &[u8],
        dials: bool,
        plaintext: Plaintext,
    ) -> Result<Handshake> {
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        let mut own = [0; NONCE_BYTES];
        getrandom::fill(&mut own).map_err(Error::other)?;
        own[..OFFERS_TLS.len()].copy_from_slice(OFFERS_TLS);
        socket.write_all(&[&MAGIC[..], &own].concat())?;
        let mut other = [0; MAGIC.len() + NONCE_BYTES];
        socket.read_exact(&mut other)?;
        let other = other
            .strip_prefix(MAGIC)
            .ok_or_else(|| refused("the peer is not a FerricStore node"))?;
        let stream = if other.starts_with(OFFERS_TLS) {
            Stream::encrypt(socket, dials)?
        } else if plaintext == Plaintext::Allowed {
            Stream::Plain(socket)
        } else {
            return Err(refused(
                "the peer runs an older release that does not encrypt its traffic, and this \
                 cluster is finalized; upgrade that node",
            ));
        };
        let [first, second] = if dials { [&own, other] } else { [other, &own] };
        let context = [first, second, &stream.channel_binding()?].concat();
        let mac = Hmac::new_from_slice(secret).map_err(Error::other)?;
        Ok(Handshake { stream, dials, mac, previous_mac: None, context })
    }

    /// Accepts a dialing peer that knows only this secret.
    pub(crate) fn also_accept(&mut self, previous: &[u8]) -> Result<()> {
        self.previous_mac = Some(Hmac::new_from_slice(previous).map_err(Error::other)?);
        Ok(())
    }

    fn proof(&self, by_dialer: bool, hello: &[u8]) -> Hmac<Sha256> {
        let mac = self.mac.clone().chain_update([u8::from(by_dialer)]);
        mac.chain_update(&self.context).chain_update(hello)
    }

    pub(crate) fn send(&mut self, hello: &[u8]) -> Result<()> {
        let proof = self.proof(self.dials, hello).finalize().into_bytes();
        let len = (hello.len() as u32).to_le_bytes();
        self.stream.write_all(&[&len[..], hello, &proof].concat())
    }

    /// Receives the peer's hello message.
    ///
    /// # Errors
    /// The peer does not know the cookie, or the connection fails.
    pub(crate) fn receive(&mut self) -> Result<Vec<u8>> {
        let mut len = [0; 4];
        self.stream.read_exact(&mut len)?;
        let len = u32::from_le_bytes(len) as usize;
        if len > MAX_HELLO_BYTES {
            return Err(refused("the peer's handshake is too long"));
        }
        let mut hello = vec![0; len + DIGEST_BYTES];
        self.stream.read_exact(&mut hello)?;
        let proof = hello.split_off(len);
        while self.proof(!self.dials, &hello).verify_slice(&proof).is_err() {
            let next = self.previous_mac.take();
            self.mac =
                next.ok_or_else(|| refused("the peer has a different FERRICSTORE_COOKIE"))?;
        }
        Ok(hello)
    }

    /// Returns the connection, after both hello messages have been exchanged.
    pub(crate) fn finish(self) -> Stream {
        self.stream
    }
}

pub(crate) fn refused(why: &str) -> Error {
    Error::new(ErrorKind::PermissionDenied, why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::tests::sockets;
    use std::net::Shutdown;
    use std::thread::{JoinHandle, spawn};

    const OPENING: usize = MAGIC.len() + NONCE_BYTES;
    const OTHER_COOKIE: &str = "the peer has a different FERRICSTORE_COOKIE";

    /// The peer's hello message, and whether the connection is encrypted.
    type Outcome = std::result::Result<(Vec<u8>, bool), String>;

    fn node(
        socket: TcpStream,
        cookie: &'static str,
        dials: bool,
        plaintext: Plaintext,
    ) -> JoinHandle<Outcome> {
        let run = move || {
            let mut handshake = Handshake::begin(socket, cookie.as_bytes(), dials, plaintext)?;
            if dials {
                handshake.send(b"the dialer")?;
            }
            let hello = handshake.receive()?;
            if !dials {
                handshake.send(b"the acceptor")?;
            }
            Ok((hello, matches!(handshake.finish(), Stream::Tls(..))))
        };
        spawn(|| run().map_err(|error: Error| error.to_string()))
    }

    fn outcome(node: JoinHandle<Outcome>) -> Outcome {
        node.join().expect("no panic")
    }

    /// Runs the handshake of the previous release. Returns whether the peer's proof is valid.
    fn older_node(mut socket: TcpStream, dials: bool) -> Result<bool> {
        socket.write_all(b"FERNODE10123456789abcdef")?;
        let mut opening = [0; OPENING];
        socket.read_exact(&mut opening)?;
        let mut nonces = [&b"0123456789abcdef"[..], &opening[8..]];
        nonces.rotate_left(usize::from(!dials));
        let message = |by_dialer: bool, text: &[u8]| {
            let mut mac = Hmac::<Sha256>::new_from_slice(b"one").expect("any length");
            mac.update(&[&[u8::from(by_dialer)], nonces[0], nonces[1], text].concat());
            [&(text.len() as u32).to_le_bytes(), text, &mac.finalize().into_bytes()].concat()
        };
        socket.write_all(&message(dials, b"older"))?;
        let expected = message(!dials, if dials { b"the acceptor" } else { b"the dialer" });
        let mut received = vec![0; expected.len()];
        socket.read_exact(&mut received)?;
        Ok(received == expected)
    }

    /// Two nodes with the same cookie, and the sockets of a proxy between them.
    fn proxied() -> ([JoinHandle<Outcome>; 2], TcpStream, TcpStream) {
        let ((dialer, near), (far, acceptor)) = (sockets(), sockets());
        let start = |socket, dials| node(socket, "one", dials, Plaintext::Allowed);
        ([start(dialer, true), start(acceptor, false)], near, far)
    }

    fn pass_openings(near: &TcpStream, far: &TcpStream, change: fn(&mut [u8])) {
        for (mut from, mut to) in [(near, far), (far, near)] {
            let mut opening = [0; OPENING];
            from.read_exact(&mut opening).expect("received");
            change(&mut opening);
            to.write_all(&opening).expect("sent");
        }
    }

    /// Forwards until `from` ends, and returns the forwarded bytes.
    fn forward(mut from: &TcpStream, mut to: &TcpStream) -> Vec<u8> {
        let (mut passed, mut buffer) = (Vec::new(), [0; 4096]);
        while let Ok(len @ 1..) = from.read(&mut buffer) {
            passed.extend_from_slice(&buffer[..len]);
            let _ = to.write_all(&buffer[..len]);
        }
        let _ = to.shutdown(Shutdown::Write);
        passed
    }

    fn forward_both(near: &TcpStream, far: &TcpStream) -> Vec<u8> {
        std::thread::scope(|scope| {
            let back = scope.spawn(|| forward(far, near));
            [forward(near, far), back.join().expect("no panic")].concat()
        })
    }

    #[test]
    fn current_nodes_encrypt_even_where_plaintext_is_allowed() {
        let ([dialer, acceptor], near, far) = proxied();
        let traffic = forward_both(&near, &far);
        assert_eq!(outcome(dialer), Ok((b"the acceptor".to_vec(), true)));
        assert_eq!(outcome(acceptor), Ok((b"the dialer".to_vec(), true)));
        assert!(!traffic.windows(8).any(|it| it == b"the dial" || it == b"the acce"));
    }

    #[test]
    fn a_node_with_another_cookie_gets_no_hello() {
        let (dialer, acceptor) = sockets();
        let dialer = node(dialer, "one", true, Plaintext::Refused);
        let acceptor = node(acceptor, "other", false, Plaintext::Refused);
        assert_eq!(outcome(acceptor), Err(OTHER_COOKIE.into()));
        assert!(outcome(dialer).is_err());
    }

    #[test]
    fn a_rotating_node_answers_each_of_its_two_cookies_and_no_other() {
        for (cookie, is_known) in [("new", true), ("old", true), ("other", false), ("", false)] {
            let (dialer, socket) = sockets();
            let dialer = node(dialer, cookie, true, Plaintext::Refused);
            let mut own = Handshake::begin(socket, b"new", false, Plaintext::Refused).expect("TLS");
            own.also_accept(b"old").expect("any length");
            let answered = own.receive().and_then(|_| own.send(b"the acceptor"));
            drop(own);
            assert_eq!([answered.is_ok(), outcome(dialer).is_ok()], [is_known; 2], "{cookie}");
        }
    }

    #[test]
    fn the_previous_release_is_accepted_in_both_directions_until_plaintext_is_refused() {
        for dials in [true, false] {
            let (own, other) = sockets();
            let current = node(own, "one", dials, Plaintext::Allowed);
            assert!(older_node(other, !dials).expect("a greeting"));
            assert_eq!(outcome(current), Ok((b"older".to_vec(), false)));

            let (own, other) = sockets();
            let current = node(own, "one", dials, Plaintext::Refused);
            assert!(older_node(other, !dials).is_err());
            assert!(outcome(current).expect_err("refused").contains("does not encrypt"));
        }
    }

    #[test]
    fn removing_the_offer_of_tls_in_transit_fails_the_handshake() {
        let ([dialer, acceptor], near, far) = proxied();
        pass_openings(&near, &far, |opening| opening[MAGIC.len()] ^= 1);
        forward_both(&near, &far);
        assert_eq!(outcome(acceptor), Err(OTHER_COOKIE.into()));
        assert!(outcome(dialer).is_err());
    }

    #[test]
    fn a_proxy_that_terminates_tls_fails_the_handshake() {
        let ([dialer, acceptor], near, far) = proxied();
        pass_openings(&near, &far, |_| {});
        let mut near = Stream::encrypt(near, false).expect("a session");
        let mut far = Stream::encrypt(far, true).expect("a session");
        let mut hello = [0; 4 + "the dialer".len() + DIGEST_BYTES];
        near.read_exact(&mut hello).expect("received");
        far.write_all(&hello).expect("sent");
        assert_eq!(outcome(acceptor), Err(OTHER_COOKIE.into()));
        drop(near);
        assert!(outcome(dialer).is_err());
    }
}
