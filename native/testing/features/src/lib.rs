//! Has no code. Cargo enables the features that the selected crates ask for, so `cargo test -p NAME`
//! would compile some dependencies again, and everything above them. The tests of each crate depend
//! on this one, whose manifest asks for all features that differ.
//!
//! `scripts/check standard-commands` fails if one is missing. To find it, compare the output of
//! `cargo tree -f '{p} {f}'` with and without `-p NAME`.
