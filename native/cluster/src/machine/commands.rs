//! Checks an operator's commands against the state of the cluster, and starts them.

use ferric_consensus::member::Member;
use ferric_consensus::{Change, Members};

use super::peers::KnownPeer;
use super::{ELECTION_TICKS, Environment, Machine};
use crate::bootstrap;
use crate::configuration::{Entry, MAX_NAME, MAX_NODES, Membership, Roster, VERSION};
use crate::event::{Command, Refusal};

type Outcome<T = ()> = Result<T, Refusal>;

/// A membership change, before it is checked.
#[derive(Default)]
struct Plan {
    added: Vec<Entry>,
    voters: Vec<u64>,
    learners: Vec<u64>,
    removed: Vec<u64>,
}

fn invalid<T>(reason: impl Into<String>) -> Outcome<T> {
    Err(Refusal::Invalid(reason.into()))
}

fn not_yet<T>(reason: impl Into<String>) -> Outcome<T> {
    Err(Refusal::NotYet(reason.into()))
}

impl<E: Environment> Machine<E> {
    pub(super) fn run(&mut self, command: Command) -> Outcome {
        let plan = match &command {
            Command::Recover => return self.recover(),
            Command::Bootstrap => {
                self.allow_bootstrap();
                return Ok(());
            }
            Command::Found(nodes) => return self.found(nodes).or_else(invalid),
            Command::AcceptCopy => return self.accept_copy(),
            _ if self.leading().is_none() => return not_yet("this node is not the leader"),
            Command::Transfer(name) => return self.transfer(name.as_deref()),
            _ if self.is_changing() => return not_yet("another membership change is in progress"),
            Command::Finalize | Command::CheckFinalize if self.version() >= VERSION => {
                return Ok(());
            }
            Command::CheckFinalize => return self.plan_finalizing().map(drop),
            Command::Finalize => self.plan_finalizing()?,
            _ if !self.published.is_finalized() => {
                return invalid(
                    "members cannot change yet; upgrade all nodes and run `cluster finalize`",
                );
            }
            Command::Add(name, address) => self.plan_addition(name, address)?,
            Command::Replace(name) => self.plan_replacement(name)?,
            Command::Promote(name) => self.plan_promotion(name)?,
            Command::Remove(name) => self.plan_removal(name)?,
        };
        self.check_majority(&plan)?;
        let Plan { added, voters, learners, removed } = plan;
        let nodes: Vec<Entry> = self.roster().iter().cloned().chain(added).collect();
        if nodes.len() > MAX_NODES + 1 {
            return invalid(format!("a cluster has at most {MAX_NODES} nodes"));
        }
        let version = if command == Command::Finalize { VERSION } else { self.version() };
        let context = Roster { version, nodes }.encode();
        let change = Change::Begin { voters, learners, removed, context };
        if let Some(Err(reason)) = self.leading().map(|open| open.set.can_change(&change)) {
            return not_yet(reason.to_string());
        }
        log::info!("starting a membership change: {command}");
        self.propose(change);
        Ok(())
    }

    /// The members with this name, of which there are two while a node is replaced.
    fn named(&self, name: &str) -> Outcome<Vec<&Entry>> {
        let named: Vec<&Entry> = self.roster().iter().filter(|node| node.name == name).collect();
        if named.is_empty() {
            return invalid(format!("{name} is not a member of the cluster"));
        }
        Ok(named)
    }

    /// The ID of the node with this name, if it can join.
    fn blank_node(&self, name: &str) -> Outcome<u64> {
        let (now, member) = (self.env.now_ms(), self.member.member());
        let Some(known @ KnownPeer { hello, .. }) = self.known.get(name) else {
            return not_yet(format!("{name} has not been reached"));
        };
        let empty = "stop it, and start it with an empty data directory";
        match hello.cluster {
            0 if !known.is_blank(now) => not_yet(format!("{name} has not been reached")),
            0 if hello.version < self.version() => invalid(format!("{name} runs an older version")),
            0 if hello.seed != 0 => invalid(format!("{name} holds other data; {empty}")),
            0 if member.members.contains(hello.node) => {
                invalid(format!("{name} is already joining the cluster"))
            }
            0 => Ok(hello.node),
            cluster if cluster == member.cluster => {
                invalid(format!("{name} still has its old data; {empty}"))
            }
            _ => invalid(format!("{name} belongs to another cluster; {empty}")),
        }
    }

    fn plan_addition(&self, name: &str, address: &str) -> Outcome<Plan> {
        if self.named(name).is_ok() {
            return invalid(format!("{name} is already a member; use `cluster replace {name}`"));
        }
        if self.roster().len() >= MAX_NODES {
            return invalid(format!("a cluster has at most {MAX_NODES} nodes"));
        }
        if name.len().max(address.len()) > MAX_NAME {
            return invalid(format!("a node's name has at most {MAX_NAME} bytes"));
        }
        let id = self.blank_node(name)?;
        let added = vec![Entry { id, name: name.into(), address: address.into() }];
        Ok(Plan { added, learners: vec![id], ..Plan::default() })
    }

    fn plan_replacement(&self, name: &str) -> Outcome<Plan> {
        let named = self.named(name)?;
        if name == self.settings.name {
            return invalid(format!("{name} is the leader, and has its data"));
        }
        let id = self.blank_node(name)?;
        let members = &self.member.member().members;
        // An earlier replacement may have lost its disk too.
        let removed = named.iter().map(|node| node.id).filter(|id| !members.votes(*id)).collect();
        let added = vec![Entry { id, ..named[0].clone() }];
        Ok(Plan { added, learners: vec![id], removed, ..Plan::default() })
    }

    fn plan_promotion(&self, name: &str) -> Outcome<Plan> {
        let members = &self.member.member().members;
        let ids = self.named(name)?.into_iter().map(|node| node.id);
        let (removed, voters): (Vec<u64>, Vec<u64>) = ids.partition(|id| members.votes(*id));
        match voters[..] {
            [] => invalid(format!("{name} is already a voter")),
            [id] if self.is_caught_up(id) => Ok(Plan { voters, removed, ..Plan::default() }),
            _ => not_yet(format!("{name} has not caught up")),
        }
    }

    fn plan_removal(&self, name: &str) -> Outcome<Plan> {
        let removed: Vec<u64> = self.named(name)?.iter().map(|node| node.id).collect();
        if removed.contains(&self.id()) {
            return invalid(format!("{name} is the leader; transfer leadership first"));
        }
        Ok(Plan { removed, ..Plan::default() })
    }

    /// A change that keeps the members, and only carries the new cluster version.
    fn plan_finalizing(&self) -> Outcome<Plan> {
        // The change would count as the promotion that the cluster is waiting for.
        if self.awaits_second_voter() {
            return invalid("the cluster is waiting for a second node; finalize it afterwards");
        }
        for node in self.roster() {
            self.upgraded_node(&node.name)?;
        }
        let added = if self.roster().is_empty() { self.name_fixed_members()? } else { Vec::new() };
        Ok(Plan { added, voters: vec![self.id()], ..Plan::default() })
    }

    /// The ID of the node with this name, or 0 if it is blank, provided that it runs this version.
    fn upgraded_node(&self, name: &str) -> Outcome<u64> {
        match self.known.get(name) {
            _ if name == self.settings.name => Ok(self.id()),
            Some(known) if known.hello.version < VERSION => {
                invalid(format!("{name} has not been upgraded"))
            }
            // The node has lost its disk. In cluster version 1, it cannot be replaced first.
            Some(known) if known.is_blank(self.env.now_ms()) => Ok(0),
            Some(known) if self.is_active(known.hello.node) => Ok(known.hello.node),
            _ => self
                .refuse_unreachable(format!("{name} is not reachable, so its version is unknown")),
        }
    }

    /// Gives the fixed members of a cluster of version 1 their names.
    fn name_fixed_members(&self) -> Outcome<Vec<Entry>> {
        let members = &self.member.member().members;
        let mut added = Vec::new();
        for (name, address) in &self.settings.nodes {
            let id = self.upgraded_node(name)?;
            added.push(Entry { id, name: name.clone(), address: address.clone() });
        }
        let is_lost = |id: &&u64| added.iter().all(|node| node.id != **id);
        let lost: Vec<u64> = members.voters.iter().filter(is_lost).copied().collect();
        let blank: Vec<&mut Entry> = added.iter_mut().filter(|node| node.id == 0).collect();
        if blank.len() != lost.len() || members.voters.len() != self.settings.nodes.len() {
            return invalid("FERRICSTORE_CLUSTER_NODES does not list the cluster's members");
        }
        blank.into_iter().zip(lost).for_each(|(node, id)| node.id = id);
        Ok(added)
    }

    /// Refuses a change after which the reachable voters would not be a majority.
    fn check_majority(&self, plan: &Plan) -> Outcome {
        let mut voters = self.member.member().members.voters.clone();
        voters.retain(|id| !plan.removed.contains(id) && !plan.voters.contains(id));
        voters.extend(&plan.voters);
        let healthy = voters.iter().filter(|id| **id == self.id() || self.is_active(**id)).count();
        if 2 * healthy > voters.len() {
            return Ok(());
        }
        self.refuse_unreachable(format!(
            "the cluster would lose its majority: {healthy} of {} voters would be reachable",
            voters.len()
        ))
    }

    /// Members need time to answer a new leader, so its first election timeout proves nothing.
    fn refuse_unreachable<T>(&self, reason: String) -> Outcome<T> {
        match self.leading() {
            Some(open) if open.commits.len() < ELECTION_TICKS as usize => not_yet(reason),
            _ => invalid(reason),
        }
    }

    /// Whether a member answers this leader and can vote.
    fn is_active(&self, id: u64) -> bool {
        let is_recent =
            |known: &KnownPeer| self.env.now_ms() <= known.last_contact + self.election_ms();
        self.known_by_id(id).is_some_and(is_recent)
            && self.leading().is_some_and(|it| it.set.matched(id) > 0 && !it.set.is_peer_lossy(id))
    }

    /// Whether a member also has what was committed an election timeout ago.
    pub(super) fn is_caught_up(&self, id: u64) -> bool {
        self.is_active(id)
            && self.leading().is_some_and(|open| {
                let target = open.commits.front().copied().unwrap_or(u64::MAX);
                open.set.matched(id) >= target && !open.set.is_peer_impaired(id)
            })
    }

    fn transfer(&mut self, name: Option<&str>) -> Outcome {
        let members = &self.member.member().members;
        let to = match name {
            Some(name) if name == self.settings.name => return Ok(()),
            Some(name) => self.known.get(name).map(|known| known.hello.node),
            None if members.voters.len() == 1 => return invalid("there is no other voter"),
            None => self.leading().and_then(|open| open.set.transferee()),
        };
        match to {
            Some(to) if !members.voters.contains(&to) => {
                invalid(format!("{} is not a voter", name.unwrap_or_default()))
            }
            Some(to) if self.is_caught_up(to) => {
                let Some(open) = &mut self.open else { return Ok(()) };
                let actions = open.set.resign(to).or_else(|reason| not_yet(reason.to_string()))?;
                self.act(actions);
                Ok(())
            }
            _ => not_yet(match name {
                Some(name) => format!("{name} is not reachable, healthy and caught up"),
                None => "no other voter is reachable, healthy and caught up".into(),
            }),
        }
    }

    /// Makes this node the only member of a new cluster. The new ID keeps the old members out.
    fn recover(&mut self) -> Outcome {
        let Some(open) = self.open.as_ref().filter(|open| !open.closing) else {
            return invalid("this node has no open store to recover from");
        };
        if open.set.leader().is_some() && !self.is_removed() {
            return invalid("the cluster has a leader, so it needs no recovery");
        }
        let cluster = self.new_cluster_id();
        let (member, own) = (self.member.member().clone(), self.published.own.read().clone());
        let identity = self.membership.as_ref().map(|membership| membership.identity);
        let identity = identity.unwrap_or_else(|| bootstrap::identity(member.cluster));
        let nodes = vec![Entry { id: own.node, name: own.name, address: own.address }];
        let membership = Membership::new(identity, Roster { version: VERSION, nodes });
        let extension = Membership { is_seeding: true, ..membership }.encode();
        let members = Members::voting(&[own.node]);
        // The operator accepts what the store lacks now, but not what it may lose before it
        // reopens.
        let acknowledged = Vec::new();
        let member = Member { cluster, members, extension, end: None, acknowledged, ..member };
        let member = Member { divergence: None, ..member };
        self.published.own.write().acknowledged.clear();
        if let Err(error) = self.write_member(member) {
            self.suspend(&error);
            return invalid(error.to_string());
        }
        log::warn!("forced recovery: this node is now the only member of a new cluster");
        self.removed_at = None;
        self.env.disconnect_except(&[]);
        self.update_peers(self.env.now_ms());
        self.reopen(None);
        Ok(())
    }
}
