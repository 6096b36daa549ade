#[path = "../../../../engine/src/format/address.rs"]
pub(crate) mod address;
pub(crate) mod meta;
