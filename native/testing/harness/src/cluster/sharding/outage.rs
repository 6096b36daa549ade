//! One group is entirely down: the others serve their slots, and errors name the missing one.

use std::ops::RangeInclusive;

use super::groups::{Groups, Members, PROBE_KEYS, patient_caller};
use super::workloads::scan;
use crate::cluster::Failure;
use crate::cluster::caller::{Answer, Caller};
use crate::cluster::node::Node;

/// Kills a group, checks every other node, and starts the group again.
pub(super) fn check(groups: &mut Groups, down: &Members) -> Result<(), Failure> {
    let entry = groups.await_entry(down, "the group is ready", |_| true)?;
    let slots = entry["slots"].as_str().and_then(parse_slots);
    let slots = slots.ok_or_else(|| Failure::Broken(format!("invalid slots in {entry}")))?;
    let (lost, kept) = divide_keys(&slots).map_err(Failure::Broken)?;
    let name = format!("group {} ", entry["id"]);
    groups.report(&format!("kill all nodes of {name}"));
    groups.nodes.each[down.clone()].iter_mut().for_each(Node::kill);
    // Each refusal takes as long as an election may, so the nodes are asked at the same time.
    std::thread::scope(|scope| {
        let others = groups.each.iter().filter(|members| *members != down).cloned().flatten();
        let ask = |node| {
            let (mut caller, (name, lost, kept)) =
                (patient_caller(&[groups.address(node)]), (&name, &lost, &kept));
            (node, scope.spawn(move || check_node(&mut caller, name, &lost[0], kept)))
        };
        others.map(ask).collect::<Vec<_>>().into_iter().try_for_each(|(node, thread)| {
            let outcome =
                thread.join().unwrap_or(Err("was asked by a client that panicked".into()));
            outcome.map_err(|why| groups.nodes.each[node].broken(&why))
        })
    })?;
    groups.report(&format!("the others serve their slots, and name {name}in errors"));
    groups.start(down)?;
    groups.await_health()
}

fn check_node(caller: &mut Caller, name: &str, lost: &str, kept: &[String]) -> Result<(), String> {
    let append = |key| vec!["APPEND", key, ""];
    let mut commands = vec![append(lost), vec!["MGET", lost, &kept[0]], vec!["DBSIZE"]];
    let refused = commands.len();
    commands.extend(kept.iter().map(|key| append(key)));
    // A command that reaches a dying leader has no reply, so the first read only finds it dead.
    caller.ask(&[vec!["GET", lost]]);
    caller.refusals.clear();
    let answers = caller.ask_each(&commands);
    let is_right = answers[..refused].iter().all(|answer| *answer == Answer::Refused)
        && answers[refused..].iter().all(|answer| matches!(answer, Answer::Done(_)))
        && caller
            .refusals
            .keys()
            .all(|text| text.starts_with("CLUSTERDOWN") && text.contains(name));
    match is_right {
        true => Ok(()),
        false => Err(format!("answered {answers:?} without {name}; errors: {:?}", caller.refusals)),
    }
}

/// Existing keys within these slots, and outside them.
fn divide_keys(slots: &[RangeInclusive<u16>]) -> Result<(Vec<String>, Vec<String>), String> {
    let is_within = |key: &String| slots.iter().any(|range| range.contains(&slot_of(key)));
    let (within, outside): (Vec<_>, Vec<_>) = (0..PROBE_KEYS).map(scan::key).partition(is_within);
    match within.is_empty() || outside.is_empty() {
        true => Err(format!("the slots {slots:?} have all or none of {PROBE_KEYS} keys")),
        false => Ok((within, outside)),
    }
}

/// The slot of a key without a hash tag: its CRC-16/XMODEM, as in Redis Cluster.
fn slot_of(key: &str) -> u16 {
    let shift = |crc: u16, _| (crc << 1) ^ ((crc >> 15) * 0x1021);
    key.bytes().fold(0, |crc, byte| (0..8).fold(crc ^ (u16::from(byte) << 8), shift)) % 16_384
}

fn parse_slots(text: &str) -> Option<Vec<RangeInclusive<u16>>> {
    let range = |range: &str| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        Some(first.trim().parse().ok()?..=last.trim().parse().ok()?)
    };
    text.split(',').map(range).collect()
}
