//! The commands that a workload consists of, as the server counts them, including calls from
//! scripts.

use ferric_harness::client::Client;
use ferric_resp::Value;

use crate::Failure;

/// Statistics of one command.
#[derive(Debug, PartialEq)]
pub struct Calls {
    pub name: String,
    /// Calls per operation of the workload.
    pub each: f64,
    /// Microseconds per call.
    pub time: f64,
}

/// The commands called since CONFIG RESETSTAT, most expensive first, except CONFIG and INFO.
pub fn called(client: &mut Client, operations: u64) -> Result<Vec<Calls>, Failure> {
    match client.call(&["INFO", "commandstats"])? {
        Value::Bulk(text) | Value::Verbatim { text, .. } => {
            Ok(parse(&String::from_utf8_lossy(&text), operations))
        }
        other => Err(format!("INFO commandstats: {other:?}").into()),
    }
}

fn parse(text: &str, operations: u64) -> Vec<Calls> {
    let lines = text.lines().filter_map(|line| line.strip_prefix("cmdstat_")?.split_once(':'));
    let mut calls: Vec<Calls> = lines
        .filter(|(name, _)| !name.starts_with("config") && *name != "info")
        .filter_map(|(name, figures)| {
            let figure = |wanted: &str| {
                let mut figures = figures.split(',').filter_map(|figure| figure.split_once('='));
                figures.find(|(name, _)| *name == wanted)?.1.parse::<f64>().ok()
            };
            let each = figure("calls")? / operations as f64;
            Some(Calls { name: name.to_owned(), each, time: figure("usec_per_call")? })
        })
        .collect();
    calls.sort_by(|a, b| (b.each * b.time).total_cmp(&(a.each * a.time)));
    calls
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_expensive_is_first() {
        let text = "# Commandstats\r\n\
            cmdstat_get:calls=10,usec=10,usec_per_call=1.00,rejected_calls=0,failed_calls=0\r\n\
            cmdstat_config|resetstat:calls=1,usec=9,usec_per_call=9.00,rejected_calls=0,failed_calls=0\r\n\
            cmdstat_evalsha:calls=5,usec=100,usec_per_call=20.00,rejected_calls=0,failed_calls=0\r\n";
        let calls = |name: &str, each, time| Calls { name: name.to_owned(), each, time };
        assert_eq!(parse(text, 5), [calls("evalsha", 1.0, 20.0), calls("get", 2.0, 1.0)]);
    }
}
