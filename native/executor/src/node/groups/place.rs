//! Finds the slot or the groups that a command is for.

use ferric_commands::Args;
use ferric_commands::slot::slot_of;
use ferric_commands::table::{CommandEntry, Flag, Runs, Spread, Trait, keys_of, wrapped};
use ferric_sharding::GroupId;
use ferric_values::pattern::is_option;

use crate::node::discovery::Service;
use crate::node::forward::is_for_leader;
use crate::node::session::Session;
use crate::state::groups::violations::{Violation, shown};

/// Where a command runs in a cluster of several groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// On the owner of this slot.
    Slot(u16),
    /// On the owners of its keys, which have several slots.
    Keys,
    /// On the node's own group, without using its keys.
    Any,
    /// On the whole of the chosen group, or else of the node's own.
    Group(Option<GroupId>),
    /// On all groups.
    All,
    /// On the group that its cursor names.
    Scan,
}

/// What a leader does about the keys that the running script uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlotRule {
    /// The slot of the declared keys.
    pub slot: Option<u16>,
    /// Other keys are refused, and not only counted.
    pub(crate) is_strict: bool,
}

/// The one slot of some keys, with the first of them.
#[derive(Default)]
struct OneSlot<'a>(Option<(u16, &'a [u8])>);

impl<'a> OneSlot<'a> {
    fn add(&mut self, key: &'a [u8]) -> Result<(), Violation> {
        let slot = slot_of(key);
        match *self.0.get_or_insert((slot, key)) {
            (same, _) if same == slot => Ok(()),
            (_, first) => Err(Violation::CrossSlot(shown(first), shown(key))),
        }
    }

    fn add_keys(&mut self, entry: &CommandEntry, args: &[&'a [u8]]) -> Result<(), Violation> {
        for key in keys_of(entry, args).unwrap_or_default() {
            self.add(args[key.position])?;
        }
        let (entry, args) = wrapped(entry, args).unwrap_or((entry, args));
        match self.0 {
            Some((slot, _)) if entry.is(Trait::HasKeyPatterns) => check_sort(slot, args),
            _ => Ok(()),
        }
    }

    fn slot(&self) -> Option<u16> {
        self.0.map(|(slot, _)| slot)
    }
}

/// A pattern is safe if its hash tag ends before its star.
fn check_sort(slot: u16, args: Args<'_>) -> Result<(), Violation> {
    let mut rest = args.get(2..).unwrap_or_default();
    while let [option, value, ..] = *rest {
        let has_pattern = is_option(option, "by") || is_option(option, "get");
        if has_pattern && let Some(star) = value.iter().position(|byte| *byte == b'*') {
            let prefix = &value[..star];
            let tag = prefix.splitn(2, |byte| *byte == b'{').nth(1).unwrap_or_default();
            let has_tag = tag.iter().position(|byte| *byte == b'}').is_some_and(|len| len > 0);
            if !has_tag || slot_of(prefix) != slot {
                return Err(Violation::Pattern(shown(value)));
            }
        }
        rest = &rest[if has_pattern || is_option(option, "store") { 2 } else { 1 }..];
    }
    Ok(())
}

/// What decides the slot of a transaction that begins with `ONCE id seconds FOR request [KEY key]`.
/// Its attempts may have different commands, and would otherwise miss each other's record.
fn once_key<'a>(entry: &CommandEntry, args: &[&'a [u8]]) -> Option<&'a [u8]> {
    match *args {
        [_, _, _, option, _, _, key, ..] | [_, key, _, option, _] => {
            (entry.is(Trait::Wraps) && is_option(option, "for")).then_some(key)
        }
        _ => None,
    }
}

impl Session {
    /// Whether commands without keys act on one group: the client has chosen one, or asks each
    /// group itself.
    pub fn is_per_group(&self) -> bool {
        self.forward.is_per_group || self.group.is_some() || self.service == Service::Cluster
    }

    /// Remembers the first key of a WATCH, because its transaction has to go to that key's group.
    #[inline]
    pub(crate) fn note_watch(&mut self, entry: &CommandEntry, args: Args<'_>) {
        if entry.is(Trait::Immediate) && !entry.is(Trait::RunsTransaction) {
            self.forward.watched_key.get_or_insert_with(|| args[1].into());
        }
    }

    /// The place of an admitted command.
    ///
    /// # Errors
    /// It cannot run in a cluster of several groups.
    #[inline]
    pub(crate) fn place_of(
        &self,
        entry: &CommandEntry,
        args: Args<'_>,
    ) -> Result<Place, Violation> {
        if entry.has_one_key(args.len()) && !entry.is(Trait::Immediate) {
            return Ok(Place::Slot(slot_of(args[1])));
        }
        self.place_of_other(entry, args)
    }

    fn place_of_other(&self, entry: &CommandEntry, args: Args<'_>) -> Result<Place, Violation> {
        let group = Place::Group(self.group);
        // The entry node has divided a command for all groups.
        let is_part = self.forward.is_remote;
        Ok(match entry.spread {
            Spread::Keys if entry.is(Trait::RunsTransaction) => self.place_of_transaction()?,
            Spread::Keys => {
                let mut one = OneSlot::default();
                if entry.is(Trait::Immediate) {
                    self.forward.watched_key.as_deref().map(|key| one.add(key));
                } else if let Some((inner, args)) = wrapped(entry, args) {
                    self.check_nested(inner, args)?;
                }
                one.add_keys(entry, args)?;
                // Every retry of ONCE has to reach the same group.
                let of_once = entry.is(Trait::Wraps).then_some(0);
                one.slot().or(of_once).map_or(Place::Any, Place::Slot)
            }
            Spread::Scattered(_) => match keys_of(entry, args) {
                // Any group reports the wrong number of arguments.
                Ok(_) if !(args.len() - 1).is_multiple_of(entry.args_per_key()) => Place::Any,
                Ok(keys) => {
                    let mut slots = keys.iter().map(|key| slot_of(args[key.position]));
                    let first = slots.next().unwrap_or(0);
                    if slots.all(|slot| slot == first) { Place::Slot(first) } else { Place::Keys }
                }
                Err(_) => Place::Any,
            },
            Spread::Channel => Place::Slot(slot_of(args[1])),
            Spread::OnceId => Place::Slot(slot_of(args.get(5).unwrap_or(&args[2]))),
            Spread::First => Place::Slot(0),
            Spread::Any => Place::Any,
            Spread::Never => return Err(Violation::Unsupported),
            Spread::Shared(_) if !is_part => Place::All,
            _ if self.is_per_group() => group,
            Spread::Chosen => return Err(Violation::NoGroup),
            _ if is_part => group,
            Spread::Scan => Place::Scan,
            Spread::All(_) | Spread::Shared(_) => Place::All,
        })
    }

    fn place_of_transaction(&self) -> Result<Place, Violation> {
        let queue: Vec<_> = self.multi().into_iter().flat_map(|multi| multi.queue()).collect();
        let (mut one, mut place) = (OneSlot::default(), Place::Any);
        self.forward.watched_key.as_deref().map(|key| one.add(key));
        for (entry, args) in queue.iter().filter(|(entry, args)| is_for_leader(entry, args)) {
            let (inner, inner_args) = wrapped(entry, args).unwrap_or((entry, args));
            self.check_nested(inner, inner_args)?;
            one.add_keys(entry, args)?;
            if matches!(inner.spread, Spread::All(_) | Spread::Scan | Spread::Chosen) {
                place = Place::Group(self.group);
            } else if entry.is(Trait::Wraps) {
                place = Place::Slot(0);
            }
        }
        for key in queue.iter().filter_map(|(entry, args)| once_key(entry, args)) {
            one.add(key).map_err(|_| Violation::OnceId(shown(key)))?;
        }
        Ok(one.slot().map_or(place, Place::Slot))
    }

    /// Refuses a command within another one if it would act on one group in place of all.
    fn check_nested(&self, entry: &'static CommandEntry, args: Args<'_>) -> Result<(), Violation> {
        let is_allowed = match entry.spread {
            Spread::Keys | Spread::Scattered(_) | Spread::Channel | Spread::Any => true,
            // They do not wait there, and report what is known at once.
            Spread::All(_) if entry.is(Trait::WaitsForReplicas) => true,
            Spread::All(_) | Spread::Scan | Spread::Chosen => self.is_per_group(),
            Spread::Shared(_) => entry.command.runs != Runs::Leader && !is_for_leader(entry, args),
            Spread::First | Spread::OnceId | Spread::Never => false,
        };
        if is_allowed { Ok(()) } else { Err(Violation::Nested(&entry.full_name)) }
    }

    /// Checks a command that a script calls against the slot of the script's declared keys.
    ///
    /// # Errors
    /// The script could not call it in a cluster of several groups.
    pub(crate) fn check_script_call(
        &self,
        slot: Option<u16>,
        entry: &'static CommandEntry,
        args: Args<'_>,
    ) -> Result<(), Violation> {
        let mut one = OneSlot::default();
        if entry.has_one_key(args.len()) && !entry.has(Flag::Pubsub) {
            one.add(args[1])?;
        } else {
            self.check_nested(entry, args)?;
            one.add_keys(entry, args)?;
        }
        match one.0 {
            Some((used, key)) if Some(used) != slot => Err(Violation::Undeclared(shown(key))),
            _ => Ok(()),
        }
    }
}
