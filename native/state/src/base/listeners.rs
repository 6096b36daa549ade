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
    pub fn change(&self, parameters: Vec<(String, String)>, done: Done) {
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
