//! After a split, the trim and a compaction, each node holds about half of the data on disk.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use ferric_resp::Value;

use super::groups::{Groups, patient_caller};
use crate::cluster::Failure;
use crate::cluster::caller::Answer;
use crate::cluster::node::Node;
use crate::rng::Rng;

const VALUE_BYTES: usize = 4096;
const KEYS_PER_PIPELINE: u64 = 64;
const MAX_SHARE: f64 = 0.6;
const MEBIBYTE: u64 = 1 << 20;
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// Loads `megabytes` of incompressible values, splits, and compares the nodes' directories.
pub(super) fn check(groups: &mut Groups, megabytes: u64) -> Result<(), Failure> {
    let pipelines = megabytes * MEBIBYTE / VALUE_BYTES as u64 / KEYS_PER_PIPELINE;
    let keys = |pipeline| pipeline * KEYS_PER_PIPELINE..(pipeline + 1) * KEYS_PER_PIPELINE;
    let mut caller = groups.caller();
    for pipeline in 0..pipelines {
        let pairs = keys(pipeline).flat_map(|number| [key(number), value(number)]);
        let command = [b"MSET".to_vec()].into_iter().chain(pairs).collect();
        caller.read(command).map_err(Failure::Broken)?;
    }
    // Compacted, so that garbage does not make the bound easier to meet.
    groups.nodes.each.iter().try_for_each(compact)?;
    let before = usage(groups).into_iter().min().unwrap_or_default();
    groups.report(&format!("one group has {} MiB on each disk", before / MEBIBYTE));
    if before < megabytes * MEBIBYTE {
        return Err(Failure::Program("the measured files do not hold all of the data".into()));
    }

    let (parent, new) = (groups.each[0].clone(), groups.append(1)?);
    groups.start(&new)?;
    groups.split(&parent, &new)?;
    groups.await_health()?;
    let shares = || usage(groups).into_iter().map(|bytes| bytes as f64 / before as f64);
    let shrunk = groups.nodes.each.iter().try_for_each(|node| {
        groups.nodes.wait_for("a node has at most 0.6 of the data", || {
            compact(node)?;
            Ok((allocated_bytes(&node.data) as f64 <= before as f64 * MAX_SHARE).then_some(()))
        })
    });
    groups.report(&format!("the nodes have {:.2?} of that", shares().collect::<Vec<_>>()));
    shrunk?;

    let mut caller = groups.caller();
    for pipeline in 0..pipelines {
        let command = [b"MGET".to_vec()].into_iter().chain(keys(pipeline).map(key)).collect();
        let expected = keys(pipeline).map(|number| Value::Bulk(value(number))).collect();
        if caller.read(command).map_err(Failure::Broken)? != Value::Array(expected) {
            return Err(Failure::Broken(format!("a value among {:?} is wrong", keys(pipeline))));
        }
    }
    Ok(())
}

fn key(number: u64) -> Vec<u8> {
    format!("value:{number}").into_bytes()
}

fn value(number: u64) -> Vec<u8> {
    Rng::new(number).bytes(VALUE_BYTES)
}

/// Each node compacts its own files.
fn compact(node: &Node) -> Result<(), Failure> {
    let mut caller = patient_caller(&[node.endpoint.clients()]);
    let commands = [vec!["FERRICSTORE.CHECKPOINT"], vec!["FERRICSTORE.MERGE", "NOW"]];
    match caller.ask(&commands) {
        Answer::Done(_) => Ok(()),
        _ => Err(node.broken(&format!("did not compact: {:?}", caller.refusals))),
    }
}

fn usage(groups: &Groups) -> Vec<u64> {
    groups.nodes.each.iter().map(|node| allocated_bytes(&node.data)).collect()
}

/// Leaves out the files that are preallocated whatever the size of the data: the reserve, the spare
/// and the active segment, which is empty after a compaction. A running node deletes files at any
/// time, and those count as empty.
fn allocated_bytes(path: &Path) -> u64 {
    let own = fs::symlink_metadata(path).map_or(0, |metadata| metadata.blocks() * BLOCK_BYTES);
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let names: Vec<String> = entries.map(|it| it.file_name().to_string_lossy().into()).collect();
    let active = names.iter().filter(|name| name.starts_with("segment-")).max();
    let has_data =
        |name: &&String| !name.starts_with("reserve-") && *name != "spare" && Some(*name) != active;
    own + names.iter().filter(has_data).map(|name| allocated_bytes(&path.join(name))).sum::<u64>()
}
