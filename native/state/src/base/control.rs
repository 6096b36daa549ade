//! Requests from a command to the process that owns its connection.

/// For a command that waits for other clients' commands, which is rare and mostly brief.
pub const POLL_AGAIN: Control = Control::Sleep(1);

/// An action that the process owning the connection has to take after a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Control {
    /// Send the replies and close the connection.
    Close,
    /// Wait before the next command of this connection, in milliseconds.
    Sleep(u64),
    /// Block until `Session::on_unblocked` signals, or until this many milliseconds have passed, in
    /// which case call `Session::end_wait`. Then call the executor again.
    Block(Option<u64>),
    /// Stop the server.
    Shutdown {
        /// Whether to make everything durable first.
        save: bool,
    },
}
