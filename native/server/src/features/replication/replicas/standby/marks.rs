//! Sends a standby its marks, the users and the settings.

use ferric_engine::Lsn;
use ferric_engine::feed::Position;

use super::pin::Pin;
use super::send;
use crate::base::clock::{steady_ms, wall_clock_us};
use crate::features::feed::cursor::Signer;
use crate::features::replication::replicas::link::{End, Milestone};
use crate::features::replication::replicas::pipe::fresh_at_ms;
use crate::features::replication::replicas::translate::Translator;
use crate::features::replication::standby::settings;
use crate::features::replication::standby::settings::Settings;
use crate::features::replication::standby::{Mark, Message, copied_users, is_protected};
use crate::node::catalog::explain;
use crate::node::server::Server;
use crate::state::acl::DEFAULT;

/// How often a follower asks its leader whether it is up to date.
const BARRIER_INTERVAL_MS: u64 = 100;

/// All times are by [`steady_ms`].
pub(crate) struct Marker {
    pin: Pin,
    /// When this node was last known to be up to date, or else the start of the stream.
    confirmed_ms: u64,
    barrier_ms: u64,
    /// The log below this address has all that was committed at this time.
    goal: Option<(Lsn, u64)>,
    /// The time of the last goal that was reached.
    current_ms: Option<u64>,
    /// The offset after the last mark, and its time.
    marked: u64,
    marked_ms: u64,
    users_version: Option<u64>,
    /// What has been sent last.
    settings: Settings,
    ticket: String,
}

impl Marker {
    pub(crate) fn new(name: &str) -> Marker {
        Marker {
            pin: Pin::new(name),
            confirmed_ms: steady_ms(),
            barrier_ms: 0,
            goal: None,
            current_ms: None,
            marked: 0,
            marked_ms: 0,
            users_version: None,
            settings: Settings::new(),
            ticket: String::new(),
        }
    }

    /// Called between rounds, whenever the output gives exactly the state at `position`.
    pub(crate) fn step(
        &mut self,
        translator: &mut Translator,
        position: &Position,
        progress: Milestone,
    ) -> Result<(), End> {
        let Translator { out, history, ticket, .. } = translator;
        let server = out.pipe.server()?;
        if server.groups().routes.load().record.is_sharded() {
            return Err(End::Closed("a sharded cluster cannot have a standby".into()));
        }
        self.measure(&server, progress.address)?;
        self.pin.step(&server, out.pipe.link.acked().unwrap_or(0));
        let users = self.changed_users(&server)?;
        let sent_ms = steady_ms();
        let heartbeat_ms = server.config().options().tuning.standby_heartbeat_ms;
        let is_due = progress.offset > self.marked || sent_ms >= self.marked_ms + heartbeat_ms;
        if !is_due && users.is_none() && self.ticket == *ticket {
            return Ok(());
        }
        let cursor = Signer::of(server.engine()).sign(position, false);
        let receipt = history.receipt(position.unread());
        self.ticket.clone_from(ticket);
        let mark = Mark {
            cursor: &cursor,
            age_ms: self.current_ms.map_or(u64::MAX, |it| sent_ms - it),
            sent_ms,
            wall_ms: wall_clock_us() / 1000,
            warning: self.pin.warning.as_bytes(),
            receipt: receipt.as_bytes(),
            ticket: ticket.as_bytes(),
        };
        users.iter().for_each(|users| send(out, users));
        let settings = settings::capture(&server);
        if out.pipe.link.plan.is_extended && settings != self.settings {
            send(out, &Message::Settings(settings.clone()));
            self.settings = settings;
        }
        send(out, &Message::Mark(mark));
        self.marked = out.offset();
        self.marked_ms = sent_ms;
        self.pin.offer(&server, self.marked, position.address(), cursor);
        Ok(())
    }

    /// Notes how current the log below `address` is.
    fn measure(&mut self, server: &Server, address: Lsn) -> Result<(), End> {
        let asks_leader = steady_ms() >= self.barrier_ms + BARRIER_INTERVAL_MS;
        if asks_leader {
            self.barrier_ms = steady_ms();
        }
        let fresh_ms = fresh_at_ms(server, self.confirmed_ms, asks_leader)?;
        self.confirmed_ms = self.confirmed_ms.max(fresh_ms);
        if self.goal.is_none() && fresh_ms != 0 {
            self.goal = Some((server.engine().durable(), fresh_ms));
        }
        let reached = self.goal.take_if(|(end, _)| *end <= address);
        self.current_ms = self.current_ms.max(reached.map(|(_, at_ms)| at_ms));
        Ok(())
    }

    /// They are read from memory, because a single server does not log its users.
    fn changed_users(&mut self, server: &Server) -> Result<Option<Message<'static>>, End> {
        let version = server.acl().version();
        if self.users_version.replace(version) == Some(version) {
            return Ok(None);
        }
        let accounts = server.acl().users().into_iter().filter(|it| it.name() != DEFAULT);
        let users = accounts.map(|it| (it.name().to_vec(), it.user().rules())).collect();
        let inherited = copied_users(server).map_err(|fault| End::Closed(explain(fault)))?;
        Ok(Some(Message::Users { needs_login: is_protected(server), users, inherited }))
    }
}
