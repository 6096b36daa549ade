//! A split or a move without faults, which clients notice only as a pause.

use std::time::Duration;

use ferric_resp::Value;

use super::groups::{Groups, Members};
use super::run::{Conditions, Run};
use crate::client::{Client, request};
use crate::cluster::Failure;
use crate::cluster::nodes::TIMEOUT;

/// Enough keys to have some on both sides of a split.
const BLOCKED_CLIENTS: usize = 12;

/// Splits `parent`. Returns the duration of the longest request.
pub(super) fn split(run: &mut Run, parent: &Members, new: &Members) -> Result<Duration, Failure> {
    stage(run, "split without faults", |groups| groups.split(parent, new))
}

/// Runs `work` while clients are blocked. Returns the duration of the longest request.
pub(super) fn stage(
    run: &mut Run,
    name: &str,
    work: impl FnOnce(&mut Groups) -> Result<(), Failure>,
) -> Result<Duration, Failure> {
    let blocked = (0..BLOCKED_CLIENTS).map(|number| block(&run.groups, number));
    let blocked = blocked.collect::<Result<Vec<_>, _>>().map_err(Failure::Broken)?;
    let pause = run.stage(name, Conditions::NoFaults, |stage| work(stage.groups))?;
    let mut blocked = blocked.into_iter().enumerate();
    let woken = blocked.try_for_each(|(number, client)| wake(&run.groups, number, client));
    woken.map_err(Failure::Broken)?;
    println!("           no request failed; the longest pause was {} ms", pause.as_millis());
    Ok(pause)
}

fn key(number: usize) -> String {
    format!("blocked:{number}")
}

fn block(groups: &Groups, number: usize) -> Result<Client, String> {
    let addresses = groups.addresses();
    let client = Client::connect_to(addresses[number % addresses.len()], TIMEOUT);
    let mut client = client.map_err(|error| error.to_string())?;
    client.send(&request(&["BLPOP", &key(number), "0"])).map_err(|error| error.to_string())?;
    Ok(client)
}

fn wake(groups: &Groups, number: usize, mut client: Client) -> Result<(), String> {
    let key = key(number);
    groups.caller().read(vec!["RPUSH", &key, "element"])?;
    let expected =
        Value::Array(vec![Value::Bulk(key.clone().into()), Value::Bulk("element".into())]);
    match client.reply_within(TIMEOUT).map(|reply| reply.value) {
        Ok(value) if value == expected => Ok(()),
        other => Err(format!("BLPOP {key}, which was blocked meanwhile, ended with {other:?}")),
    }
}
