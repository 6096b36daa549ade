//! The TLS parameters, which the listeners own. CONFIG SET sends them a change request and waits
//! for their answer.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;

use crate::base::job::{Done, Outcome};

/// A request for the listeners: its number, and the names and new values of parameters.
pub type Request = (u64, Vec<(String, String)>);

/// Sends a request to the listeners. Called on a scheduler, so it must not block.
pub type Ask = Box<dyn Fn(Request) + Send>;

/// The connection to the listeners, and their pending requests.
#[derive(Default)]
pub struct Listeners {
    ask: Mutex<Option<Ask>>,
    asked: Mutex<HashMap<u64, Done>>,
    last: AtomicU64,
}

impl Listeners {
    /// Sets the receiver of requests. Pending requests fail, because the previous listeners will
    /// not answer.
    pub fn set(&self, ask: Ask) {
        *self.ask.lock() = Some(ask);
        let unanswered: Vec<u64> = self.asked.lock().keys().copied().collect();
        for number in unanswered {
            self.answer(number, Err("the listeners were restarted".to_owned()));
        }
    }

    /// Asks the listeners to change parameters.
    pub(crate) fn change(&self, parameters: Vec<(String, String)>, done: Done) {
        let ask = self.ask.lock();
        let Some(ask) = &*ask else {
            return done(Err("CONFIG SET failed - no listener is running".to_owned()));
        };
        let number = self.last.fetch_add(1, Relaxed);
        self.asked.lock().insert(number, done);
        ask((number, parameters));
    }

    /// Completes a request with the listeners' outcome.
    pub fn answer(&self, number: u64, outcome: Outcome) {
        let done = self.asked.lock().remove(&number);
        if let Some(done) = done {
            done(outcome.map_err(|why| format!("CONFIG SET failed - {why}")));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use crate::base::progress::Next;
    use crate::testing::{Fixture, encode};

    #[test]
    fn listeners_decide_on_the_parameters_of_tls() {
        let mut fixture = Fixture::asynchronous();
        let args = |line: &str| encode(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        let (sender, asked) = mpsc::channel();
        fixture
            .server
            .listeners()
            .set(Box::new(move |request| sender.send(request).expect("sent")));
        for (outcome, reply, port, timeout) in [
            (Err("no such file".to_owned()), "-ERR CONFIG SET failed - no such file\r\n", "0", "0"),
            (Ok(()), "+OK\r\n", "7", "9"),
        ] {
            let (out, progress) = fixture.feed(&args("CONFIG SET timeout 9 tls-port 7"));
            assert_eq!((out.len(), progress.next), (0, Next::Waiting));
            let (number, parameters) = asked.try_recv().expect("asked");
            assert_eq!(parameters, [("tls-port".to_owned(), "7".to_owned())]);
            fixture.server.listeners().answer(number, outcome);
            assert_eq!(String::from_utf8_lossy(&fixture.feed(b"").0), reply);
            for (name, value) in [("tls-port", port), ("timeout", timeout)] {
                let reply = fixture.run(&format!("CONFIG GET {name}"));
                assert!(reply.ends_with(&format!("$1\r\n{value}\r\n")), "{reply}");
            }
        }
        // Errors in other parameters are found before the listeners are asked.
        assert!(fixture.run("CONFIG SET tls-port 8 timeout x").starts_with("-ERR CONFIG SET"));
        assert!(asked.try_recv().is_err());
        for line in ["MULTI", "CONFIG SET tls-port 8"] {
            fixture.run(line);
        }
        assert!(fixture.run("EXEC").contains("cannot be set in a transaction"));
    }

    #[test]
    fn setting_tls_parameters_fails_without_listeners() {
        let mut fixture = Fixture::asynchronous();
        let set = encode(&[b"CONFIG", b"SET", b"tls-port", b"7"]);
        assert_eq!(fixture.feed(&set).1.next, Next::Waiting);
        let reply = fixture.run("PING");
        assert!(reply.starts_with("-ERR CONFIG SET failed - no listener is running"), "{reply}");
    }
}
