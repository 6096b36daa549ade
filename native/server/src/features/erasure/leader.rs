//! The changes of an erasure's record that any node may ask its leader for.

use std::time::Duration;

use ferric_engine::Access;
use ferric_fields::{Reader, Writer};

use super::Requests;
use super::record::{Erasure, Report};
use crate::execution::own_call::{ask_leader, waiting_for};
use crate::node::catalog::explain;
use crate::node::context::Fault;
use crate::node::server::Server;

/// How long a follower waits for its leader's reply.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) enum Request {
    /// Replaces the record by that of a new erasure.
    Begin,
    /// A node's report for the erasure with this number.
    Report(u64, Report),
}

impl Request {
    fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        match self {
            Request::Begin => _ = out.number(0_u8),
            Request::Report(number, report) => Report::write(out.number(*number), report),
        }
        out.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Request> {
        let mut input = Reader(bytes);
        Some(match input.number()? {
            0 => Request::Begin,
            number => Request::Report(number, Report::read(&mut input)?),
        })
    }

    /// Changes the leader's record, and returns its number.
    pub(crate) fn apply(&self, server: &Server, access: &mut Access<'_>) -> Result<u64, Fault> {
        let routes = server.groups().routes.load();
        let mut latest = 0;
        Erasure::update(server.engine(), access, &mut |erasure| {
            match self {
                Request::Begin => {
                    *erasure = Erasure {
                        number: erasure.number + 1,
                        started_ms: server.engine().clock_ms(),
                        epoch: routes.record.epoch,
                        ..Erasure::default()
                    };
                }
                Request::Report(number, report) if *number == erasure.number => {
                    erasure.add_report(report.clone());
                }
                Request::Report(..) => {}
            }
            latest = erasure.number;
        })?;
        Requests::of(server).wake();
        Ok(latest)
    }
}

/// Has the leader of this node's group apply a request. Blocks until that is committed.
pub(super) fn send(server: &Server, request: &Request) -> Result<u64, String> {
    if server.engine().follows() {
        return forward(server, request);
    }
    let number = server.with_access(|access| request.apply(server, access)).map_err(explain)?;
    server.wait_for_commit(server.engine().written()).map(|()| number)
}

fn forward(server: &Server, request: &Request) -> Result<u64, String> {
    let args: [&[u8]; 3] = [b"FERRICSTORE.ERASE", b"NODE", &request.encode()];
    let reply = ask_leader(server, "erasure", &args, &mut waiting_for(server, TIMEOUT))?;
    let reply = String::from_utf8_lossy(reply.trim_ascii_end());
    let number = reply.strip_prefix(':').and_then(|number| number.parse().ok());
    number.ok_or_else(|| format!("the leader has replied {}", reply.escape_debug()))
}
