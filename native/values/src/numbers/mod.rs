//! Numbers in command arguments and stored values: the syntax that Redis accepts, and how it
//! formats them.

mod binary;
mod double;
mod extended;
mod fixed;
mod integer;
mod natural;
mod spelling;

pub use double::{format_17, format_general, format_scientific, parse_f64, parse_strtod};
pub use extended::Extended;
pub use fixed::format_fixed;
pub use integer::{parse_i64, parse_strtoul};
