//! Runs the [`Mover`] and the [`Receiver`] that ship on each node, and delivers their messages.
//!
//! Their calls wait for commits. The simulation goes on inside such a call, so a call that begins
//! meanwhile delays the return of the earlier one, as a slow thread would.

use std::rc::Rc;

use ferric_sharding::{Action, Map, Mover, Receiver, Reply, Request};

use super::broken::Broken;
use super::messages::Message;
use super::transfer::Host;
use super::{Due, Run};
use crate::checks::Outcome;
use crate::world::index_of;

/// The calls that may be waiting at once, and how much later a further one is tried again.
const MAX_WAITING_CALLS: usize = 4;
pub const BUSY_MS: u64 = 10;

/// A request or a reply, with its sender's map.
#[derive(Debug)]
pub struct Letter<T> {
    number: u64,
    map: Rc<Map>,
    content: T,
}

/// They live as long as the node's process. Each is absent during its call.
pub struct Drivers {
    mover: Option<Mover>,
    receiver: Option<Receiver>,
    /// The number of the request or the wait that the mover is in, unless it is idle.
    awaited: Option<u64>,
}

impl Default for Drivers {
    fn default() -> Drivers {
        let receiver = Some(Receiver::default());
        Drivers { mover: Some(Mover::default()), receiver, awaited: None }
    }
}

impl Run {
    /// Starts the mover of a serving leader, if it has work.
    pub fn wake_mover(&mut self, at: usize) {
        let Drivers { mover, awaited, .. } = &self.servers[at].drivers;
        if mover.is_some() && awaited.is_none() && self.has_move(at) {
            self.plan_step(at, 0);
        }
    }

    fn has_move(&self, at: usize) -> bool {
        self.servers[at].leader.as_ref().is_some_and(|leader| {
            leader.paused != 0
                || leader.committed.outgoing.is_some()
                || leader.committed.incoming.is_some() && !self.breaks(Broken::TargetNeverAsks)
        })
    }

    /// Returns the number with which a reply brings that step forward.
    fn plan_step(&mut self, at: usize, delay: u64) -> u64 {
        let number = self.scheduled;
        self.servers[at].drivers.awaited = Some(number);
        self.plan(delay, Due::Step { at, number, reply: None });
        number
    }

    pub fn step_mover(&mut self, at: usize, number: u64, reply: Option<Reply>) -> Outcome {
        let is_up = self.world.nodes[at].process.is_some();
        if !is_up || self.servers[at].drivers.awaited != Some(number) {
            return Ok(());
        } else if !self.is_running(at) || self.waiting_calls >= MAX_WAITING_CALLS {
            self.plan(BUSY_MS, Due::Step { at, number, reply });
            return Ok(());
        }
        let drivers = &mut self.servers[at].drivers;
        drivers.awaited = None;
        let mut mover = drivers.mover.take().expect("it is between two steps");
        let reply = reply.ok_or_else(|| "no reply".to_owned());
        let now_ms = self.world.nodes[at].now_ms(self.world.now);
        let action = Host::call(self, at, |host| mover.step(host, reply, now_ms))?;
        let Some(action) = action else { return Ok(()) };
        log::debug!("n{at}: {:?}, {action:?}", mover.progress());
        self.servers[at].drivers.mover = Some(mover);
        match action {
            Action::Send(request, timeout_ms) => self.ask(at, request, timeout_ms),
            Action::Wait(delay) if self.has_move(at) => _ = self.plan_step(at, delay),
            Action::Wait(_) => {}
        }
        Ok(())
    }

    /// Sends a request to a node that takes itself for the leader of its group.
    fn ask(&mut self, at: usize, content: Request, timeout_ms: u64) {
        let server = &self.servers[at];
        let map = Rc::clone(&server.maps.map);
        let new_group = server.leader.as_ref().and_then(|leader| leader.committed.new_group());
        let mut nodes: Vec<usize> = match map.group(content.to) {
            Some(group) => group.members.iter().map(|member| index_of(&member.name)).collect(),
            None => {
                new_group.iter().flat_map(|it| &it.nodes).map(|it| index_of(&it.name)).collect()
            }
        };
        nodes.retain(|node| self.servers[*node].leader.is_some());
        let Some(to) = self.world.rng.choice(nodes) else {
            self.plan_step(at, BUSY_MS);
            return;
        };
        let is_impatient = self.world.injects_faults;
        let max_ms = if is_impatient { self.scenario.answer_timeout_ms } else { 3000 };
        let number = self.plan_step(at, timeout_ms.min(max_ms));
        self.send(at, to, Message::Question(Letter { number, map, content }));
    }

    pub fn can_answer(&self, at: usize) -> bool {
        self.servers[at].drivers.receiver.is_some() && self.waiting_calls < MAX_WAITING_CALLS
    }

    pub fn answer(&mut self, at: usize, to: usize, letter: Letter<Request>) -> Outcome {
        let Letter { number, map, content } = letter;
        self.receive_map(at, &map);
        let mut receiver = self.servers[at].drivers.receiver.take().expect("it can answer");
        if let Some(content) = Host::call(self, at, |host| receiver.answer(host, content))? {
            log::debug!("n{at} answers {content:?}");
            self.servers[at].drivers.receiver = Some(receiver);
            let map = Rc::clone(&self.servers[at].maps.map);
            self.send(at, to, Message::Answer(Letter { number, map, content }));
        }
        Ok(())
    }

    pub fn receive_answer(&mut self, at: usize, letter: Letter<Reply>) {
        self.receive_map(at, &letter.map);
        self.plan(0, Due::Step { at, number: letter.number, reply: Some(letter.content) });
    }

    /// A leader reviews its map when that has news: it may have lacked the target of its handover.
    fn receive_map(&mut self, at: usize, map: &Rc<Map>) {
        let before = Rc::clone(&self.servers[at].maps.map);
        self.servers[at].maps.merge(map);
        if self.serves(at) && !Rc::ptr_eq(&before, &self.servers[at].maps.map) {
            let committed = Rc::clone(&self.leader(at).committed);
            self.describe(at, &committed);
        }
    }
}
