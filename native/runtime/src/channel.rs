//! The blocking operations of `std::sync::mpsc`.

use std::sync::mpsc::{
    Receiver, RecvError, RecvTimeoutError, SendError, SyncSender, TryRecvError, TrySendError,
};
use std::time::Duration;

use crate::sim::task;
use crate::watchdog;

/// Replaces `Receiver::recv`.
///
/// # Errors
/// All senders are gone.
#[track_caller]
pub fn recv<T>(receiver: &Receiver<T>) -> Result<T, RecvError> {
    let _resting = watchdog::resting();
    match task::current() {
        Some(task) => task.poll("a message", || try_recv(receiver)),
        None => receiver.recv(),
    }
}

/// Replaces `Receiver::recv_timeout`.
///
/// # Errors
/// The time has passed, or all senders are gone.
#[track_caller]
pub fn recv_timeout<T>(receiver: &Receiver<T>, timeout: Duration) -> Result<T, RecvTimeoutError> {
    let _resting = watchdog::resting();
    let Some(task) = task::current() else { return receiver.recv_timeout(timeout) };
    let deadline = task.now().checked_add(timeout);
    let received = task.poll_until("a message", deadline, || try_recv(receiver));
    Ok(received.ok_or(RecvTimeoutError::Timeout)??)
}

/// Replaces `SyncSender::send` for a channel with a capacity of at least one.
///
/// # Errors
/// The receiver is gone.
#[track_caller]
pub fn send<T>(sender: &SyncSender<T>, message: T) -> Result<(), SendError<T>> {
    let _resting = watchdog::resting();
    let Some(task) = task::current() else { return sender.send(message) };
    let mut unsent = Some(message);
    task.poll("space in a channel", || match sender.try_send(unsent.take()?) {
        Ok(()) => Some(Ok(())),
        Err(TrySendError::Disconnected(message)) => Some(Err(SendError(message))),
        Err(TrySendError::Full(message)) => {
            unsent = Some(message);
            None
        }
    })
}

fn try_recv<T>(receiver: &Receiver<T>) -> Option<Result<T, RecvError>> {
    match receiver.try_recv() {
        Ok(message) => Some(Ok(message)),
        Err(TryRecvError::Disconnected) => Some(Err(RecvError)),
        Err(TryRecvError::Empty) => None,
    }
}
