//! Decides what a node without a cluster does, from the hello messages of its peers.
//!
//! Every node stores a random ID at its first start. One node creates the cluster once *all* listed
//! nodes have reported that they have none, and the others join when they find their ID in its
//! hello message. A node with a new disk has a new ID, so it never votes as if it had the old log.

use ferric_engine::replica::Identity;

use crate::BOOTSTRAP_OFF;
use crate::configuration::{Configuration, VERSION};
use crate::hello::Hello;

/// The lowest bits of a cluster's ID encode the segment size of its stores.
const SHIFT_BITS: u32 = 4;
const MIN_SHIFT: u32 = 16;

/// The next action of a blank node, which is one that belongs to no cluster.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Create the cluster from all listed nodes.
    Create,
    /// Join a cluster that has just been created.
    Join(Box<Configuration>),
    /// Join a new cluster of version 1, which has this ID and these voters.
    JoinFixed(u128, Vec<u64>),
    /// Wait, for this reason.
    Wait(String),
}

/// A new cluster's ID.
pub(crate) fn cluster_id(random: u128, segment_shift: u32) -> u128 {
    let shift = segment_shift.saturating_sub(MIN_SHIFT).min((1 << SHIFT_BITS) - 1);
    // The top bit is set because 0 means no cluster.
    random >> SHIFT_BITS << SHIFT_BITS | u128::from(shift) | 1 << 127
}

/// The identity that all stores of a cluster share, unless the cluster was seeded.
pub(crate) fn identity(cluster: u128) -> Identity {
    let shift = MIN_SHIFT + (cluster as u32 & ((1 << SHIFT_BITS) - 1));
    Identity::new((cluster >> 64) as u64, (cluster >> SHIFT_BITS) as u64, shift)
}

pub(crate) fn next_step(own: &Hello, others: &[&Hello]) -> Step {
    let members: Vec<&Hello> = others.iter().copied().filter(|it| it.cluster != 0).collect();
    if let Some(first) = members.first() {
        let offer = members.iter().find_map(|member| offer(member, own));
        return offer.unwrap_or_else(|| Step::Wait(admission(first, own)));
    }
    let hello_of = |name: &String| others.iter().copied().chain([own]).find(|it| it.name == *name);
    let missing = own.nodes.iter().filter(|name| hello_of(name).is_none());
    let missing: Vec<&str> = missing.map(String::as_str).collect();
    if !missing.is_empty() {
        return Step::Wait(format!("waiting for {}", missing.join(", ")));
    }
    let all: Vec<&Hello> = own.nodes.iter().filter_map(hello_of).collect();
    if let Some(Hello { name, nodes, .. }) = all.iter().find(|other| other.nodes != own.nodes) {
        let nodes = nodes.join(", ");
        return Step::Wait(format!(
            "peer {name} has a different FERRICSTORE_CLUSTER_NODES: {nodes}"
        ));
    }
    let seed = all.iter().find(|node| node.seed != 0);
    if let Some(seed) = seed {
        if let Some(other) = all.iter().find(|node| node.seed != 0 && node.seed != seed.seed) {
            return Step::Wait(format!(
                "{} and {} hold different data; keep it on one node, and restart the others with \
                 empty data directories",
                seed.name, other.name
            ));
        }
        if let Some(old) = all.iter().find(|node| node.version < VERSION) {
            let (old, seed) = (&old.name, &seed.name);
            return Step::Wait(format!("upgrade {old}: it cannot receive the data of {seed}"));
        }
    } else if let Some(Hello { name, .. }) = all.iter().find(|node| node.refuses_bootstrap) {
        return Step::Wait(format!(
            "{BOOTSTRAP_OFF}{name}; mount or restore the data, or run `cluster bootstrap` to start \
             without any"
        ));
    }
    match seed.or(all.first()) {
        Some(creator) if creator.name == own.name => Step::Create,
        _ => Step::Wait("waiting for the cluster to bootstrap".into()),
    }
}

/// [`next_step`] for a node with a seed, among the nodes of other clusters. Only nodes that list
/// each other belong together. Removes the others from the list of `own`.
pub(crate) fn next_step_among_clusters(own: &mut Hello, others: &[&Hello]) -> Step {
    let (partners, strangers): (Vec<&Hello>, Vec<&Hello>) =
        others.iter().partition(|it| it.nodes.contains(&own.name) && own.nodes.contains(&it.name));
    let is_rival = |it: &&&Hello| it.cluster != 0 || ![0, own.seed].contains(&it.seed);
    let is_joining = partners.iter().any(|partner| partner.ids.contains(&own.node));
    if let Some(Hello { name, .. }) = partners.iter().find(is_rival).filter(|_| !is_joining) {
        return Step::Wait(format!(
            "this node holds one group's data, and {name} has other data. If {name} is of another \
             group, list only each group's own nodes in FERRICSTORE_CLUSTER_NODES"
        ));
    }
    let mut partners: Vec<Hello> = partners.into_iter().cloned().collect();
    for hello in partners.iter_mut().chain([&mut *own]) {
        hello.nodes.retain(|name| strangers.iter().all(|stranger| stranger.name != *name));
    }
    next_step(own, &partners.iter().collect::<Vec<_>>())
}

/// [`next_step`] as if the nodes with these sorted names listed only each other.
pub(crate) fn next_step_among(names: &[String], own: &mut Hello, others: &[&Hello]) -> Step {
    own.nodes = names.to_vec();
    let partners = others.iter().filter(|other| names.contains(&other.name));
    let partners: Vec<Hello> =
        partners.map(|&partner| Hello { nodes: names.to_vec(), ..partner.clone() }).collect();
    next_step(own, &partners.iter().collect::<Vec<_>>())
}

/// How `own` joins the cluster of `member` with an empty log, if it may.
fn offer(member: &Hello, own: &Hello) -> Option<Step> {
    match &member.initial {
        _ if own.seed != 0 => None,
        Some(initial) if initial.is_initial_for(own.node) => Some(Step::Join(initial.clone())),
        _ if member.members.contains(&own.node) => {
            Some(Step::JoinFixed(member.cluster, member.members.clone()))
        }
        _ => None,
    }
}

/// Describes what has to happen before `own` can join the cluster of `member`.
fn admission(member: &Hello, own: &Hello) -> String {
    let (peer, name) = (&member.name, &own.name);
    if member.ids.contains(&own.node) {
        "waiting for a snapshot from the leader".into()
    } else if own.seed != 0 {
        format!(
            "peer {peer} already belongs to a cluster, and this node holds other data; restart it \
             with an empty data directory"
        )
    } else {
        format!(
            "peer {peer} already belongs to a cluster; run `cluster replace {name}` if this node \
             has lost its data, or `cluster add {name}`, `cluster add-group` or `cluster split` if \
             it is new"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hellos() -> [Hello; 3] {
        [("a", 5), ("b", 3), ("c", 9)].map(|(name, node)| Hello {
            name: name.into(),
            node,
            nodes: ["a", "b", "c"].map(String::from).to_vec(),
            version: VERSION,
            ..Hello::default()
        })
    }

    fn reason(own: &Hello, others: &[&Hello]) -> String {
        let Step::Wait(reason) = next_step(own, others) else { panic!("it goes on") };
        reason
    }

    #[test]
    fn the_first_node_creates_the_cluster_when_all_others_are_blank() {
        let [a, b, c] = hellos();
        assert_eq!(reason(&a, &[&b]), "waiting for c");
        assert_eq!(reason(&b, &[&a, &c]), "waiting for the cluster to bootstrap");
        assert_eq!(next_step(&a, &[&b, &c]), Step::Create);
        let a = Hello { cluster: 7, members: vec![3, 5, 9], ..a };
        assert_eq!(next_step(&b, &[&a]), Step::JoinFixed(7, vec![3, 5, 9]));
        // A node with a new disk is not mistaken for its predecessor.
        assert!(reason(&Hello { node: 4, ..b }, &[&a, &c]).contains("`cluster replace b`"));
    }

    #[test]
    fn one_of_several_clusters_starts_again_without_the_nodes_that_do_not_list_it() {
        let [a, b, c] = hellos();
        let (seed, running) = (Hello { seed: 1, ..b }, Hello { cluster: 7, ..a.clone() });
        for stranger in [running.clone(), Hello { seed: 2, ..a.clone() }, a] {
            let (mut own, stranger) = (seed.clone(), Hello { nodes: vec!["a".into()], ..stranger });
            assert_eq!(next_step_among_clusters(&mut own, &[&stranger, &c]), Step::Create);
            assert_eq!(own.nodes, ["b", "c"]);
        }
        let mut first = Hello { nodes: vec!["b".into()], ..seed.clone() };
        assert_eq!(next_step_among_clusters(&mut first, &[&running, &c]), Step::Create);
        // It may be a member of the very cluster that the seed is a backup of.
        let step = next_step_among_clusters(&mut seed.clone(), &[&running, &c]);
        assert!(matches!(step, Step::Wait(reason) if reason.contains("a has other data")));
    }

    #[test]
    fn one_node_that_refuses_keeps_all_from_starting_without_data() {
        let [a, b, mut c] = hellos();
        c.refuses_bootstrap = true;
        assert!(reason(&a, &[&b, &c]).contains("`cluster bootstrap`"));
        assert_eq!(next_step(&Hello { seed: 1, ..a }, &[&b, &c]), Step::Create);
    }

    #[test]
    fn nodes_with_different_lists_create_nothing() {
        let [a, b, mut c] = hellos();
        c.nodes.push("d".into());
        assert_eq!(
            reason(&a, &[&b, &c]),
            "peer c has a different FERRICSTORE_CLUSTER_NODES: a, b, c, d"
        );
    }

    #[test]
    fn the_node_with_data_creates_the_cluster_unless_data_would_be_lost() {
        let [a, mut b, mut c] = hellos();
        (b.seed, c.seed) = (1, 1);
        assert_eq!(reason(&a, &[&b, &c]), "waiting for the cluster to bootstrap");
        assert_eq!(next_step(&b, &[&a, &c]), Step::Create);
        let other = Hello { seed: 2, ..c.clone() };
        assert!(reason(&b, &[&a, &other]).starts_with("b and c hold different data"));
        // The store has the newest format.
        let second = Hello { version: 2, ..a.clone() };
        assert!(reason(&b, &[&second, &c]).starts_with("upgrade a"));
        let old = Hello { version: 1, ..a };
        assert!(reason(&b, &[&old, &c]).starts_with("upgrade a"));
        let created = Hello { cluster: 7, members: vec![3, 5, 9], ..old };
        assert!(reason(&b, &[&created, &c]).contains("holds other data"));
    }
}
