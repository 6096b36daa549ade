//! Passes the values of the settings table to Elixir.

use std::net::IpAddr;

use ferric_config::{Environment, Setting, Value, table};
use ferric_server::config::startup;
use rustler::types::tuple::make_tuple;
use rustler::{Atom, Encoder, Env, NifMap, Term};

#[derive(NifMap)]
struct Loaded<'a> {
    /// A map keyed by setting name, as an atom with underscores.
    values: Term<'a>,
    parameters: Vec<(String, String)>,
    cluster: Option<Cluster>,
    warnings: Vec<String>,
}

#[derive(NifMap)]
struct Cluster {
    name: String,
    host: String,
    announced: String,
    nodes: Vec<(String, String)>,
    listen: Vec<String>,
    secret: String,
}

/// Dirty, because secrets and users may be read from files.
#[rustler::nif(schedule = "DirtyIo")]
fn load_settings(env: Env<'_>, variables: Vec<(String, String)>) -> Result<Loaded<'_>, String> {
    let settings = startup::load(&Environment::new(variables))?;
    // The release's start script has checked this, but a start with Mix has no such script.
    startup::check_tier_location(&settings)?;
    let pairs = settings.values().iter().map(|(setting, value)| {
        Ok((atom(env, &setting.name.replace('-', "_"))?, encode(env, value)?))
    });
    let pairs = pairs.collect::<Result<Vec<_>, String>>()?;
    let values =
        Term::map_from_pairs(env, &pairs).map_err(|_| "two settings have the same name")?;
    let announced = settings.announcement().to_string();
    let cluster = settings.cluster.map(|cluster| Cluster {
        name: cluster.own.name,
        host: cluster.own.host,
        announced,
        nodes: (cluster.nodes.into_iter())
            .map(|node| (node.name, format!("{}:{}", node.host, node.port)))
            .collect(),
        listen: cluster.listen.iter().map(ToString::to_string).collect(),
        secret: cluster.secret,
    });
    Ok(Loaded { values, parameters: settings.parameters, cluster, warnings: settings.warnings })
}

/// Dirty, because a client chooses the length of the value.
#[rustler::nif(schedule = "DirtyIo")]
fn parse_parameter<'a>(env: Env<'a>, name: &str, value: &str) -> Result<Term<'a>, String> {
    let (_, setting) = table::parameter(name.as_bytes()).ok_or("a known parameter")?;
    encode(env, &setting.parameter_kind.parse(value)?)
}

/// Dirty, because the container's limits are read from files.
#[rustler::nif(schedule = "DirtyIo")]
fn configure_threads(wanted: usize) -> usize {
    ferric_server::machine::threads::configure(wanted)
}

#[rustler::nif]
fn setting_variables() -> Vec<String> {
    table::settings().flat_map(Setting::variables).collect()
}

/// Every name comes from the table, so the number of atoms is bounded.
fn atom<'a>(env: Env<'a>, name: &str) -> Result<Term<'a>, String> {
    let atom = Atom::from_str(env, name).map_err(|_| format!("{name} is not a valid atom"))?;
    Ok(atom.encode(env))
}

fn encode<'a>(env: Env<'a>, value: &Value) -> Result<Term<'a>, String> {
    Ok(match value {
        Value::None => rustler::types::atom::nil().encode(env),
        Value::Bool(is_on) => is_on.encode(env),
        Value::Integer(number) => number.encode(env),
        Value::Ratio(ratio) => ratio.encode(env),
        Value::Word(word) => atom(env, word)?,
        Value::Words(words) => {
            words.iter().map(|word| atom(env, word)).collect::<Result<Vec<_>, _>>()?.encode(env)
        }
        Value::Text(text) => text.encode(env),
        Value::List(items) => items.encode(env),
        Value::Addresses(all) => {
            all.iter().map(|it| address(env, it)).collect::<Vec<_>>().encode(env)
        }
        Value::Pairs(pairs) => pairs.encode(env),
    })
}

/// An `:inet.ip_address()`.
fn address<'a>(env: Env<'a>, address: &IpAddr) -> Term<'a> {
    match address {
        IpAddr::V4(address) => make_tuple(env, &address.octets().map(|part| part.encode(env))),
        IpAddr::V6(address) => make_tuple(env, &address.segments().map(|part| part.encode(env))),
    }
}
