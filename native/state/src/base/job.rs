//! Work that an engine thread does while the requesting connection waits.
//!
//! The first run of a command starts the job and stops. When the job is done, the connection's
//! process is woken and runs the command again, and that run takes the outcome. So a command that
//! takes minutes occupies no scheduler.

use std::sync::Arc;

use ferric_runtime::sync::Mutex;

/// The result of a job, with an error message on failure.
pub type Outcome = Result<(), String>;

/// Wakes the waiter of a job.
pub type Waker = Box<dyn FnOnce() + Send>;

/// The callback through which the engine reports a job's outcome.
pub type Done = Box<dyn FnOnce(Outcome) + Send>;

/// A job that has been started.
#[derive(Clone)]
pub struct Job {
    state: Arc<Mutex<State>>,
}

enum State {
    Running(Option<Waker>),
    Done(Outcome),
}

/// Also ends the job when dropped, so that the waiter learns that the store was closed.
struct Completion(Arc<Mutex<State>>);

impl Completion {
    fn finish(&self, outcome: Outcome) {
        let mut state = self.0.lock();
        if let State::Running(waker) = &mut *state {
            let waker = waker.take();
            *state = State::Done(outcome);
            drop(state);
            if let Some(wake) = waker {
                wake();
            }
        }
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        self.finish(Err("the store was closed".to_owned()));
    }
}

impl Job {
    /// Creates a job and its completion callback.
    pub fn new() -> (Job, Done) {
        let state = Arc::new(Mutex::new(State::Running(None)));
        let completion = Completion(Arc::clone(&state));
        (Job { state }, Box::new(move |outcome| completion.finish(outcome)))
    }

    /// The outcome, if the job is done.
    pub fn outcome(&self) -> Option<Outcome> {
        match &*self.state.lock() {
            State::Running(_) => None,
            State::Done(outcome) => Some(outcome.clone()),
        }
    }

    /// Registers `waker` to be called on the job's thread when the job is done. Returns it uncalled
    /// if the job is already done.
    pub fn wait(&self, waker: Waker) -> Option<Waker> {
        match &mut *self.state.lock() {
            State::Running(slot) => {
                *slot = Some(waker);
                None
            }
            State::Done(_) => Some(waker),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_waiter_is_woken_when_the_job_is_done() {
        let (job, done) = Job::new();
        let (sender, receiver) = mpsc::channel();
        assert_eq!(job.outcome(), None);
        assert!(job.wait(Box::new(move || sender.send(()).expect("heard"))).is_none());
        assert!(receiver.try_recv().is_err());
        done(Err("no room".to_owned()));
        receiver.try_recv().expect("told");
        assert_eq!(job.outcome(), Some(Err("no room".to_owned())));
        assert!(job.wait(Box::new(|| panic!("nobody has to wait"))).is_some());
    }

    #[test]
    fn a_job_whose_callback_is_dropped_fails() {
        let (job, done) = Job::new();
        drop(done);
        assert_eq!(job.outcome(), Some(Err("the store was closed".to_owned())));
    }
}
