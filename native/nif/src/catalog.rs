//! The users and settings of a cluster; see `FerricStore.Cluster.Catalog`.

use ferric_server::catalog;
use rustler::{Atom, Binary, Env, ResourceArc, Term};

use crate::store::Store;
use crate::{atoms, terms};

#[rustler::nif(schedule = "DirtyCpu")]
fn catalog_items<'a>(env: Env<'a>, store: ResourceArc<Store>) -> Vec<(Term<'a>, Term<'a>)> {
    let items = catalog::catalog_items(&store.server());
    let encode = |bytes: Vec<u8>| terms::binary(env, &bytes);
    items.into_iter().map(|(name, value)| (encode(name), encode(value))).collect()
}

#[rustler::nif]
fn access_settings(store: ResourceArc<Store>) -> (bool, bool, usize) {
    let now = ferric_server::config::startup::effective(&store.server());
    (now.needs_login, now.protected_mode, now.max_clients)
}

#[rustler::nif(schedule = "DirtyIo")]
fn catalog_freeze(store: ResourceArc<Store>, duration_ms: u64) -> Atom {
    catalog::freeze_catalog_items(&store.server(), duration_ms);
    rustler::types::atom::ok()
}

#[rustler::nif(schedule = "DirtyIo")]
fn catalog_adopt<'a>(
    store: ResourceArc<Store>,
    items: Vec<(Binary<'a>, Binary<'a>)>,
) -> Result<Atom, String> {
    let items = items.iter().map(|(name, value)| (name.to_vec(), value.to_vec())).collect();
    catalog::adopt_catalog(&store.server(), &items).map(|()| atoms::ok())
}
