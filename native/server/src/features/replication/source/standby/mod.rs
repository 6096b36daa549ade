//! A standby: a live migration whose source is a FerricStore server.
//!
//! Its stream has [further messages](crate::features::replication::standby). A unit of a batch reaches from one mark
//! to the next, and the mark's cursor is stored with it. The data is therefore always a state that
//! the source had, and any node of the source can continue from there.

pub(super) mod admission;
mod clock;
pub(super) mod records;
mod users;

use super::End;
use super::apply::{Applier, Batch, Store};
use super::records::{MAX_CLOCK_DIFFERENCE_MS, Marked};
use super::state::shown;
use crate::features::feed::consumers;
use crate::features::replication::replicas::registry::CONSUMER_PREFIX;
use crate::features::replication::standby::settings;
use crate::features::replication::standby::settings::Settings;
use crate::features::replication::standby::{Greeting, Mark, Message, absence};
use crate::features::search::Search;
use crate::node::catalog::explain;
use clock::SourceClock;
use users::CopiedUsers;

/// The state of one connection to the source.
pub(super) struct Standby {
    clock: SourceClock,
    users: CopiedUsers,
    settings: Option<Settings>,
    last: Marked,
}

impl Standby {
    /// `last` is the mark that the store has.
    pub(super) fn new(greeting: &Greeting, last: Marked) -> Standby {
        let clock = SourceClock::new(greeting.sent_ms);
        Standby { clock, users: CopiedUsers::default(), settings: None, last }
    }

    /// Takes a message of the stream, and returns whether it is a mark.
    pub(super) fn receive(
        &mut self,
        applier: &mut Applier<'_>,
        batch: &mut Batch,
        message: &[u8],
    ) -> Result<bool, End> {
        match decode(message)? {
            Message::Mark(mark) => {
                self.pass(applier.store(), mark)?;
                batch.mark(self.last.clone());
                return Ok(true);
            }
            Message::Stop(why) => {
                let cause = format!("the source cannot continue: {}", shown(why));
                return Err(admission::needs_copy(&cause));
            }
            Message::Users { needs_login, users, inherited } => {
                self.users.receive(needs_login, users, inherited);
            }
            Message::Settings(settings) => self.settings = Some(settings),
            Message::Pages { key, family, is_first, pages } => {
                applier.import_pages(batch, family, is_first.then_some(key), &pages)?;
            }
            Message::Record { .. } | Message::Delta { .. } | Message::Value { .. } => {
                records::add(batch, message)?
            }
        }
        Ok(false)
    }

    fn pass(&mut self, store: &Store, mark: Mark<'_>) -> Result<(), End> {
        let server = store.get()?;
        let sent_at_ms = self.clock.local_time_of(mark.sent_ms);
        let mut warnings =
            Vec::from_iter(self.settings.as_ref().and_then(|it| settings::compare(&server, it)));
        warnings.extend_from_slice(self.users.update(&server));
        let limit = server.config().eviction().limit();
        if limit != 0 && server.engine().enter(0).exceeds(limit) {
            warnings.push("the data exceeds maxmemory".into());
        }
        if Search::of(&server).lacks_memory() {
            warnings.push("the search indexes do not fit in memory".into());
        }
        warnings.extend((!mark.warning.is_empty()).then(|| shown(mark.warning)));
        if sent_at_ms.abs_diff(mark.wall_ms) > MAX_CLOCK_DIFFERENCE_MS {
            warnings.push("the clock differs from the source's by more than a minute".into());
        }
        let warning = warnings.join("; ");
        if !warning.is_empty() && warning != self.last.warning {
            log::warn!("standby: {warning}");
        }
        self.last = Marked {
            cursor: String::from_utf8_lossy(mark.cursor).into(),
            current_at_ms: sent_at_ms.checked_sub(mark.age_ms).unwrap_or(self.last.current_at_ms),
            clock_ahead_ms: sent_at_ms.saturating_sub(mark.wall_ms),
            warning,
            receipt: shown(mark.receipt),
            ticket: shown(mark.ticket),
        };
        Ok(())
    }
}

/// Removes the consumers of the standbys that this store had while it was a source, and whose
/// names begin with `name`.
pub(super) fn forget_own_standbys(store: &Store, name: &str) -> Result<(), End> {
    let prefix = format!("{CONSUMER_PREFIX}{name}");
    let outcome = store.get()?.with_access(|access| {
        let key = access.reserved_key(consumers::KEY);
        let mut locked = access.acquire(&key)?;
        let mut list = consumers::load(&mut locked, &key, true)?;
        match list.extract_if(.., |it| it.name.starts_with(prefix.as_bytes())).count() {
            0 => Ok(()),
            _ => consumers::store(&mut locked, &key, &list),
        }
    });
    if let Err(fault) = outcome {
        log::warn!("standby: cannot remove the consumers of earlier standbys: {}", explain(fault));
    }
    absence::refresh(&*store.get()?);
    Ok(())
}

pub(super) fn decode(message: &[u8]) -> Result<Message<'_>, End> {
    const UNKNOWN: &str = "the source has sent a message that this release does not know; upgrade \
        the standby, and run FERRICSTORE.FOLLOW RESUME";
    Message::decode(message).ok_or_else(|| End::stopped(UNKNOWN))
}
