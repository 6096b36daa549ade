//! The NIFs with which a plan asks what a move needs, and whether its target can take that.

use ferric_engine::Amount;
use ferric_server::groups::{
    Demand, Measurement, Verdict, allow_eviction, check_capacity, demand_of,
};
use rustler::{Atom, Env, NifMap, NifTaggedEnum, ResourceArc};

use super::ClusterNode;
use super::groups::with_server;
use crate::atoms;

#[derive(NifMap)]
struct DemandTerm {
    keys: u64,
    bytes: u64,
    name_bytes: u64,
    evictable_bytes: u64,
    search_bytes: u64,
}

#[derive(NifTaggedEnum)]
#[rustler(encode)]
enum Answer {
    /// With the number of keys so far.
    Measuring(u64),
    Demand(DemandTerm),
    Fits,
    Evicts(String),
    Refused(String),
}

#[rustler::nif(schedule = "DirtyIo")]
fn move_demand(
    env: Env<'_>,
    node: ResourceArc<ClusterNode>,
    slots: String,
) -> Result<Answer, String> {
    Ok(match with_server(env, &node, |server| demand_of(server, &slots.parse()?))? {
        Measurement::Partial(keys) => Answer::Measuring(keys),
        Measurement::Complete(Demand { data, evictable_bytes, search_bytes }) => {
            let Amount { keys, bytes, name_bytes, .. } = data;
            Answer::Demand(DemandTerm { keys, bytes, name_bytes, evictable_bytes, search_bytes })
        }
    })
}

#[rustler::nif(schedule = "DirtyIo")]
fn move_capacity(
    env: Env<'_>,
    node: ResourceArc<ClusterNode>,
    demand: DemandTerm,
) -> Result<Answer, String> {
    let DemandTerm { keys, bytes, name_bytes, evictable_bytes, search_bytes } = demand;
    let data = Amount { keys, bytes, name_bytes, ..Amount::default() };
    let demand = Demand { data, evictable_bytes, search_bytes };
    Ok(match with_server(env, &node, |server| check_capacity(server, demand))? {
        Verdict::Fits => Answer::Fits,
        Verdict::Evicts(problem) => Answer::Evicts(problem),
        Verdict::Refused(reason) => Answer::Refused(reason),
        Verdict::Counting(keys) => Answer::Measuring(keys),
    })
}

#[rustler::nif(schedule = "DirtyIo")]
fn move_allow_eviction(
    env: Env<'_>,
    node: ResourceArc<ClusterNode>,
    id: u64,
) -> Result<Atom, String> {
    with_server(env, &node, |server| allow_eviction(server, id)).map(|()| atoms::ok())
}
