//! Searches for one order of all calls in which a server with a single thread would have sent each
//! connection exactly what it has received. docs/reference/consistency.md states these rules.

use std::collections::VecDeque;

use ferric_runtime::random::HashSet;

use super::client::{Call, History};
use super::plan::{Form, ITEMS, Kind, LISTS, STRINGS, Step, name};

const NEVER: u64 = u64::MAX;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Item {
    /// The value and its deadline. An expired one stays until it is removed.
    value: Option<(u32, u64)>,
    /// No later call on this item has an earlier time.
    used_ms: u64,
    /// What TIME has shown at the end of its last transaction. Only scripts may have begun before.
    released_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Connection {
    /// How many of its calls have taken effect, and how many of its messages have been sent.
    calls: usize,
    messages: usize,
    now_ms: u64,
    is_subscribed: bool,
    /// For each cached string: the call that has read it.
    cached: [Option<usize>; STRINGS],
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct State {
    items: [Item; ITEMS],
    lists: [VecDeque<u32>; LISTS],
    connections: Vec<Connection>,
    /// In the order of their arrival.
    blocked: Vec<usize>,
    is_paused: bool,
    is_victim_killed: bool,
}

/// What the simulation has set up.
pub(super) struct Rules<'h> {
    pub histories: &'h [History],
    pub has_events: bool,
    /// The keys besides the strings and lists.
    pub other_keys: usize,
}

/// One attempt to extend the order. Its methods return `None` if the histories contradict it.
struct Attempt<'r> {
    rules: &'r Rules<'r>,
    state: State,
    /// The times that the replies of the call allow.
    earliest_ms: u64,
    latest_ms: u64,
}

fn ensure(condition: bool) -> Option<()> {
    condition.then_some(())
}

/// # Errors
/// There is no such order. Holds the state after the longest beginning of one.
pub(super) fn check(rules: &Rules<'_>) -> Result<(), Box<State>> {
    let connections = vec![Connection::default(); rules.histories.len()];
    let items = [Item { value: Some((0, NEVER)), ..Item::default() }; ITEMS];
    let mut furthest = State { items, connections, ..State::default() };
    let mut open = vec![furthest.clone()];
    let mut seen = HashSet::default();
    let progress = |state: &State| state.connections.iter().map(|it| it.calls).sum::<usize>();
    while let Some(state) = open.pop() {
        let attempt = || Attempt { rules, state: state.clone(), earliest_ms: 0, latest_ms: NEVER };
        let current = attempt();
        let mut pending: Vec<_> = current.pending().collect();
        pending.sort_by_key(|(_, call)| std::cmp::Reverse(call.answered.number));
        let Some((_, first)) = pending.last() else { return Ok(()) };
        let due = first.answered;
        // A call that was sent after another's reply follows that one.
        pending.retain(|(_, call)| call.sent.number < due.number);
        let is_due = |at: &usize| state.items[*at].value.is_some_and(|(_, end)| end < due.ms);
        let next = ((0..ITEMS).filter(is_due).map(|at| attempt().remove_expired(at)))
            .chain(pending.iter().map(|&(client, call)| attempt().drop_call(client, call)))
            .chain(pending.iter().map(|&(client, call)| attempt().run(client, call)))
            .chain((0..LISTS).map(|list| attempt().serve(list)));
        open.extend(next.flatten().filter(|next| seen.insert(next.clone())));
        if progress(&state) > progress(&furthest) {
            furthest = state;
        }
    }
    Err(Box::new(furthest))
}

impl<'r> Attempt<'r> {
    fn call_of(&self, client: usize) -> Option<&'r Call> {
        self.rules.histories[client].calls.get(self.state.connections[client].calls)
    }

    fn pending(&self) -> impl Iterator<Item = (usize, &'r Call)> {
        (0..self.rules.histories.len()).filter_map(|client| Some((client, self.call_of(client)?)))
    }

    fn remove_expired(mut self, at: usize) -> Option<State> {
        let item = &mut self.state.items[at];
        item.used_ms = item.used_ms.max(item.value.take()?.1 + 1);
        self.invalidate(at)?;
        self.notify("expired", at)?;
        Some(self.state)
    }

    /// Ends a call without any effect: one that has no reply, or has timed out.
    fn drop_call(mut self, client: usize, call: &Call) -> Option<State> {
        let is_blocked = self.state.blocked.contains(&client);
        ensure(call.replies.as_ref().is_none_or(|replies| is_blocked && replies[0] == "nil"))?;
        self.finish(client)?;
        Some(self.state)
    }

    fn finish(&mut self, client: usize) -> Option<()> {
        self.state.blocked.retain(|other| *other != client);
        let connection = &mut self.state.connections[client];
        connection.calls += 1;
        let next_message = self.rules.histories[client].messages.get(connection.messages);
        ensure(next_message.is_none_or(|(after, _)| *after >= connection.calls))
    }

    /// The blocked client to which a list's first element is due.
    fn heir_of(&self, list: usize) -> Option<usize> {
        let waits = |client: &usize| {
            self.call_of(*client).is_some_and(|it| it.request.steps[0].lists().contains(&list))
        };
        self.state.lists[list].front().and(self.state.blocked.iter().copied().find(waits))
    }

    fn serve(mut self, list: usize) -> Option<State> {
        ensure(!self.state.is_paused)?;
        self.pop_for(self.heir_of(list)?, list)?;
        Some(self.state)
    }

    fn pop_for(&mut self, client: usize, list: usize) -> Option<()> {
        let call = self.call_of(client)?;
        let value = self.state.lists[list].pop_front()?;
        let mut expected = format!("l{list} {value}");
        if matches!(call.request.steps[0], Step::AwaitMove(_)) {
            self.state.lists[1 - list].push_back(value);
            expected = value.to_string();
        }
        ensure(call.replies.as_ref()?[0] == expected)?;
        self.finish(client)
    }

    /// Whether a connection was closed before this call, and has yet to write one of its keys.
    fn overtakes_orphan(&self, client: usize, call: &Call) -> bool {
        let others = self.pending().filter(|(other, _)| *other != client);
        let rest = |other: usize| {
            &self.rules.histories[other].calls[self.state.connections[other].calls..]
        };
        others.flat_map(|(other, _)| rest(other)).any(|orphan| {
            orphan.abandoned.is_some_and(|number| number < call.sent.number)
                && orphan.request.items().iter().any(|at| call.request.items().contains(at))
        })
    }

    fn run(mut self, client: usize, call: &Call) -> Option<State> {
        let steps = &call.request.steps;
        let kind = self.rules.histories[client].kind;
        ensure(!self.state.blocked.contains(&client) && !self.overtakes_orphan(client, call))?;
        ensure(!(kind == Kind::Victim && self.state.is_victim_killed))?;
        ensure(steps.iter().flat_map(|it| it.lists()).all(|list| self.heir_of(list).is_none()))?;
        if let Step::Await(_) | Step::AwaitMove(_) = steps[0] {
            ensure(!self.state.is_paused)?;
            match steps[0].lists().into_iter().find(|list| !self.state.lists[*list].is_empty()) {
                Some(list) => self.pop_for(client, list)?,
                None => self.state.blocked.push(client),
            }
            return Some(self.state);
        }
        self.earliest_ms = call.sent.ms;
        self.latest_ms = call.answered.ms;
        let before = self.state.items;
        for (number, step) in steps.iter().enumerate() {
            self.step(client, *step, call.replies.as_ref().map_or("OK", |it| &it[number]))?;
        }
        for (at, item) in before.iter().enumerate() {
            if item.value != self.state.items[at].value {
                self.invalidate(at)?;
            }
        }
        self.check_time(client, call)?;
        let connection = &mut self.state.connections[client];
        if kind == Kind::Receiver {
            call.request
                .items()
                .iter()
                .for_each(|at| connection.cached[*at] = Some(connection.calls));
        }
        self.finish(client)?;
        Some(self.state)
    }

    fn check_time(&mut self, client: usize, call: &Call) -> Option<()> {
        let steps = &call.request.steps;
        let now_ms = &mut self.state.connections[client].now_ms;
        *now_ms = self.earliest_ms.max(*now_ms);
        ensure(*now_ms <= self.latest_ms)?;
        let ended_ms = (steps.last() == Some(&Step::Time)).then(|| {
            let (seconds, micros) = call.replies.as_ref()?.last()?.split_once(' ')?;
            Some(seconds.parse::<u64>().ok()? * 1000 + micros.parse::<u64>().ok()? / 1000)
        });
        let is_script = matches!(call.request.form, Form::Script { .. });
        for step in steps {
            // These need not wait for a key's holder, and then come before it.
            let may_pass = *step == Step::Keys
                || call.request.form == Form::Plain && matches!(step, Step::Get(_));
            for at in step.items() {
                let item = &mut self.state.items[at];
                ensure(item.used_ms <= self.latest_ms)?;
                ensure(is_script || item.released_ms <= self.latest_ms)?;
                if !may_pass {
                    item.used_ms = item.used_ms.max(self.earliest_ms);
                }
            }
        }
        for at in steps.iter().filter(|step| **step != Step::Keys).flat_map(|step| step.items()) {
            let item = &mut self.state.items[at];
            item.released_ms = item.released_ms.max(ended_ms.flatten().unwrap_or(0));
        }
        Some(())
    }

    fn step(&mut self, client: usize, step: Step, reply: &str) -> Option<()> {
        let replied = |expected: usize| ensure(reply == expected.to_string());
        match step {
            Step::Get(at) => self.get(at, reply)?,
            Step::GetTwo(a, b) => {
                let (first, second) = reply.split_once(' ')?;
                self.get(a, first).and_then(|()| self.get(b, second))?;
            }
            Step::Ttl(at) => match self.see(at, reply != "-2")? {
                None => {}
                Some((_, NEVER)) => ensure(reply == "-1")?,
                Some((_, end_ms)) => self.fix_time(end_ms - reply.parse::<u64>().ok()?),
            },
            Step::Set(at, value) => self.set(at, value, NEVER)?,
            Step::SetTwo(a, b, value) => {
                self.set(a, value, NEVER).and_then(|()| self.set(b, value, NEVER))?;
            }
            Step::Lease(at, value, ttl_ms) => {
                let end_ms: u64 = reply.parse().ok()?;
                self.fix_time(end_ms - ttl_ms);
                self.set(at, value, end_ms)?;
            }
            Step::Persist(at) => match self.state.items[at].value {
                Some((value, end_ms)) if reply == "1" && end_ms != NEVER => {
                    self.see(at, true)?;
                    self.write(at, Some((value, NEVER)))?;
                }
                value => {
                    ensure(reply != "1")?;
                    self.see(at, matches!(value, Some((_, NEVER))))?;
                }
            },
            Step::Delete(at) => {
                self.see(at, reply == "1")?.map_or(Some(()), |_| self.write(at, None))?;
            }
            Step::Rename(from, to) => {
                if let Some(value) = self.see(from, reply == "OK")? {
                    self.write(from, None).and_then(|()| self.write(to, Some(value)))?;
                }
            }
            Step::Keys => {
                (0..STRINGS)
                    .try_for_each(|at| self.see(at, reply.contains(&name(at))).map(drop))?;
            }
            Step::Count => {
                let strings = self.state.items[..STRINGS].iter().filter(|it| it.value.is_some());
                let lists = self.state.lists.iter().filter(|list| !list.is_empty());
                replied(self.rules.other_keys + strings.count() + lists.count())?;
            }
            Step::Push(list, value) => {
                ensure(!self.state.is_paused)?;
                self.state.lists[list].push_back(value);
                replied(self.state.lists[list].len())?;
            }
            Step::Pop(list) => match self.state.lists[list].pop_front() {
                Some(value) => ensure(!self.state.is_paused && reply == value.to_string())?,
                None => ensure(reply == "nil")?,
            },
            Step::Len(list) => replied(self.state.lists[list].len())?,
            Step::Publish(channel, value) => {
                ensure(!self.state.is_paused)?;
                replied(self.publish(&format!("c{channel} {value}"))?)?;
            }
            Step::Subscribe(is_on) => self.state.connections[client].is_subscribed = is_on,
            Step::Pause(is_on) => self.state.is_paused = is_on,
            Step::Kill => self.state.is_victim_killed = true,
            Step::ReadDisk => ensure(reply == "0")?,
            Step::Time | Step::Await(_) | Step::AwaitMove(_) => {}
        }
        Some(())
    }

    fn fix_time(&mut self, now_ms: u64) {
        self.earliest_ms = self.earliest_ms.max(now_ms);
        self.latest_ms = self.latest_ms.min(now_ms);
    }

    /// Narrows the call's time to when the item is live, or is not. Returns its live value.
    fn see(&mut self, at: usize, is_live: bool) -> Option<Option<(u32, u64)>> {
        let item = &mut self.state.items[at];
        match item.value {
            None => ensure(!is_live)?,
            Some((_, end_ms)) if is_live => self.latest_ms = self.latest_ms.min(end_ms),
            Some((_, end_ms)) => {
                item.used_ms = item.used_ms.max(end_ms.checked_add(1)?);
                self.earliest_ms = self.earliest_ms.max(end_ms + 1);
            }
        }
        Some(item.value.filter(|_| is_live))
    }

    fn get(&mut self, at: usize, reply: &str) -> Option<()> {
        ensure(self.see(at, reply != "nil")?.is_none_or(|(value, _)| reply == value.to_string()))
    }

    fn set(&mut self, at: usize, value: u32, end_ms: u64) -> Option<()> {
        self.write(at, Some((value, end_ms)))?;
        self.notify("set", at)
    }

    /// An expired value has to be removed first.
    fn write(&mut self, at: usize, value: Option<(u32, u64)>) -> Option<()> {
        ensure(!self.state.is_paused)?;
        self.see(at, self.state.items[at].value.is_some())?;
        self.state.items[at].value = value;
        Some(())
    }

    /// Each client that has cached the item must be told before its next reply. Further
    /// invalidations are harmless.
    fn invalidate(&mut self, at: usize) -> Option<()> {
        for (connection, history) in self.state.connections.iter_mut().zip(self.rules.histories) {
            let Some(read) = connection.cached.get_mut(at).and_then(Option::take) else { continue };
            let calls = history.calls.iter().skip(connection.calls);
            let Some(skipped) = { calls }.position(|it| !it.request.items().is_empty()) else {
                continue;
            };
            let places = read + 1..=connection.calls + skipped;
            let is_it = |(after, key): &(usize, String)| places.contains(after) && *key == name(at);
            ensure(history.invalidations.iter().any(is_it))?;
        }
        Some(())
    }

    fn notify(&mut self, event: &str, at: usize) -> Option<()> {
        if self.rules.has_events && at < STRINGS {
            self.publish(&format!("__keyevent@0__:{event} k{at}"))?;
        }
        Some(())
    }

    /// Returns the number of receivers, for each of which this must be the next message.
    fn publish(&mut self, message: &str) -> Option<usize> {
        let mut receivers = 0;
        for (connection, history) in self.state.connections.iter_mut().zip(self.rules.histories) {
            if connection.is_subscribed {
                let (after, received) = history.messages.get(connection.messages)?;
                ensure(*after == connection.calls && received == message)?;
                connection.messages += 1;
                receivers += 1;
            }
        }
        Some(receivers)
    }
}
