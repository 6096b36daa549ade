//! Runs commands for a link. It stores its progress with FERRICSTORE.CONSUMER, which a follower
//! forwards to its leader.

use ferric_engine::Lsn;

use crate::base::progress::Next;
use crate::features::replication::source::state::shown;
use crate::node::server::Server;
use crate::node::server::connect::connect_own;
use crate::node::session::Session;

/// Runs one command at a time, without waiting for it.
#[derive(Default)]
pub(super) struct Caller {
    session: Option<Session>,
    /// The command has succeeded, and is committed with the log below this position.
    written: Option<Lsn>,
}

impl Caller {
    /// Must be repeated with the same arguments until it returns the outcome.
    pub(super) fn poll(&mut self, server: &Server, args: [&[u8]; 3]) -> Option<Result<(), String>> {
        let [action, name, value] = args;
        self.poll_command(server, &[b"FERRICSTORE.CONSUMER", action, name, value])
    }

    /// [`Caller::poll`] for any command that replies with a status.
    pub(super) fn poll_command(
        &mut self,
        server: &Server,
        args: &[&[u8]],
    ) -> Option<Result<(), String>> {
        if self.written.is_none() {
            match self.call(server, args)? {
                Ok(written) => self.written = Some(written),
                Err(error) => {
                    self.session = None;
                    return Some(Err(error));
                }
            }
        }
        self.written.take_if(|it| server.engine().is_durable(*it)).map(|_| Ok(()))
    }

    fn call(&mut self, server: &Server, args: &[&[u8]]) -> Option<Result<Lsn, String>> {
        let connect = || connect_own(server, "replication");
        let session = match self.session.take().map_or_else(connect, Ok) {
            Ok(session) => self.session.insert(session),
            Err(reply) => return Some(Err(shown(reply.as_bytes()))),
        };
        session.group = Some(server.groups().routes.load().record.id);
        let mut reply = Vec::new();
        let progress = server.call(session, args, &mut reply, true);
        if progress.next == Next::Cold {
            server.engine().fetch(progress.missing, Box::new(|| ()));
        }
        let outcome = if reply.starts_with(b"+") { Ok(progress.wait) } else { Err(shown(&reply)) };
        (progress.next == Next::Read || session.is_closing()).then_some(outcome)
    }
}
