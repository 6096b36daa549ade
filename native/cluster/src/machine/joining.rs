//! Starting a node, and creating or joining a cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferric_consensus::member::{Member, MemberFile};
use ferric_consensus::{FrameId, Members};
use ferric_runtime::sim::probe::mark_if;

use super::origin::Origin;
use super::{ELECTION_TICKS, Environment, Machine, PublishedState, health};
use crate::bootstrap::{self, Step};
use crate::configuration::{
    Entry, MAX_NAME, MAX_NODES, Membership, Roster, SECOND_VERSION, VERSION,
};
use crate::hello::Hello;
use crate::seed::{self, Seed};
use crate::{Settings, StartError, SyncStats, ownership};

impl<E: Environment> Machine<E> {
    /// Reads or creates the node's identity, and starts connecting to its peers.
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn start(
        settings: Settings,
        published: Arc<PublishedState>,
        mut env: E,
    ) -> Result<Self, StartError> {
        let nodes = listed_names(&settings)?;
        let (io, dir) = (&*settings.io, &settings.dir);
        let failed = |what: &str| {
            let what = format!("{what} {}", dir.display());
            move |source| StartError::Io { what, source }
        };
        io.create_dir(dir).map_err(failed("creating the data directory"))?;
        let found = MemberFile::open(io, dir)?;
        let membership = found.as_ref().map(|file| membership_of(file.member(), &settings));
        let membership = membership.transpose()?.flatten();
        if let Some(file) = &found
            && membership.as_ref().is_some_and(|it| it.is_seeding)
        {
            seed::move_into(io, dir, &file.member().store).map_err(failed("moving the data in"))?;
        }
        let seed = Seed::find(io, dir).map_err(failed("reading the data in"))?;
        let mut member = match found {
            Some(file) => file,
            None => {
                ownership::check_unowned(io, dir)?;
                let (node, store) = (env.random().max(1), ownership::FIRST_STORE.into());
                MemberFile::create(io, dir, Member { node, store, ..Member::default() })?
            }
        };
        let Member { cluster, store, .. } = member.member();
        if seed.as_ref().is_some_and(|it| *cluster != 0 || !it.can_move_into(io, &dir.join(store)))
        {
            return Err(StartError::Config(format!(
                "{} holds both a cluster node and a backup or a single server's data. To restore a \
                 backup, start a new cluster from otherwise empty data directories",
                dir.display()
            )));
        }
        let seed = match seed {
            None if *cluster == 0 => {
                let moved = Seed::find_moved(io, dir, store);
                mark_if("a blank node finds its moved seed", || matches!(moved, Ok(Some(_))));
                moved.map_err(failed("reading the data in"))?
            }
            seed => seed,
        };
        ownership::check(io, dir, &mut member)?;
        let origin = Origin::read(&settings, member.member()).map_err(failed("reading"))?;
        let listed = settings.nodes.iter().find(|(name, _)| *name == settings.name);
        *published.own.write() = Hello {
            name: settings.name.clone(),
            address: listed.map(|(_, address)| address.clone()).unwrap_or_default(),
            nodes,
            clients: settings.clients.clone(),
            announced: settings.announced.clone(),
            version: VERSION,
            refuses_bootstrap: !settings.may_bootstrap,
            acknowledged: member.member().acknowledged.clone(),
            ..Hello::default()
        };
        let now = env.now_ms();
        let mut machine = Machine {
            env,
            tick_ms: (settings.election.as_millis() as u64 / ELECTION_TICKS).max(1),
            settings,
            published,
            started_at: now,
            member,
            member_checked_at: now,
            membership,
            seed,
            founders: None,
            known: BTreeMap::new(),
            peers: Vec::new(),
            removed_at: None,
            needed_until: 0,
            witnessed_at: now,
            open: None,
            sending: Vec::new(),
            repair: super::repair::Repair::default(),
            origin,
            diverged: super::divergence::Diverged::default(),
            suspension: None,
            shortage: None,
            logged: health::LoggedHealth::default(),
            syncs: SyncStats::default(),
        };
        machine.publish_configuration();
        machine.find_diverged_stores();
        machine.bootstrap();
        machine.update_peers(now);
        machine.publish_status(now);
        Ok(machine)
    }

    /// Creates or joins a cluster if the node has none and that is possible, and then lets the
    /// host open the store.
    pub(super) fn bootstrap(&mut self) {
        if self.member.member().cluster == 0
            && let Err(waiting_for) = self.try_to_join()
        {
            self.published.opening.lock().waiting_for = waiting_for;
            return;
        }
        if self.published.opening.lock().identity.is_some() {
            return;
        }
        let (io, dir, member) = (&*self.settings.io, &self.settings.dir, self.member.member());
        if self.membership.as_ref().is_some_and(|it| it.is_seeding)
            && let Err(error) = seed::move_into(io, dir, &member.store)
        {
            self.published.opening.lock().waiting_for = format!("cannot move its data: {error}");
            return;
        }
        self.seed = None;
        let stored = self.membership.as_ref().map(|membership| membership.identity);
        self.published.opening.lock().identity =
            Some(stored.unwrap_or_else(|| bootstrap::identity(member.cluster)));
        self.published.joined.notify_all();
    }

    /// Lets this node take part in a new cluster without data, until its process ends.
    pub(super) fn allow_bootstrap(&mut self) {
        self.published.own.write().refuses_bootstrap = false;
        self.bootstrap();
    }

    /// See [`crate::Command::Found`]. The node goes on by itself if some are not ready yet.
    pub(super) fn found(&mut self, founders: &[(String, Option<String>)]) -> Result<(), String> {
        if self.member.member().cluster != 0 {
            return Ok(());
        }
        let Settings { io, dir, nodes, .. } = &mut self.settings;
        for (name, address) in founders {
            if nodes.iter().all(|(listed, _)| listed != name) {
                let unlisted = || format!("its FERRICSTORE_CLUSTER_NODES does not list {name}");
                nodes.push((name.clone(), address.clone().ok_or_else(unlisted)?));
            }
        }
        if self.seed.is_none() {
            let seed = Seed::find(&**io, dir).map_err(|error| error.to_string())?;
            self.seed = Some(seed.ok_or("its data directory has no store")?);
        }
        let mut names: Vec<String> = founders.iter().map(|(name, _)| name.clone()).collect();
        names.sort_unstable();
        self.founders = Some(names);
        self.update_peers(self.env.now_ms());
        self.publish_configuration();
        self.bootstrap();
        Ok(())
    }

    fn try_to_join(&mut self) -> Result<(), String> {
        let mut own = self.published.own.read().clone();
        let others: Vec<&Hello> = self.known.values().map(|known| &known.hello).collect();
        let blank = self.member.member().clone();
        let step = match &self.founders {
            Some(names) => bootstrap::next_step_among(names, &mut own, &others),
            None if self.settings.lists_other_clusters && own.seed != 0 => {
                bootstrap::next_step_among_clusters(&mut own, &others)
            }
            None => bootstrap::next_step(&own, &others),
        };
        let member = match step {
            Step::Wait(reason) => return Err(reason),
            Step::Create => self.create(&own)?,
            Step::Join(configuration) => configuration.install(blank),
            Step::JoinFixed(cluster, ids) => {
                Member { cluster, members: Members::voting(&ids), ..blank }
            }
        };
        let repaired = self.member.repair(&*self.settings.io, &self.settings.dir);
        repaired.and_then(|()| self.write_member(member)).map_err(|error| error.to_string())?;
        if self.seed.is_some() {
            log::info!("starting a new cluster with the data in {}", self.settings.dir.display());
        }
        Ok(())
    }

    /// MEMBER for a new cluster of all nodes that `own` lists.
    fn create(&mut self, own: &Hello) -> Result<Member, String> {
        let cluster = self.new_cluster_id();
        let hello = |name: &String| match self.known.get(name) {
            Some(known) if *name != own.name => &known.hello,
            _ => own,
        };
        let listed = self.settings.nodes.iter().filter(|(name, _)| own.nodes.contains(name));
        let nodes = listed.map(|(name, address)| Entry {
            id: hello(name).node,
            name: name.clone(),
            address: address.clone(),
        });
        let version = own.nodes.iter().map(|name| hello(name).version).fold(VERSION, u32::min);
        let roster = Roster { version, nodes: nodes.collect() };
        let mut ids: Vec<u64> = roster.nodes.iter().map(|node| node.id).collect();
        ids.sort_unstable();
        if ids.windows(2).any(|pair| pair[0] == pair[1]) {
            return Err("two nodes have the same ID; do not copy MEMBER between them".into());
        }
        let mut members = Members::voting(&ids);
        let extension = if let Some(seed) = &self.seed {
            // The others have no vote until they have received the data.
            ids.retain(|id| *id != own.node);
            members = Members { learners: ids, ..Members::voting(&[own.node]) };
            let (seed, mut membership) = (seed.fingerprint, Membership::new(seed.identity, roster));
            if self.founders.is_some() && members.learners.is_empty() {
                membership.note_promotion(FrameId::default(), vec![own.node]);
            }
            Membership { seed, is_seeding: true, ..membership }.encode()
        } else if version >= SECOND_VERSION {
            Membership::new(bootstrap::identity(cluster), roster).encode()
        } else {
            Vec::new()
        };
        Ok(Member { cluster, members, extension, ..self.member.member().clone() })
    }

    pub(super) fn new_cluster_id(&mut self) -> u128 {
        let random = u128::from(self.env.random()) << 64 | u128::from(self.env.random());
        bootstrap::cluster_id(random, self.settings.segment_shift)
    }
}

/// The names of the listed nodes, sorted.
fn listed_names(settings: &Settings) -> Result<Vec<String>, StartError> {
    let mut names: Vec<String> = settings.nodes.iter().map(|(name, _)| name.clone()).collect();
    names.sort_unstable();
    names.dedup();
    let is_too_long = |(name, address): &(String, String)| name.len().max(address.len()) > MAX_NAME;
    let problem = if names.len() != settings.nodes.len() {
        "a node is listed twice in FERRICSTORE_CLUSTER_NODES".into()
    } else if !names.contains(&settings.name) {
        let (name, names) = (&settings.name, names.join(", "));
        format!("this node, {name}, is not in the cluster's member list: {names}")
    } else if settings.nodes.iter().any(is_too_long) {
        format!("a name in FERRICSTORE_CLUSTER_NODES is longer than {MAX_NAME} bytes")
    } else if names.len() > MAX_NODES {
        format!("FERRICSTORE_CLUSTER_NODES lists more than {MAX_NODES} nodes")
    } else {
        return Ok(names);
    };
    Err(StartError::Config(problem))
}

/// The extension of MEMBER, if this node can run with it.
fn membership_of(member: &Member, settings: &Settings) -> Result<Option<Membership>, StartError> {
    if member.extension.is_empty() {
        return Ok(None);
    }
    let dir = settings.dir.display();
    let membership = Membership::decode(&member.extension);
    let membership = membership.filter(|it| it.roster.version <= VERSION).ok_or_else(|| {
        StartError::Config(format!("{dir} belongs to a cluster of a newer FerricStore version"))
    })?;
    match membership.roster.nodes.iter().find(|node| node.id == member.node) {
        Some(Entry { name, .. }) if *name != settings.name => Err(StartError::Config(format!(
            "{dir} belongs to the node {name}, but this node is {}; a member cannot be renamed",
            settings.name
        ))),
        _ => Ok(Some(membership)),
    }
}
