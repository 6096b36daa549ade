//! Probes for simulations. Both macros compile to nothing in the product, which is built without
//! the runtime's feature `simulation`.

/// Counts a branch, so that a simulation can show that it reaches it.
macro_rules! mark {
    ($name:literal) => {
        ferric_runtime::sim::probe::mark($name)
    };
}

/// Whether the running simulation has switched on this deliberate fault, to show that its checks
/// detect it.
macro_rules! broken {
    ($name:literal) => {
        ferric_runtime::sim::probe::is_broken($name)
    };
}

pub(crate) use {broken, mark};
